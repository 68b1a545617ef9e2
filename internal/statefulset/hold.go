package statefulset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/rowlock/rowlock/internal/kubeapi"
	"github.com/rowlock/rowlock/raftfsm"
)

const (
	// forceAnnotation on the StatefulSet ends every hold. Its value must be the revision that is being rolled out, so that a forgotten
	// annotation does not affect later rollouts.
	forceAnnotation = "rowlock/force-rollout"
	// holdEvery is how often a held member checks again.
	holdEvery = time.Second
	// settledChecks is how many checks in a row the other voters must pass after a failure, so that one that keeps crashing does not count.
	settledChecks = 5
	// leaderlessChecks is how many checks in a row must find no leader before the quorum counts as lost. Elections take much less time.
	leaderlessChecks = 30
)

// Voter is a member that has been asked to stop.
type Voter interface {
	Status() raftfsm.Status
	CheckQuorumWithoutSelf(ctx context.Context) error
}

// Hold returns when v can stop, or when ctx is done. If a rollout is replacing v's pod, which has the given revision, that is once the
// other voters are a quorum.
//
// With the Parallel policy, the StatefulSet controller deletes the next pod even if one with a lower ordinal is down, and it ignores
// disruption budgets. A terminating pod keeps its DNS name, so it can continue to vote, and the controller waits for it.
func (s *Set) Hold(ctx context.Context, v Voter, revision string, log *slog.Logger) {
	h := hold{set: s, voter: v, revision: revision}
	tick := time.NewTicker(holdEvery)
	defer tick.Stop()
	var warned time.Time
	for {
		reason := h.check(ctx)
		if reason == nil {
			if !warned.IsZero() {
				log.Info("the rollout continues")
			}
			return
		}
		if time.Since(warned) > warnEvery {
			warned = time.Now()
			log.Warn("the rollout is paused, because the quorum needs this member; repair the other members", "reason", reason,
				"override", fmt.Sprintf("kubectl annotate --overwrite statefulset %s -n %s %s=%s", s.Name, s.Namespace, forceAnnotation, h.target))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// hold is the state of one call to Hold.
type hold struct {
	set      *Set
	voter    Voter
	revision string // the pod's
	target   string // the revision that is being rolled out; empty until a rollout has been seen

	reason     error // the last reason why the member was needed
	passed     int   // consecutive checks at which it was not needed
	leaderless int   // consecutive checks without a leader
}

// check returns the reason to keep running, or nil.
func (h *hold) check(ctx context.Context) error {
	if err := h.voter.CheckQuorumWithoutSelf(ctx); err != nil {
		h.reason, h.passed = err, 0
	} else if h.passed++; h.reason == nil || h.passed >= settledChecks {
		return nil
	}
	status := h.voter.Status()
	if h.leaderless++; status.LeaderID != "" {
		h.leaderless = 0
	}
	// Without a quorum there is nothing to protect, and the rollout may be the repair.
	if h.leaderless >= leaderlessChecks || !h.rollsOut(ctx, status.NodeID) {
		return nil
	}
	return h.reason
}

// rollsOut reports whether the pod is being replaced by a rollout that is not forced. It is not if it was deleted by hand, scaled away or
// uninstalled. If the API server is unavailable, a rollout is assumed.
func (h *hold) rollsOut(ctx context.Context, pod string) bool {
	now, err := h.set.fetch(ctx)
	if err != nil {
		// An uninstall deletes the set, and the account that can read it.
		var failure *kubeapi.StatusError
		return !errors.As(err, &failure) || failure.Code >= http.StatusInternalServerError || failure.Code == http.StatusTooManyRequests
	}
	// A rollback makes the pod's revision current again, but cannot cancel its deletion.
	if now.Status.UpdateRevision == h.revision && h.target == "" {
		return false
	}
	h.target = now.Status.UpdateRevision
	ordinal, _ := h.set.ordinal(pod)
	forced, annotated := now.Metadata.Annotations[forceAnnotation]
	return now.Metadata.DeletionTimestamp == "" && *now.Spec.Replicas > 0 && !now.surplus(ordinal) && (!annotated || forced != h.target)
}
