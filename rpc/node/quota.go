package node

import (
	"context"
	"errors"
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
	if err := authorize(ctx, n, cs); err != nil {
		return nil, err
	}
	admission, err := admit(n, cs)
	if err != nil {
		return nil, err
	}
	results, err := submit()
	release(admission, err, results...)
	return results, err
}

// SubmitUnrelated is like Submit, but the quotas judge each command as a request of its own. One
// command therefore cannot carry the others past a rate, or exempt them by being a retry. If a quota
// refuses cs[i], overQuota[i] says why, and results[i] is empty.
func SubmitUnrelated(ctx context.Context, n Writer, cs []task.Command) (results []task.Result, overQuota []error, _ error) {
	if err := authorize(ctx, n, cs); err != nil {
		return nil, nil, err
	}
	admissions := make([]*raftfsm.QuotaAdmission, len(cs))
	overQuota = make([]error, len(cs))
	var accepted []task.Command
	for i := range cs {
		admission, err := admit(n, cs[i:i+1])
		switch _, refused := errors.AsType[*task.QuotaError](err); {
		case refused:
			overQuota[i] = err
		case err != nil:
			for _, earlier := range admissions {
				earlier.Release(true /* unused */)
			}
			return nil, nil, err
		default:
			admissions[i] = admission
			accepted = append(accepted, cs[i])
		}
	}

	submitted, err := submitEach(ctx, n, accepted, false /* urgent */)
	results = make([]task.Result, len(cs))
	for i := range cs {
		if overQuota[i] == nil && err == nil {
			results[i] = submitted[0]
			submitted = submitted[1:]
		}
		release(admissions[i], err, results[i])
	}
	return results, overQuota, err
}

// authorize checks that the caller may propose the commands, and makes it their owner. It must
// precede admit, because the quotas recognize a retry by its owner.
func authorize(ctx context.Context, n Writer, cs []task.Command) error {
	if err := permit.From(ctx).Commands(ctx, cs...); err != nil {
		return err
	}
	return Scope(ctx, n, cs...)
}

// admit reserves the commands' share of the quotas. The admission is nil if they need none.
func admit(n Writer, cs []task.Command) (*raftfsm.QuotaAdmission, error) {
	if keeper, ok := n.(quotaKeeper); ok {
		return keeper.AdmitQuotas(cs)
	}
	return nil, nil
}

// release ends an admission, given the outcome of its commands.
func release(admission *raftfsm.QuotaAdmission, err error, results ...task.Result) {
	if admission != nil {
		applied := slices.ContainsFunc(results, func(r task.Result) bool { return hadEffect(r) && !r.Replayed })
		admission.Release((err == nil && !applied) || isRejection(err))
	}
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
