package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// Finding is a problem that a check has found.
type Finding = store.Finding

// CheckResult is the result of checking a running member.
type CheckResult struct {
	store.CheckReport

	NodeID string
	// Hashes are the most recent state hashes. All members must have the same hash at the same index.
	Hashes []Checksum
}

// Check verifies this member's data while the member keeps running. It copies the state file and
// checks every page, checksum, index and invariant of the copy, which it loads into separate
// memory. It then compares the copy's hash with that of the live state, and reads every log entry.
//
// Problems are reported as findings, not as errors. Check returns ErrNoSpace if the disk has no
// space for the copy. If the result contradicts this member's Damage, a scrub follows.
func (n *Node) Check(ctx context.Context, progress func(phase string)) (*CheckResult, error) {
	r, err := n.check(ctx, progress)
	found := store.IsDamage(err) || (err == nil && r.Total > 0)
	if marked := n.damage.current.Load() != nil; found != marked {
		n.damage.requestScrub()
	}
	return r, err
}

func (n *Node) check(ctx context.Context, progress func(phase string)) (*CheckResult, error) {
	progress("copy")
	path, hash, err := n.copyState(ctx)
	if err != nil {
		return nil, fmt.Errorf("check: %w", err)
	}
	defer os.Remove(path)
	report, err := store.CheckImage(ctx, path, store.CheckOptions{SupportedLevel: n.config.SupportedLevel, Progress: progress})
	if err != nil {
		return nil, fmt.Errorf("check: %w", err)
	}
	r := &CheckResult{CheckReport: *report, NodeID: n.identity.NodeID, Hashes: n.Checksums()}
	if r.Loaded && r.Hash != hash {
		r.add(Finding{File: "memory", Part: "state", Grave: true, Text: fmt.Sprintf(
			"after entry %d the state in memory has the hash %016x, but the state file has %016x", r.Position.Index, hash, r.Hash)})
	}
	progress("log")
	return r, n.checkLog(ctx, r)
}

func (r *CheckResult) add(f Finding) {
	r.Total++
	r.Findings = append(r.Findings, f)
}

// copyState copies the current state to a file. It returns the path, and the hash of the in-memory
// state at the copy's position.
func (n *Node) copyState(ctx context.Context) (path string, hash uint64, err error) {
	view, hash, err := n.checkpoints.viewWithHash()
	if err != nil {
		return "", 0, err
	}
	defer view.Close()
	if !hasSpaceFor(n.config.DataDir, view.Size()/4) {
		return "", 0, fmt.Errorf("%w: an additional %d MiB is required for a copy of the state", ErrNoSpace, view.Size()>>20)
	}
	path, err = n.store.ImageFile(ctx, view, n.pacer)
	return path, hash, err
}

// viewWithHash writes a checkpoint, and returns a view of it and the hash of the in-memory state at
// the same position.
func (c *checkpointer) viewWithHash() (view *store.View, hash uint64, err error) {
	inspect := func(m *task.Machine, _ store.Position) { hash = m.Hash() }
	err = c.takeAndRun(inspect, func() (err error) {
		view, err = c.store.View()
		return err
	})
	return view, hash, err
}

// checkLog reads every log entry. It ignores entries that are deleted or appended during the check.
func (n *Node) checkLog(ctx context.Context, r *CheckResult) error {
	first, err := n.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := n.log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	for i := first; i <= last; i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		var entry raft.Log
		err := n.log.LogStore.GetLog(i, &entry)
		switch {
		case err == nil:
			r.LogEntries++
		case errors.Is(err, store.ErrCorrupt):
			r.add(Finding{File: n.log.LogStore.EntriesFile(), Part: "entries", Text: err.Error(), Grave: true})
		case !errors.Is(err, raft.ErrLogNotFound):
			return err
		}
	}
	return nil
}
