package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// DeclaredSchedule is a schedule in a program's code. Its fields are the arguments of
// [Schedules.Put]. To schedule a workflow, set Workflow instead of Args.
type DeclaredSchedule struct {
	Name, Expression string
	Args             Args
	Workflow         *Graph
	Options          []ScheduleOption
}

// SyncOptions configures [Schedules.Sync].
type SyncOptions struct {
	// Prune is a name prefix that only this program uses, such as "shop-". Schedules that have it
	// and are not declared are deleted, even if none is declared. If Prune is empty, nothing is
	// deleted.
	Prune string
	// DryRun validates the schedules and returns the names that would be deleted, but changes
	// nothing.
	DryRun bool
}

// errEnded means that the servers have skipped a declared schedule.
var errEnded = errors.New("all its ticks are in the past")

// Sync creates or updates the declared schedules, then prunes others and returns their names. It
// validates all schedules before it stores any. An existing schedule keeps its history and paused
// state, and its next tick unless the times change. Sync is safe to repeat after an error and at
// every start of a program, and ignores [WithRequestID]. It needs the operator role.
//
// If the cluster lacks a schedule whose ticks are all in the past, Sync skips it and logs a warning
// to [Config].Logger. It also logs the server's warnings.
func (s Schedules) Sync(ctx context.Context, declared []DeclaredSchedule, o SyncOptions) (deleted []string, err error) {
	ctx = context.WithValue(ctx, requestIDKey{}, nil) // one ID cannot serve several requests
	ctx = context.WithValue(ctx, etagKey{}, nil)      // and neither can one ETag
	names := map[string]bool{}
	for _, d := range declared {
		if names[d.Name] {
			return nil, fmt.Errorf("%w: schedule %q is declared twice", ErrInvalid, d.Name)
		}
		names[d.Name] = true
		if err := s.putDeclared(ctx, d, true, o.DryRun); err != nil {
			return nil, err
		}
	}
	if !o.DryRun {
		for _, d := range declared {
			if err := s.putDeclared(ctx, d, false, true); err != nil {
				return nil, err
			}
		}
	}
	if o.Prune == "" {
		return nil, nil
	}
	return s.prune(ctx, names, o)
}

// putDeclared validates or stores a schedule. Only the last pass logs warnings.
func (s Schedules) putDeclared(ctx context.Context, d DeclaredSchedule, preview, last bool) (err error) {
	options := append(slices.Clip(d.Options), func(r *rowlockv1.PutScheduleRequest) error {
		if r.GetDryRun() {
			return fmt.Errorf("%w: use SyncOptions.DryRun instead of PreviewOnly", ErrInvalid)
		}
		r.DryRun = preview
		r.SkipIfEnded = true
		return nil
	})
	var info *ScheduleInfo
	switch {
	case (d.Args == nil) == (d.Workflow == nil):
		err = fmt.Errorf("%w: set either Args or Workflow", ErrInvalid)
	case d.Workflow != nil:
		info, err = s.PutWorkflow(ctx, d.Name, d.Expression, d.Workflow, options...)
	default:
		info, err = s.Put(ctx, d.Name, d.Expression, d.Args, options...)
	}
	if err != nil && !errors.Is(err, errEnded) {
		return fmt.Errorf("schedule %q: %w", d.Name, err)
	}
	if err == nil && preview && last {
		s.warn(ctx, d.Name, info.Warnings...)
	}
	if err != nil && last {
		s.logger.WarnContext(ctx, "skipped a declared schedule", "schedule", d.Name, "reason", err)
	}
	return nil
}

func (s Schedules) prune(ctx context.Context, declared map[string]bool, o SyncOptions) (deleted []string, err error) {
	for info, err := range s.List(ctx, o.Prune) {
		if err != nil {
			return deleted, err
		}
		if declared[info.Name] {
			continue
		}
		if !o.DryRun {
			if err := s.Delete(ctx, info.Name); err != nil && !errors.Is(err, ErrNotFound) { // another instance may have been faster
				return deleted, fmt.Errorf("schedule %q: %w", info.Name, err)
			}
		}
		deleted = append(deleted, info.Name)
	}
	return deleted, nil
}
