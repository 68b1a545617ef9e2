package task_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

// journalModel is a naive model of journals. It predicts every entry, the result of every write and signal, and when tasks resume.
type journalModel struct {
	t        *testing.T
	random   *rand.Rand
	group    *group
	worker   uint64
	tasks    map[task.ID]*modelJournal // live tasks
	leases   []task.LeaseRef           // including those that have ended
	orphans  []task.ID                 // children that the next Ticks cancel
	observed map[string]int
}

type modelJournal struct {
	parent  task.ID
	token   uint64 // 0 unless it is running
	last    uint32
	entries []*task.JournalEntry
	awaited []*task.JournalEntry // nil unless it is suspended
	first   bool
}

// The limits of a tightened machine.
const modelEntries, modelValueBytes = 8, 2000

func (j *modelJournal) find(kind task.EntryKind, name string) *task.JournalEntry {
	for _, e := range j.entries {
		if e.Kind == kind && e.Name == name {
			return e
		}
	}
	return nil
}

func (j *modelJournal) add(e task.JournalEntry) {
	j.last++
	e.Number = j.last
	j.entries = append(j.entries, &e)
}

func storedBytes(entries []*task.JournalEntry) (n int) {
	for _, e := range entries {
		n += len(e.Value)
	}
	return n
}

func isPending(e *task.JournalEntry) bool { return e.State == task.EntryPending }

// expire ends the sleeps and waits that are due.
func expire(e *task.JournalEntry, now task.Time) {
	if isPending(e) && e.Deadline != 0 && e.Deadline <= now {
		e.State = map[task.EntryKind]task.EntryState{task.EntrySleep: task.EntryDone, task.EntrySignal: task.EntryTimedOut}[e.Kind]
	}
}

func (m *journalModel) now() task.Time { return m.group.replicas[0].machine.View().Now() }

// apply applies a command on all replicas, which then checkpoint or restart at random.
func (m *journalModel) apply(c task.Command) (result task.Result) {
	_, entry := m.group.encode([]task.Command{c})
	for _, r := range m.group.replicas {
		results, _, err := r.apply(1, entry)
		same(m.t, "apply", err, nil)
		result = results[0]
		for range m.random.IntN(3) {
			same(m.t, "checkpoint", r.checkpointStep(1+m.random.IntN(3), m.random.IntN(1000)), nil)
		}
		if m.random.IntN(40) == 0 {
			same(m.t, "restart", r.restart(), nil)
		}
	}
	for _, j := range m.tasks {
		for _, e := range j.entries {
			expire(e, m.now())
		}
	}
	return result
}

func (m *journalModel) name() string { return string(rune('a' + m.random.IntN(4))) }

func (m *journalModel) value() []byte {
	return bytes.Repeat([]byte(m.name()), []int{0, 1, 256, 257, 900}[m.random.IntN(5)])
}

func (m *journalModel) anyTask() (task.ID, *modelJournal) {
	ids := append(slices.Sorted(maps.Keys(m.tasks)), 1<<40)
	id := ids[m.random.IntN(len(ids))]
	return id, m.tasks[id]
}

// anyLease prefers recent leases. The journal is nil if the lease has ended.
func (m *journalModel) anyLease() (task.LeaseRef, *modelJournal) {
	l := m.leases[len(m.leases)-1-m.random.IntN(min(len(m.leases), 3))]
	if j := m.tasks[l.ID]; j != nil && j.token == l.Token {
		return l, j
	}
	return l, nil
}

func (m *journalModel) numbers(j *modelJournal, most int) (numbers []uint32) {
	for range m.random.IntN(most + 1) {
		numbers = append(numbers, max(j.last, 3)-uint32(m.random.IntN(3)))
	}
	return numbers
}

func (m *journalModel) lease() {
	if len(m.tasks) < 4 {
		m.tasks[m.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}).Items[0].ID] = &modelJournal{}
	}
	for _, l := range m.apply(&task.Lease{Session: m.worker, Max: 1}).Leased {
		j := m.tasks[l.ID]
		same(m.t, "the leased task was suspended", j.waits(), false)
		j.token, j.awaited = l.Token, nil
		m.leases = append(m.leases, task.LeaseRef{ID: l.ID, Token: l.Token})
		if len(j.entries) > 0 {
			same(m.t, "delivered entries", len(l.Journal.Entries), len(j.entries))
		}
	}
}

// waits reports whether the task must still be suspended.
func (j *modelJournal) waits() bool {
	if j.first {
		return len(j.awaited) > 0 && !slices.ContainsFunc(j.awaited, func(e *task.JournalEntry) bool { return !isPending(e) })
	}
	return slices.ContainsFunc(j.awaited, isPending)
}

func (m *journalModel) write() {
	l, j := m.anyLease()
	w := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntryKind(1 + m.random.IntN(5)), Name: m.name()}
	e := task.JournalEntry{Kind: w.Kind, Name: w.Name, State: task.EntryPending}
	switch w.Kind {
	case task.EntryStep, task.EntryCheckpoint:
		w.Value = m.value()
		e.Value, e.State = w.Value, task.EntryDone
	case task.EntrySleep, task.EntrySignal:
		w.Duration = task.Duration(1+m.random.IntN(5)) * second
	default:
		w.Child = &task.NewTask{Queue: "q"}
	}
	if j != nil && m.random.IntN(5) == 0 {
		w.Forget, w.Cancel = m.numbers(j, 2), m.numbers(j, 1)
	}
	result := m.apply(&task.WriteJournal{Writes: []task.JournalWrite{w}})
	code := result.Items[0].Code
	m.observed["write: "+code.Error()]++
	if j == nil {
		same(m.t, "a stale lease wrote", code == task.StaleToken || code == task.NotLive, true)
		return
	}
	kept := slices.DeleteFunc(slices.Clone(j.entries), func(o *task.JournalEntry) bool {
		return slices.Contains(w.Forget, o.Number) || w.Kind == task.EntryCheckpoint && o == j.find(w.Kind, w.Name)
	})
	old := j.find(w.Kind, w.Name)
	exists := slices.Contains(kept, old)
	if !exists && (len(kept) >= modelEntries || storedBytes(kept)+len(w.Value) > modelValueBytes) {
		same(m.t, "write to a full journal", code, task.JournalFull)
		return
	}
	for _, o := range j.entries {
		if slices.Contains(w.Cancel, o.Number) {
			m.cancelEntry(l.ID, o)
		}
	}
	if j.entries = kept; exists {
		same(m.t, "repeated write", code, task.Existing)
		if old.Position == 0 {
			j.last++
			old.Position = j.last
			m.observed["reached an early signal"]++
		}
		return
	}
	if e.Position = j.last + 1; old != nil && w.Kind != task.EntrySignal && w.Kind != task.EntryChild {
		e.Position = old.Position
	}
	same(m.t, "write", code, task.OK)
	if w.Duration > 0 {
		e.Deadline = m.now() + w.Duration
	}
	if e.Child = result.Written[0].Child; w.Child != nil {
		m.tasks[e.Child] = &modelJournal{parent: l.ID}
	}
	j.add(e)
}

// cancelEntry cancels a pending entry. The model may already have expired an entry that the machine had not yet expired and has now
// cancelled. Both results are valid, so the model adopts the machine's.
func (m *journalModel) cancelEntry(id task.ID, e *task.JournalEntry) {
	if isPending(e) {
		e.State = task.EntryCancelled
		m.orphans = append(m.orphans, e.Child)
	}
	for _, got := range m.group.replicas[0].journal(m.t, id) {
		if got.Number == e.Number && got.State == task.EntryCancelled && e.Deadline != 0 {
			e.State = task.EntryCancelled
		}
	}
}

// ended reports the outcome of a task to its parent.
func (m *journalModel) ended(id task.ID, state task.EntryState, value []byte) {
	parent := m.tasks[m.tasks[id].parent]
	if parent == nil {
		return
	}
	for _, e := range parent.entries {
		if e.Child == id && isPending(e) {
			e.State, e.Omitted = state, storedBytes(parent.entries)+len(value) > modelValueBytes
			if m.observed[fmt.Sprint("child ended, result omitted: ", e.Omitted)]++; !e.Omitted {
				e.Value = value
			}
		}
	}
}

func (m *journalModel) finish() {
	l, j := m.anyLease()
	kinds := []task.OutcomeKind{task.OutcomeComplete, task.OutcomeSuspend, task.OutcomeSuspend, task.OutcomeRelease, task.OutcomeFailPermanent}
	o := task.Outcome{ID: l.ID, Token: l.Token, Kind: kinds[m.random.IntN(len(kinds))], Data: append(m.value(), '.')}
	if j != nil && o.Kind == task.OutcomeSuspend {
		o.Await = m.numbers(j, 3)
		o.First = len(o.Await) > 0 && m.random.IntN(2) == 0
	}
	if m.apply(&task.Finish{Outcomes: []task.Outcome{o}}); j == nil {
		return
	}
	switch j.token = 0; o.Kind {
	case task.OutcomeComplete:
		m.ended(l.ID, task.EntryDone, o.Data)
		delete(m.tasks, l.ID)
	case task.OutcomeFailPermanent:
		m.ended(l.ID, task.EntryFailed, o.Data)
	case task.OutcomeSuspend:
		j.first = o.First
		for _, e := range j.entries {
			if len(o.Await) == 0 || slices.Contains(o.Await, e.Number) {
				j.awaited = append(j.awaited, e)
			}
		}
		if o.First && len(j.awaited) < len(slices.Compact(slices.Sorted(slices.Values(o.Await)))) { // a removed entry is ready
			j.awaited = nil
		}
	default:
	}
}

func (m *journalModel) signal() {
	id, j := m.anyTask()
	c := &task.Signal{ID: id, Name: m.name(), Payload: m.value()}
	code, want := m.apply(c).Items[0].Code, task.NotLive
	if j != nil {
		switch e := j.find(task.EntrySignal, c.Name); {
		case e != nil && e.State == task.EntryDone:
			want = task.Existing
		case e != nil && !isPending(e):
			want = task.SignalTooLate
		case e == nil && len(j.entries) >= modelEntries || storedBytes(j.entries)+len(c.Payload) > modelValueBytes:
			want = task.JournalFull
		case e == nil:
			want = task.OK
			j.add(task.JournalEntry{Kind: task.EntrySignal, Name: c.Name, State: task.EntryDone, Value: c.Payload})
		default:
			want, e.State, e.Value = task.OK, task.EntryDone, c.Payload
		}
	}
	m.observed["signal: "+want.Error()]++
	same(m.t, "signal", code, want)
}

func (m *journalModel) cancelled(id task.ID) {
	for _, e := range m.tasks[id].entries {
		if isPending(e) || e.State == task.EntryFailed {
			m.orphans = append(m.orphans, e.Child)
		}
	}
	m.ended(id, task.EntryCancelled, nil)
	delete(m.tasks, id)
}

func (m *journalModel) cancel() {
	id, j := m.anyTask()
	if m.apply(&task.Cancel{IDs: []task.ID{id}}); j != nil {
		m.cancelled(id)
	}
}

// settle lets time pass and applies all Ticks that are due. Afterwards exactly the tasks that must wait are suspended.
func (m *journalModel) settle() {
	m.group.clock += task.Duration(m.random.IntN(3)) * second
	for due := true; due; {
		m.apply(&task.Tick{})
		at, ok := m.group.replicas[0].machine.View().NextTimer()
		due = ok && at <= m.now()
	}
	for len(m.orphans) > 0 {
		id := m.orphans[0]
		if m.orphans = m.orphans[1:]; m.tasks[id] != nil {
			m.observed["cancelled child"]++
			m.cancelled(id)
		}
	}
	for id, j := range m.tasks {
		v, _ := m.group.replicas[0].machine.View().Task(id)
		same(m.t, fmt.Sprint("suspension of task ", id), v.Reason.Suspended(), j.waits())
		m.observed[v.Reason.String()]++
	}
}

func (m *journalModel) compare() {
	describe := func(e *task.JournalEntry) string {
		return fmt.Sprintf("%d at %d kind %d %s state %d omitted %v %q", e.Number, e.Position, e.Kind, e.Name, e.State, e.Omitted, e.Value)
	}
	for _, r := range m.group.replicas {
		same(m.t, "invariants", r.machine.Check(3), []task.Problem(nil))
		same(m.t, "hash", r.machine.Hash(), m.group.replicas[0].machine.Hash())
		same(m.t, "live tasks", r.machine.View().LiveTasks(), len(m.tasks))
		for id, j := range m.tasks {
			var got, want []string
			for _, e := range r.journal(m.t, id) {
				expire(&e, m.now())
				got = append(got, describe(&e))
			}
			for _, e := range j.entries {
				want = append(want, describe(e))
			}
			same(m.t, fmt.Sprint("journal of task ", id), got, want)
		}
	}
}

// TestJournalModel checks that no recorded entry changes or is lost, no child is created twice, no stale lease writes, no acknowledged
// signal is lost and no task misses its wake-up, on replicas that checkpoint, evict values and restart at different times.
func TestJournalModel(t *testing.T) {
	seeds, observed := uint64(500), map[string]int{}
	if !suite.Long() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &journalModel{
				t: t, random: rand.New(rand.NewPCG(seed, 0)), tasks: map[task.ID]*modelJournal{}, observed: observed,
				group: &group{clock: start, replicas: []*replica{newReplica(), newReplica()}},
			}
			for _, r := range m.group.replicas {
				r.tighten()
			}
			m.apply(&task.RaiseFeatureLevel{Level: task.LevelSteps})
			m.worker = uint64(m.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q"}}}).Items[0].ID)
			m.lease()
			actions := []func(){m.lease, m.lease, m.write, m.write, m.write, m.write, m.write, m.finish, m.finish, m.signal, m.settle, m.cancel}
			for range 300 {
				actions[m.random.IntN(len(actions))]()
				m.compare()
			}
		})
	}
	for _, want := range []string{
		"write: existing", "write: " + task.StaleToken.Error(), "write: " + task.JournalFull.Error(), "signal: existing",
		"signal: " + task.SignalTooLate.Error(), "cancelled child", "sleeping", "waiting_for_signal", "waiting_for_children",
		"child ended, result omitted: false", "reached an early signal",
	} {
		if observed[want] == 0 {
			t.Errorf("no history reached %q", want)
		}
	}
}

// TestJournalCommandsRoundTrip encodes random commands and decodes them again.
func TestJournalCommandsRoundTrip(t *testing.T) {
	m := &journalModel{random: rand.New(rand.NewPCG(1, 2))}
	r, j := m.random, &modelJournal{last: 1 << 31}
	for range 500 {
		child := &task.NewTask{Queue: m.name(), Payload: m.value(), SpawnedBy: task.ID(r.Uint64()), AddedBy: task.LeaseRef{Token: r.Uint64()}}
		for range r.IntN(3) {
			child.Steps = append(child.Steps, task.JournalEntry{
				Kind: task.EntryKind(r.IntN(6)), State: task.EntryState(r.IntN(6)), Name: m.name(), Value: m.value(), Omitted: r.IntN(2) == 0,
				StartedAt: r.Int64(), FinishedAt: r.Int64(), Deadline: r.Int64(), Child: task.ID(r.Uint64()), Revision: r.Uint64(),
				Number: r.Uint32(), Position: r.Uint32(),
			})
		}
		write := &task.WriteJournal{Writes: []task.JournalWrite{{}, {
			ID: task.ID(r.Uint64()), Token: r.Uint64(), Kind: task.EntryKind(r.IntN(6)), Name: m.name(), Value: m.value(), Failed: r.IntN(2) == 0,
			Duration: r.Int64(), Revision: r.Uint64(), Child: child, Forget: m.numbers(j, 3), Cancel: m.numbers(j, 3),
		}}}
		commands := []task.Command{
			write, &task.Rewind{ID: task.ID(r.Uint64()), Name: m.name()},
			&task.Signal{ID: task.ID(r.Uint64()), Queue: m.name(), UniqueKey: m.name(), Name: m.name(), Payload: m.value()},
			&task.Finish{Outcomes: []task.Outcome{{Kind: task.OutcomeSuspend, Await: m.numbers(j, 3), First: r.IntN(2) == 0}}},
		}
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		same(t, "decode", err, nil)
		got := decoded[0].(*task.WriteJournal)
		same(t, "child", got.Writes[1].Child, child)
		got.Writes[1].Child = child
		for i := range commands {
			same(t, "command", decoded[i], commands[i])
		}
	}
}
