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

// This file implements 'rowlock check' on a running member. The check has three parts:
//
//  1. It copies the state file, and package store verifies the copy.
//  2. It compares the copy's hash with the hash that the state in memory had at the same entry.
//  3. It reads every entry of the log.
//
// A check runs on request, and looks at one member. A scrub (scrub.go) verifies the member's files
// periodically, and consistency_checker.go compares the states of different members.

// Finding is a problem that a check has found.
type Finding = store.Finding

// CheckResult is the result of checking a running member.
type CheckResult struct {
	store.CheckReport

	NodeID string
	// Hashes are the most recent state hashes. All members must have the same hash at the same
	// index.
	Hashes []Checksum
}

// Check verifies this member's data while the member keeps running. It copies the state file and
// checks every page, checksum, index and invariant of the copy, which it loads into separate
// memory. It then compares the copy's hash with that of the live state, and reads every log entry.
//
// Problems are reported as findings, not as errors. Check returns ErrNoSpace if the disk has no
// space for the copy. If the check finds damage that this member has not recorded, or finds none
// although the member is marked as damaged, Check requests a scrub of the member's files.
func (n *Node) Check(ctx context.Context, progress func(phase string)) (*CheckResult, error) {
	result, err := n.check(ctx, progress)

	foundDamage := store.IsDamage(err) || (err == nil && result.Total > 0)
	markedDamaged := n.damage.current.Load() != nil
	if foundDamage != markedDamaged {
		n.damage.requestScrub()
	}
	return result, err
}

// check runs the three parts of a check, and calls progress at the start of each phase.
func (n *Node) check(ctx context.Context, progress func(phase string)) (*CheckResult, error) {
	progress("copy")
	path, memoryHash, err := n.copyState(ctx)
	if err != nil {
		return nil, fmt.Errorf("check: %w", err)
	}
	defer os.Remove(path)

	options := store.CheckOptions{SupportedLevel: n.config.SupportedLevel, Progress: progress}
	report, err := store.CheckImage(ctx, path, options)
	if err != nil {
		return nil, fmt.Errorf("check: %w", err)
	}
	result := &CheckResult{
		CheckReport: *report,
		NodeID:      n.identity.NodeID,
		Hashes:      n.Checksums(),
	}
	result.compareWithMemory(memoryHash)

	progress("log")
	return result, n.checkLog(ctx, result)
}

// compareWithMemory adds a finding if the copy of the state file does not have the hash that the
// state in memory had at the same entry.
func (r *CheckResult) compareWithMemory(memoryHash uint64) {
	if !r.Loaded || r.Hash == memoryHash {
		return
	}
	text := fmt.Sprintf(
		"after entry %d the state in memory has the hash %016x, but the state file has %016x",
		r.Position.Index, memoryHash, r.Hash)
	r.add(Finding{File: "memory", Part: "state", Text: text, Grave: true})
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

	// hasSpaceFor requires five times its argument, so the copy must fit with a quarter to spare.
	if !hasSpaceFor(n.config.DataDir, view.Size()/4) {
		return "", 0, fmt.Errorf("%w: an additional %d MiB is required for a copy of the state",
			ErrNoSpace, view.Size()>>20)
	}
	path, err = n.store.ImageFile(ctx, view, n.pacer)
	return path, hash, err
}

// viewWithHash writes a checkpoint, and returns a view of it and the hash of the in-memory state at
// the same position.
func (c *checkpointer) viewWithHash() (view *store.View, hash uint64, err error) {
	readHash := func(m *task.Machine, _ store.Position) { hash = m.Hash() }
	openView := func() (err error) {
		view, err = c.store.View()
		return err
	}
	err = c.takeAndRun(readHash, openView)
	return view, hash, err
}

// checkLog reads every log entry, and adds a finding to result for each corrupt one. It ignores
// entries that are deleted or appended during the check.
func (n *Node) checkLog(ctx context.Context, result *CheckResult) error {
	first, err := n.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := n.log.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 {
		return nil // the log is empty
	}

	for index := first; index <= last; index++ {
		if err := ctx.Err(); err != nil {
			return err
		}

		// Read from the store directly. raftLog.GetLog takes recent entries from memory, and stops
		// the member if an entry is corrupt.
		var entry raft.Log
		err := n.log.LogStore.GetLog(index, &entry)
		switch {
		case err == nil:
			result.LogEntries++
		case errors.Is(err, store.ErrCorrupt):
			result.add(Finding{
				File:  n.log.LogStore.EntriesFile(),
				Part:  "entries",
				Text:  err.Error(),
				Grave: true,
			})
		case errors.Is(err, raft.ErrLogNotFound):
			// The entry was deleted during the check.
		default:
			return err
		}
	}
	return nil
}
