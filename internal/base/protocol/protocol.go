// Package protocol has the conventions on which the state machine and the SDK must agree, and which
// the proto files cannot express. The SDK does not link the state machine, so both import this
// package. Like the state machine, it must be pure.
package protocol

// RetrySuffix ends the name of a backoff, which is the sleep between the attempts of a step.
const RetrySuffix = " (retry)"

// MaxCost is the highest cost of a task, which equals the highest number of starts in a rate.
const MaxCost = 1_000_000

// The feature levels that clients check before they use a feature.
const (
	// LevelHolds adds holds and the limits of single fair keys.
	LevelHolds = 9
	// LevelByKey is the level from which all servers find tasks by their unique keys. An older server
	// would report a missing ID.
	LevelByKey = 9

	// LevelFailureHandlers adds failure handlers. An older server would ignore them.
	LevelFailureHandlers = 10
	// LevelFailureStreaks adds the field delay_requested of a journal write.
	LevelFailureStreaks = 10
	// LevelStreams adds the streams of steps.
	LevelStreams = 10
	// LevelStepValues adds the queue setting keep_step_values, and the value always of a journal
	// write's field reopen.
	LevelStepValues = 10

	// LevelUnstarted adds the field unstarted of a release.
	LevelUnstarted = 11
	// LevelFairTime adds the queue setting fairness.
	LevelFairTime = 11
	// LevelBegunFirst adds the queue setting begun_first.
	LevelBegunFirst = 11

	// LevelBreakers adds the queue setting breaker.
	LevelBreakers = 12
	// LevelGiveUp adds the task option give_up_after. An older server would ignore it.
	LevelGiveUp = 12
	// LevelCost adds the task option cost. An older server would ignore it.
	LevelCost = 12
	// LevelRunningSteps adds the running steps of a heartbeat.
	LevelRunningSteps = 12
	// LevelRetryGuards adds the options keep_dependencies and unfinished_only of retries. An older
	// server would ignore them.
	LevelRetryGuards = 12
)
