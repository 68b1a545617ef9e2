package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// agreeTimeout limits the wait for the members of a nearly idle cluster to reach the same log index.
const agreeTimeout = 2 * time.Minute

// checkHashes checks that `rowlock check` finds no problem, and that all members have the same state hash at the same index.
func (r *run) checkHashes() error {
	var (
		problem error
		hash    string
	)
	err := until(r.ctx, agreeTimeout, func(ctx context.Context) bool {
		a, err := r.cluster.command(ctx, 0, "check", "-o", "json")
		if err != nil || a.code == unavailable {
			return false
		}
		var list []struct {
			Member, Hash string
			Index        uint64
		}
		if err := json.Unmarshal([]byte(a.stdout), &list); err != nil || a.code != 0 || len(list) != size {
			problem = fmt.Errorf("check: exit code %d: %s%s", a.code, a.stdout, a.stderr)
			return true
		}
		for _, m := range list[1:] {
			if m.Index != list[0].Index {
				return false // an entry was applied between the checks
			}
			if m.Hash != list[0].Hash {
				problem = fmt.Errorf("at entry %d the members' states differ: %s", m.Index, a.stdout)
			}
		}
		hash = list[0].Hash
		return true
	})
	if err != nil {
		return fmt.Errorf("the members do not reach the same index: %w", err)
	}
	if problem == nil {
		r.say("check finds nothing; all states have the hash %s", hash)
	}
	return problem
}

// checkBackups checks that a restore drill reproduces the members' state, and that the archived log of every timeline can be replayed.
func (r *run) checkBackups() error {
	var drill commandResult
	err := until(r.ctx, agreeTimeout, func(ctx context.Context) bool {
		a, err := r.cluster.command(ctx, 0, "backup", "drill")
		drill = a
		return err == nil && a.code != unavailable && a.code != refused // the leader may have just changed
	})
	if err != nil || drill.code != 0 {
		return fmt.Errorf("backup drill: exit code %d: %s%s", drill.code, drill.stdout, drill.stderr)
	}
	r.say("backup drill: %s", drill.short())
	if err := r.operateOr(nil, "backup", "verify", "latest", "--from", r.dest); err != nil {
		return err
	}
	a, err := r.cluster.command(r.ctx, 0, "backup", "coverage", "--from", r.dest, "-o", "json")
	if err != nil {
		return err
	}
	var spans []struct{ Timeline string }
	if err := json.Unmarshal([]byte(a.stdout), &spans); err != nil || a.code != 0 {
		return fmt.Errorf("backup coverage: exit code %d: %s%s", a.code, a.stdout, a.stderr)
	}
	var timelines []string
	for _, s := range spans {
		timelines = append(timelines, s.Timeline)
	}
	for _, timeline := range slices.Compact(timelines) {
		if err := r.operateOr(nil, "backup", "verify", "--log", "--from", r.dest, "--timeline", timeline, "--no-mark"); err != nil {
			return err
		}
	}
	return nil
}
