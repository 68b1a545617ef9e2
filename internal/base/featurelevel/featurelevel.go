// Package featurelevel keeps requests from servers that would ignore a part of them. A gRPC server
// skips the fields that it does not know, so only the sender can notice: the Go client, or a member
// that forwards a request to the leader.
package featurelevel

import (
	"log/slog"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Required returns the level that the cluster must have before a request is sent, and the feature
// that requires it. It returns 0 if the request can be sent at any level.
func Required(request any) (level uint32, feature string) {
	options := optionsOf(request)
	set, _ := request.(*rowlockv1.SetQueueRequest)
	settings := set.GetSettings()

	switch { // from the highest level to the lowest
	case keepsDependencies(request):
		return protocol.LevelRetryGuards, "keeping dependencies in a retry"
	case retriesUnfinishedOnly(request):
		return protocol.LevelRetryGuards, "retrying only unfinished tasks"
	case options.giveUpAfter:
		return protocol.LevelGiveUp, "a give-up period"
	case options.cost:
		return protocol.LevelCost, "a task's cost"
	case settings.GetBreaker() != rowlockv1.QueueSettings_off:
		return protocol.LevelBreakers, "a circuit breaker"
	case settings.GetFairness() != rowlockv1.QueueSettings_turns:
		return protocol.LevelFairTime, "fairness by time"
	case settings.GetBegunFirst():
		return protocol.LevelBegunFirst, "running begun work first"
	case options.failureHandler:
		return protocol.LevelFailureHandlers, "a failure handler"
	}
	return 0, ""
}

// keepsDependencies reports whether a request changes tasks with keep_dependencies. A count needs
// no level: its response shows whether the server knows the option.
func keepsDependencies(request any) bool {
	if start, ok := request.(*rowlockv1.StartOperationRequest); ok {
		return start.GetSelection().GetKeepDependencies()
	}
	retry, ok := request.(interface{ GetKeepDependencies() bool })
	return ok && retry.GetKeepDependencies()
}

func retriesUnfinishedOnly(request any) bool {
	retry, ok := request.(interface{ GetUnfinishedOnly() bool })
	return ok && retry.GetUnfinishedOnly()
}

// Known reports whether a member's level says which features its cluster supports. A server reports
// 0 until it has found its cluster, and 1 until it has applied the first raise. maxLevel is its
// --max-feature-level, which can prevent that raise.
func Known(level, maxLevel uint32) bool {
	return level > 1 || (level == 1 && maxLevel == 1)
}

// WarnIgnored logs the queue settings of level 10 that a successful request has turned on, and that
// its response lacks. Required does not cover them, because released programs send them to any
// server.
func WarnIgnored(logger *slog.Logger, request, response any) {
	set, ok := request.(*rowlockv1.SetQueueRequest)
	if !ok || len(set.GetFields()) > 0 { // every version refuses a name that it does not know
		return
	}
	result, _ := response.(*rowlockv1.SetQueueResponse)
	if result.GetReplayed() { // the settings may have changed since
		return
	}
	var names []string
	sent := set.GetSettings()
	stored := result.GetQueue().GetSettings()
	if sent.GetDeadLetterRetentionSeconds() != 0 && stored.GetDeadLetterRetentionSeconds() == 0 {
		names = append(names, "dead_letter_retention_seconds")
	}
	if sent.GetKeepStepValues() && !stored.GetKeepStepValues() {
		names = append(names, "keep_step_values")
	}
	if len(names) > 0 {
		logger.Warn("a server before 0.8.0 ignored queue settings: upgrade all servers, and set them again",
			"queue", set.GetName(), "settings", names)
	}
}
