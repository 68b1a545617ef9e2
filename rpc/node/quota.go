package node

import (
	"context"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/task"
)

// quotaKeeper is a Writer that enforces quotas.
type quotaKeeper interface {
	AdmitQuotas(cs []task.Command) (*raftfsm.QuotaAdmission, error)
	RefusingLimits(pattern string, revision uint64) []task.QuotaLimit
	CrowdedByRecords() bool
	StepTurnHolders(full *task.QuotaError) []task.ID
}

var _ quotaKeeper = (*raftfsm.Node)(nil)

// admitted authorizes a request's commands, checks them against the quotas and calls submit. The
// commands are checked together, so that a quota never refuses only some parts of a request.
func admitted(ctx context.Context, n Writer, cs []task.Command, submit func() ([]task.Result, error)) ([]task.Result, error) {
	if err := permit.From(ctx).Commands(ctx, cs...); err != nil {
		return nil, err
	}
	if err := Scope(ctx, n, cs...); err != nil { // before the quotas, which recognize a retry by its owner
		return nil, err
	}
	keeper, ok := n.(quotaKeeper)
	if !ok {
		return submit()
	}
	admission, err := keeper.AdmitQuotas(cs)
	if err != nil {
		return nil, err
	}
	results, err := submit()
	if admission != nil {
		applied := slices.ContainsFunc(results, func(r task.Result) bool { return hadEffect(r) && !r.Replayed })
		admission.Release((err == nil && !applied) || isRejection(err))
	}
	return results, err
}

// RefusingLimits returns the limits of a quota that have recently refused work. It must not be
// called during a Read.
func RefusingLimits(n State, quota *task.Quota) []task.QuotaLimit {
	if keeper, ok := n.(quotaKeeper); ok {
		return keeper.RefusingLimits(quota.Pattern, quota.Revision)
	}
	return nil
}

// CrowdedByRecords reports whether request IDs and producers are about to fill the memory of a
// cluster that has quotas.
func CrowdedByRecords(n State) bool {
	keeper, ok := n.(quotaKeeper)
	return ok && keeper.CrowdedByRecords()
}

// StepTurnHolders returns the tasks that have or last had the turns of a full quota. It must not be
// called during a Read.
func StepTurnHolders(n State, full *task.QuotaError) []task.ID {
	if keeper, ok := n.(quotaKeeper); ok {
		return keeper.StepTurnHolders(full)
	}
	return nil
}
