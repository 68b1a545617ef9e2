package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/rowlock/rowlock/internal/repair"
	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

// errRepair ends Run when self-repair needs the node to be stopped.
var errRepair = errors.New("restarting to repair this member")

// Serve runs a member like New and Run, and returns nil if ctx is cancelled before the member has
// started. It also repairs the member's files, and restarts the member within the process if that
// requires it.
//
// A member that fails while it runs is never restarted here: its goroutines and locks are in an
// unknown state, so the process must exit.
func Serve(ctx context.Context, cfg Config) error {
	cfg = cfg.withDefaults()
	cfg.standIn = &standIn{}
	defer cfg.standIn.stop()

	repairer := cfg.newRepairer()
	for {
		s, err := cfg.start(ctx, repairer)
		if err != nil {
			return unlessStopped(ctx, err)
		}
		if err := s.Run(ctx); !errors.Is(err, errRepair) {
			return err
		}

		err = cfg.whileStopped(ctx, func(repair.Report) error {
			debug.FreeOSMemory() // the state is about to be loaded again, and may not fit in memory twice
			return repairer.Resume(ctx)
		})
		if err != nil || ctx.Err() != nil {
			return unlessStopped(ctx, err)
		}
	}
}

func unlessStopped(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

// start opens the member. If repairer is not nil, it first repairs any damage that prevents that.
func (c Config) start(ctx context.Context, repairer *repair.Repairer) (*Server, error) {
	if repairer == nil {
		return New(ctx, c)
	}
	c.repairAfterExit(ctx, repairer)

	s, err := New(ctx, c)
	if c.isRepairable(err) {
		damage := err
		err = c.whileStopped(ctx, func(report repair.Report) error {
			return repairer.Repair(ctx, cmp.Or(errors.Unwrap(damage), damage), report) // without the remedy
		})
		if err != nil {
			return nil, fmt.Errorf("self-repair has not run (%w): %w", err, damage)
		}
		debug.FreeOSMemory() // of a state that was partly loaded
		s, err = New(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	s.repairer = repairer
	return s, nil
}

// isRepairable reports whether other members could cure an error from New. They cannot cure a newer
// format, and a state that differs from theirs needs a person to find out why.
func (c Config) isRepairable(err error) bool {
	if len(c.Membership.Join) == 0 {
		return false
	}
	if errors.Is(err, raftfsm.ErrDiverged) {
		interrupted, _ := store.SettingAside(c.Node.DataDir) // a rebuild leaves the same marker
		return interrupted
	}
	if !store.IsDamage(err) {
		return false
	}
	members, _ := storedMembers(c.Node.DataDir)
	return members != 1
}

// repairAfterExit repairs a damaged state file that has ended the member's last run. The member may
// well start, but would exit again before it could fetch a copy.
func (c Config) repairAfterExit(ctx context.Context, repairer *repair.Repairer) {
	if mark := store.ReadDamageMark(c.Node.DataDir); mark == nil || !mark.Fatal {
		return
	}
	_, damage := store.PrepareImage(store.Dir(c.Node.DataDir).State())
	if !c.isRepairable(damage) {
		return
	}

	_ = c.whileStopped(ctx, func(repair.Report) error { // New fails for the same reasons
		repairer.TryRepairState(ctx, damage)
		return nil
	})
}

// whileStopped runs a repair of the stopped member. From then until New has loaded the state, which
// can take minutes, the member passes its liveness probe and reports why it waits.
func (c Config) whileStopped(ctx context.Context, run func(repair.Report) error) error {
	if err := c.checkAuthRequired(); err != nil {
		return err
	}
	defer c.watchCertificates(ctx)()
	in := c.standIn
	if in.release == nil {
		var err error
		if in.report, in.release, err = c.newFormer().Wait(c.Node.NodeID); err != nil {
			return err
		}
	}

	in.report("its files are damaged, and self-repair is running")
	defer in.report("it is starting after a self-repair")
	return run(in.report)
}

// standIn serves the API and HTTP ports of a member that is stopped for a repair.
type standIn struct {
	report  repair.Report
	release func() // nil unless the ports are served
}

// stop frees the ports. in may be nil.
func (in *standIn) stop() {
	if in != nil && in.release != nil {
		in.release()
		in.release = nil
	}
}

// newRepairer returns nil with Config.NoSelfRepair.
func (c Config) newRepairer() *repair.Repairer {
	if c.NoSelfRepair {
		return nil
	}
	config := repair.Config{
		Dir:       c.Node.DataDir,
		NodeID:    c.Node.NodeID,
		MinFree:   c.Node.MinFree,
		MaxVoters: cmp.Or(c.Node.MaxVoters, raftfsm.DefaultMaxVoters),
		Security:  c.Security,
		Network:   c.Network,
		Logger:    c.Logger,
		Now:       c.Now,
	}
	if len(c.Membership.Join) > 0 {
		config.Probe = func(ctx context.Context) []*pb.GetStatusResponse {
			return c.newFormer().Members(c.credentials().context(ctx))
		}
	}
	return repair.New(config)
}
