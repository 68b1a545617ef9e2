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
// With o.Erase, a vacuum of StateFile also erases the output of deleted tasks, and a vacuum of
// LogFile first deletes all current entries.
func (n *Node) Vacuum(ctx context.Context, file string, o VacuumOptions) (VacuumResult, error) {
	o.MinFree = n.config.MinFree
	vacuum := n.store.Vacuum
	if file == LogFile {
		vacuum = n.log.Vacuum
	}
	n.config.Logger.Info("vacuum started", "file", file)
	var r VacuumResult
	err := n.prepareVacuum(ctx, file, o.Erase)
	if err == nil {
		r, err = vacuum(ctx, o)
	}
	if errors.Is(err, store.ErrNoSpace) && file == StateFile && !o.Erase { // Reclaim needs no space for a copy
		before := n.store.Allocated()
		if reclaimed, failed := n.store.Reclaim(ctx); failed == nil && reclaimed > 0 {
			r = VacuumResult{Before: before, After: before - reclaimed}
			err = nil
		}
	}
	if err != nil {
		if !errors.Is(err, store.ErrVacuumRuns) && ctx.Err() == nil {
			n.metrics.vacuumFails.WithLabelValues(file).Inc()
			n.config.Logger.Warn("vacuum failed", "file", file, "error", err)
		}
		return r, vacuumError(err)
	}
	n.metrics.vacuumHeld.WithLabelValues(file).Observe(r.Held.Seconds())
	if n.damage.current.Load() != nil { // the damaged data may have been deleted
		n.damage.requestScrub()
	}
	n.config.Logger.Info("vacuum finished", "file", file, "before", r.Before, "after", r.After, "held", r.Held)
	return r, nil
}

// vacuumError translates the store's errors to ErrRefused and ErrStopped.
func vacuumError(err error) error {
	for _, refusal := range []error{store.ErrVacuumRuns, store.ErrVacuumBehind, store.ErrVacuumReplaced} {
		if errors.Is(err, refusal) {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	if errors.Is(err, store.ErrClosed) {
		return ErrStopped
	}
	return err
}

const (
	// vacuumCheckInterval is how often a member checks whether a vacuum is due. vacuumSlot is the
	// length of each member's turn.
	vacuumCheckInterval = time.Minute
	vacuumSlot          = 15 * time.Minute
)

// runVacuums runs automatic vacuums until ctx is done.
func (n *Node) runVacuums(ctx context.Context) {
	if n.config.Vacuum.FreePercent < 0 {
		return
	}
	last := map[string]time.Time{}
	tick := time.NewTicker(vacuumCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if !vacuumTurn(n.servers(), identity.ServerID(n.identity), n.Now()) {
				continue
			}
			for _, file := range []string{StateFile, LogFile} {
				if size, free := n.fileUsage(file); now.Sub(last[file]) < n.config.Vacuum.Every || !n.config.Vacuum.due(size, free) {
					continue
				}
				last[file] = now
				// Vacuum logs and counts errors, and a later turn retries.
				_, _ = n.Vacuum(ctx, file, VacuumOptions{BytesPerSecond: n.config.Vacuum.BytesPerSecond})
			}
		}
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
	return size >= c.MinBytes && size > 0 && free*100/size >= uint64(c.FreePercent)
}

// vacuumTurn reports whether it is the turn of self to vacuum. Members take turns by the wall
// clock, so no two vacuum at the same time if their clocks agree and each vacuum ends within its
// turn.
func vacuumTurn(servers []raft.Server, self raft.ServerID, now time.Time) bool {
	servers = slices.Clone(servers)
	slices.SortFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	at := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == self })
	return at >= 0 && now.UnixNano()/int64(vacuumSlot)%int64(len(servers)) == int64(at)
}

// vacuumMetrics holds the vacuum metrics, labeled by file.
type vacuumMetrics struct {
	vacuumHeld  *prometheus.HistogramVec
	vacuumFails *prometheus.CounterVec
}

func newVacuumMetrics(m *metrics) (v vacuumMetrics) {
	v.vacuumHeld = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rowlock_vacuum_held_seconds", Help: "Time for which a vacuum blocked writes to its file, `state` or `log`. " +
			"The count is the number of vacuums.",
		Buckets: seconds(),
	}, []string{"file"})
	v.vacuumFails = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rowlock_vacuum_failures_total", Help: "Vacuums that failed and changed nothing.",
	}, []string{"file"})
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
	last := 0 // bytes of free pages that are already reclaimed
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		free := n.store.Stats().FreeAlloc
		if n.space.Short() == nil || free < last+minReclaim {
			last = min(last, free)
			continue
		}
		reclaimed, err := n.store.Reclaim(ctx)
		switch {
		case err == nil:
			last = free
			n.config.Logger.Info("released the state file's free pages because disk space is low", "bytes", reclaimed)
		case !errors.Is(err, store.ErrPinned) && ctx.Err() == nil:
			n.config.Logger.Warn("cannot release the state file's free pages", "error", err)
		}
	}
}
