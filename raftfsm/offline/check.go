package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// Check verifies the files of a stopped member like store.CheckDir, and replays its log in memory.
// It changes nothing. An entry that cannot be applied is reported as a finding with the part
// store.PartReplay. If that entry panics, the panic is returned as well.
func Check(ctx context.Context, dataDir string, o store.CheckOptions) (*store.CheckReport, *setaside.PanicError, error) {
	var panicked *setaside.PanicError
	o.Replay = func(m *task.Machine, l *raft.Log) (bool, error) {
		_, effects, err := setaside.Apply(m, l, false)
		if err == nil || errors.Is(err, task.ErrRestored) {
			return effects.Image.Timeline == 0, nil // stop at a restore entry, because later entries apply to the restored state
		}
		if p, ok := errors.AsType[*setaside.PanicError](err); ok {
			panicked = p
			return false, err
		}
		return false, fmt.Errorf("apply entry %d: %w", l.Index, err)
	}
	report, err := store.CheckDir(ctx, dataDir, o)
	return report, panicked, err
}

// MarkDamage records the damage that a check has found, if any, so that the member reports it and
// scrubs its files at its next start. An existing mark is kept.
func MarkDamage(dataDir string, report *store.CheckReport) (err error) {
	damage := report.Damage()
	if damage == nil {
		return nil
	}
	release, err := store.Hold(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	if store.ReadDamageMark(dataDir) != nil {
		return nil
	}
	return store.SetDamageMark(dataDir, &store.DamageMark{Problem: store.ProblemOf(errors.New(damage.String()))})
}

// refusePanic returns the error for an operation after which the member still could not start,
// because its log has an entry that panics.
func refusePanic(p *setaside.PanicError) error {
	return fmt.Errorf("%w: %w: %s", ErrRefused, p, setaside.Remedy)
}
