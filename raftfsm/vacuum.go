package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// The state file and the log file reuse the pages of deleted data, but do not shrink by themselves.
// A member has two ways to return such free pages to the file system:
//
//   - A vacuum replaces a file with a compact copy, so it needs disk space for that copy. It runs
//     on request (Vacuum), or when enough of a file is free and it is this member's turn
//     (runVacuums).
//   - A reclaim releases the free pages of the state file in place, so it also works on a full disk
//     (runReclaims).
//
// Package store does the work. This file decides when, and reports the results.

// These types are aliases for the store's vacuum types.
type (
	// VacuumOptions limits the disk usage of a vacuum.
	VacuumOptions = store.VacuumOptions
	// VacuumProgress reports the progress of a vacuum.
	VacuumProgress = store.VacuumProgress
	// VacuumResult is the result of a vacuum.
	VacuumResult = store.VacuumResult
)

// The files that can be vacuumed.
const (
	StateFile = "state"
	LogFile   = "log"
)

// VacuumConfig configures when a member vacuums its files automatically.
type VacuumConfig struct {
	// FreePercent is the share of free pages at which a file is vacuumed. Default 50, at most 99. A
	// negative value disables automatic vacuums.
	FreePercent int
	// MinBytes is the size of the smallest file that is vacuumed. Default 256 MiB.
	MinBytes uint64
	// Every is the minimum time between two vacuums of a file. Default 6 h.
	Every time.Duration
	// BytesPerSecond limits the copy rate. Default store.DefaultVacuumRate.
	BytesPerSecond int64
}

// Vacuum returns the free pages of StateFile or LogFile to the file system while the member keeps
// running. See store.Store.Vacuum.
//
// With options.Erase, a vacuum of StateFile also erases the output of deleted tasks, and a vacuum
// of LogFile first deletes all current entries.
func (n *Node) Vacuum(
	ctx context.Context, file string, options VacuumOptions,
) (VacuumResult, error) {
	options.MinFree = n.config.MinFree
	n.config.Logger.Info("vacuum started", "file", file)

	result, err := n.vacuumFile(ctx, file, options)
	if errors.Is(err, store.ErrNoSpace) && file == StateFile && !options.Erase {
		if reclaimed, ok := n.reclaimInsteadOfVacuum(ctx); ok {
			result = reclaimed
			err = nil
		}
	}
	if err != nil {
		if !errors.Is(err, store.ErrVacuumRuns) && ctx.Err() == nil {
			n.metrics.vacuumFails.WithLabelValues(file).Inc()
			n.config.Logger.Warn("vacuum failed", "file", file, "error", err)
		}
		return result, vacuumError(err)
	}

	n.metrics.vacuumHeld.WithLabelValues(file).Observe(result.Held.Seconds())
	if n.damage.current.Load() != nil {
		// Damage that was found earlier may have been in deleted data, so check the files again.
		n.damage.requestScrub()
	}
	n.config.Logger.Info("vacuum finished",
		"file", file, "before", result.Before, "after", result.After, "held", result.Held)
	return result, nil
}

// vacuumFile replaces a file with a compact copy.
func (n *Node) vacuumFile(
	ctx context.Context, file string, options VacuumOptions,
) (VacuumResult, error) {
	if err := n.prepareVacuum(ctx, file, options.Erase); err != nil {
		return VacuumResult{}, err
	}
	if file == LogFile {
		return n.log.Vacuum(ctx, options)
	}
	return n.store.Vacuum(ctx, options)
}

// reclaimInsteadOfVacuum releases the free pages of the state file, which needs no space for a
// copy. It reports whether that has freed any space.
func (n *Node) reclaimInsteadOfVacuum(ctx context.Context) (VacuumResult, bool) {
	before := n.store.Allocated()
	reclaimed, err := n.store.Reclaim(ctx)
	if err != nil || reclaimed <= 0 {
		return VacuumResult{}, false
	}
	return VacuumResult{Before: before, After: before - reclaimed}, true
}

// vacuumError translates the store's errors to ErrRefused and ErrStopped.
func vacuumError(err error) error {
	switch {
	case errors.Is(err, store.ErrVacuumRuns),
		errors.Is(err, store.ErrVacuumBehind),
		errors.Is(err, store.ErrVacuumReplaced):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case errors.Is(err, store.ErrClosed):
		return ErrStopped
	}
	return err
}

const (
	// vacuumCheckInterval is how often a member checks whether a vacuum is due.
	vacuumCheckInterval = time.Minute
	// vacuumSlot is the length of each member's turn, the period in which only that member starts
	// automatic vacuums.
	vacuumSlot = 15 * time.Minute
)

// runVacuums runs automatic vacuums until ctx is done.
func (n *Node) runVacuums(ctx context.Context) {
	if n.config.Vacuum.FreePercent < 0 {
		return
	}

	lastVacuum := map[string]time.Time{}
	tick := time.NewTicker(vacuumCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if vacuumTurn(n.servers(), identity.ServerID(n.identity), n.Now()) {
				n.vacuumDueFiles(ctx, now, lastVacuum)
			}
		}
	}
}

// vacuumDueFiles vacuums each file that is due, and records the time in lastVacuum.
func (n *Node) vacuumDueFiles(ctx context.Context, now time.Time, lastVacuum map[string]time.Time) {
	config := n.config.Vacuum
	for _, file := range []string{StateFile, LogFile} {
		size, free := n.fileUsage(file)
		tooSoon := now.Sub(lastVacuum[file]) < config.Every
		if tooSoon || !config.due(size, free) {
			continue
		}

		lastVacuum[file] = now
		// Vacuum logs and counts errors, and a later turn retries.
		_, _ = n.Vacuum(ctx, file, VacuumOptions{BytesPerSecond: config.BytesPerSecond})
	}
}

// fileUsage returns the size of a file and its free space, in bytes.
func (n *Node) fileUsage(file string) (size, free uint64) {
	if file == LogFile {
		return n.log.FileBytes(), n.log.FreeBytes()
	}
	return n.store.Bytes(), uint64(n.store.Stats().FreeAlloc)
}

// due reports whether a file is large enough, and has enough free space, to be vacuumed.
func (c VacuumConfig) due(size, free uint64) bool {
	if size == 0 || size < c.MinBytes {
		return false
	}
	return free*100/size >= uint64(c.FreePercent)
}

// vacuumTurn reports whether it is the turn of self to vacuum. Members take turns by the wall
// clock, so no two vacuum at the same time if their clocks agree and each vacuum ends within its
// turn.
func vacuumTurn(servers []raft.Server, self raft.ServerID, now time.Time) bool {
	servers = slices.Clone(servers)
	slices.SortFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	rank := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == self })
	if rank < 0 {
		return false
	}

	slot := now.UnixNano() / int64(vacuumSlot)
	return slot%int64(len(servers)) == int64(rank)
}

// vacuumMetrics holds the vacuum metrics, labeled by file.
type vacuumMetrics struct {
	vacuumHeld  *prometheus.HistogramVec // how long each vacuum blocked writes
	vacuumFails *prometheus.CounterVec
}

func newVacuumMetrics(m *metrics) (v vacuumMetrics) {
	v.vacuumHeld = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rowlock_vacuum_held_seconds",
		Help: "Time for which a vacuum blocked writes to its file, `state` or `log`. " +
			"The count is the number of vacuums.",
		Buckets: seconds(),
	}, []string{"file"})
	v.vacuumFails = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rowlock_vacuum_failures_total",
		Help: "Vacuums that failed and changed nothing.",
	}, []string{"file"})

	// Create the series, so that they are exported before the first vacuum.
	for _, file := range []string{StateFile, LogFile} {
		v.vacuumHeld.WithLabelValues(file)
		v.vacuumFails.WithLabelValues(file)
	}
	m.collectors = append(m.collectors, v.vacuumHeld, v.vacuumFails)
	return v
}

const (
	// reclaimCheckInterval is how often a member that is short of disk space checks its state file
	// for free pages.
	reclaimCheckInterval = 10 * time.Second
	// minReclaim is the smallest number of free bytes that is worth reclaiming.
	minReclaim = 1 << 20
)

// runReclaims returns the state file's free pages to the file system while new tasks are refused
// for lack of space, until ctx is done. This lets a shorter retention free space on a full disk,
// where a vacuum has no space for its copy.
func (n *Node) runReclaims(ctx context.Context) {
	tick := time.NewTicker(reclaimCheckInterval)
	defer tick.Stop()

	released := 0 // bytes of free pages that are already reclaimed
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		free := n.store.Stats().FreeAlloc
		lowOnSpace := n.space.Short() != nil
		if !lowOnSpace || free < released+minReclaim {
			released = min(released, free) // some of those pages may be in use again
			continue
		}

		reclaimed, err := n.store.Reclaim(ctx)
		switch {
		case err == nil:
			released = free
			n.config.Logger.Info("released the state file's free pages because disk space is low",
				"bytes", reclaimed)
		case !errors.Is(err, store.ErrPinned) && ctx.Err() == nil:
			n.config.Logger.Warn("cannot release the state file's free pages", "error", err)
		}
	}
}
