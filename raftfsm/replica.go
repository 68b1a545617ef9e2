package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// replica holds the state machine and its position in the log.
type replica struct {
	mu        sync.RWMutex // guards machine, position and restoring
	machine   *task.Machine
	position  store.Position // last applied entry; normally excludes raft's no-ops and barriers
	restoring bool           // a restore entry has been applied, but the restored state is not installed yet

	applied   indexMark // applied index, which callers can wait for
	checksums *checksums
	logger    *slog.Logger
	onPanic   func(error) // see Config.OnPanic
	events    int         // size of the machine's event buffer

	timeline     atomic.Uint64 // copy of the machine's timeline, readable without mu
	stateTime    atomic.Int64  // copy of the machine's time
	featureLevel atomic.Uint32 // copy of the machine's feature level, so that heartbeats never wait for mu

	footprint   atomic.Uint64 // copy of the machine's total memory footprint, for admission
	largestPart atomic.Uint32 // the largest part of that footprint, as an index of memoryParts
	metered     atomic.Bool   // copy of the machine's Metered, so that clusters without quotas skip their checks
}

func newReplica(m *task.Machine, p store.Position, c *checksums, events int) *replica {
	r := &replica{machine: m, position: p, checksums: c, events: max(events, 0)}
	m.KeepEvents(r.events, p.Index)
	r.timeline.Store(m.View().Timeline().ID)
	r.featureLevel.Store(m.View().FeatureLevel())
	r.stateTime.Store(m.View().Now())
	r.storeFootprint(m.View())
	r.metered.Store(m.View().Metered())
	r.applied.advance(p.Index)
	return r
}

// applyResult is the outcome of applying one log entry.
type applyResult struct {
	results []task.Result
	effects task.Effects
	next    task.Time // due time of the earliest timer
	timer   bool      // whether next is valid
	dirty   int       // bytes that the next checkpoint writes

	nextSchedule task.Time // when the next tick of a schedule is due
	schedule     bool      // whether nextSchedule is valid
	newest       task.ID   // ID of the newest bulk operation
	rewinding    bool      // whether the time is being set back
}

// apply applies a command entry. After an error, the machine and the position are unchanged. The
// exception is task.ErrRestored, which skips the entry and so advances the position.
func (r *replica) apply(l *raft.Log, want bool) (out applyResult, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if out.results, out.effects, err = setaside.Apply(r.machine, l, want); err != nil {
		r.crashOnPanic(err)
	}
	r.featureLevel.Store(r.machine.View().FeatureLevel())
	r.stateTime.Store(r.machine.View().Now())
	if errors.Is(err, task.ErrRestored) {
		r.position = positionAfter(r.position, l)
	}
	if err != nil {
		return out, err
	}
	// A restore entry does not advance the position. The state after that entry is the restored
	// one, and a checkpoint must not record the old state at the entry's index.
	if out.effects.Image.Timeline == 0 {
		r.position = positionAfter(r.position, l)
	}
	r.restoring = out.effects.Image.Timeline != 0
	out.next, out.timer = r.machine.View().NextTimer()
	out.nextSchedule, out.schedule = r.machine.View().NextSchedule()
	out.dirty = r.machine.DirtyBytes()
	r.storeFootprint(r.machine.View())
	r.metered.Store(r.machine.View().Metered())
	out.rewinding = r.machine.View().RewindingTime()
	out.newest = r.machine.View().NewestOperation()
	if len(out.effects.Checksums) > 0 { // hash before the next entry, so that all members hash the same state
		r.checksums.add(Checksum{Index: l.Index, Hash: r.machine.Hash()})
	}
	return out, nil
}

// crashOnPanic terminates the process, or calls onPanic, if err reports a panic. The machine is
// then partly modified, and a read or a checkpoint would see a state that no log produces. The
// caller's write lock must therefore never be released. That rules out a graceful shutdown, and
// also a panic on the calling goroutine, which would run the deferred unlock.
func (r *replica) crashOnPanic(err error) {
	p, ok := errors.AsType[*setaside.PanicError](err)
	if !ok {
		return
	}
	remedy := "if this recurs after a restart, " + setaside.Remedy
	r.logger.Error("cannot apply a log entry", "index", p.Index, "term", p.Term, "error", p, "remedy", remedy, "stack", p.Stack)
	err = fmt.Errorf("%w: %s", p, remedy)
	if r.onPanic != nil {
		r.onPanic(err)
	} else {
		go panic(err)
	}
	select {}
}

// positionAfter returns position p advanced past the command entry l.
func positionAfter(p store.Position, l *raft.Log) store.Position {
	p.Index = l.Index
	p.Term = l.Term
	p.Epochs = p.Epochs.Pass(l.Index, l.Term, l.Data)
	return p
}

// configure applies a committed configuration entry.
func (r *replica) configure(l *raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.position.Index = l.Index
	r.position.Term = l.Term
	r.position.Configuration = l.Data
	r.position.ConfigurationIndex = l.Index
}

// replace swaps in the state of an installed snapshot.
func (r *replica) replace(m *task.Machine, p store.Position) {
	m.KeepEvents(r.events, p.Index)
	r.mu.Lock()
	r.machine = m
	r.position = p
	r.restoring = false
	r.timeline.Store(m.View().Timeline().ID)
	r.featureLevel.Store(m.View().FeatureLevel())
	r.stateTime.Store(m.View().Now())
	r.storeFootprint(m.View())
	r.metered.Store(m.View().Metered())
	r.checksums.clear()
	r.mu.Unlock()
	r.applied.advance(p.Index)
}

// read runs fn under the read lock.
func (r *replica) read(fn func(task.View)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	fn(r.machine.View())
}

// takeTally needs only the read lock, because no query reads the tally.
func (r *replica) takeTally(teams *task.Teams) task.Tally {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.machine.ShareTally(teams)
	return r.machine.TakeTally()
}

// kept returns the records that an online restore carries over. The adoption may be zero.
func (r *replica) kept(adoption task.Adoption) []task.Record {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if adoption == (task.Adoption{}) {
		return r.machine.Kept()
	}
	return r.machine.KeptAfter(adoption)
}

// level returns the cluster's feature level.
func (r *replica) level() uint32 { return r.featureLevel.Load() }

// at returns the position of the last applied entry.
func (r *replica) at() store.Position {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.position
}

// indexMark is a monotonically increasing index that goroutines can wait for.
type indexMark struct {
	index   atomic.Uint64
	waiting atomic.Int32

	mu      sync.Mutex // guards changed
	changed chan struct{}
}

// advance raises the index and wakes the waiters. It ignores a lower index.
func (m *indexMark) advance(index uint64) {
	for {
		old := m.index.Load()
		if index <= old {
			return
		}
		if m.index.CompareAndSwap(old, index) {
			break
		}
	}
	if m.waiting.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// wait blocks until the mark reaches index or ctx is done.
func (m *indexMark) wait(ctx context.Context, index uint64) error {
	if m.index.Load() >= index {
		return nil
	}
	m.waiting.Add(1) // register before checking the index, or advance could miss this waiter
	defer m.waiting.Add(-1)
	for {
		m.mu.Lock()
		if m.changed == nil {
			m.changed = make(chan struct{})
		}
		changed := m.changed
		m.mu.Unlock()
		if m.index.Load() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
