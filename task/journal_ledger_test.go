package task_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

// typesByte makes up the types of the model's values, and occurs nowhere else.
const typesByte = "\xfe"

// ruleModel applies random commands from LevelStepRules on, and checks the rules of ADR 24 against a ledger and the previous journals.
type ruleModel struct {
	*journalModel
	journals map[task.ID][]task.JournalEntry // as of the previous command
	messages map[task.ID]map[string]bool     // accepted payloads that no write has forgotten and no repair has named
	sent     int
}

// step applies a command. may reports which entries the command is allowed to remove or undo.
func (m *ruleModel) step(c task.Command, may func(id task.ID, e *task.JournalEntry) bool) task.Result {
	m.group.clock++
	result := m.apply(c)
	machine := m.group.replicas[0].machine
	for _, r := range m.group.replicas {
		same(m.t, "invariants after "+show([]task.Command{c}), r.machine.Check(3), []task.Problem(nil))
		same(m.t, "hash after "+show([]task.Command{c}), r.machine.Hash(), machine.Hash())
	}
	before := m.journals
	m.journals = map[task.ID][]task.JournalEntry{}
	tasks, _ := machine.View().List(task.ListFilter{Limit: 1000, Scan: 1000})
	for i := range tasks {
		id := tasks[i].ID
		m.journals[id] = m.group.replicas[0].journal(m.t, id)
		m.checkEntries(id, before[id], func(e *task.JournalEntry) bool { return may != nil && may(id, e) })
		m.checkMessages(id)
	}
	return result
}

func entryNumbered(entries []task.JournalEntry, number uint32) *task.JournalEntry {
	if i := slices.IndexFunc(entries, func(e task.JournalEntry) bool { return e.Number == number }); i >= 0 {
		return &entries[i]
	}
	return nil
}

// checkEntries checks that recorded outcomes stay, and that a race was won by the first candidate to end.
func (m *ruleModel) checkEntries(id task.ID, before []task.JournalEntry, may func(*task.JournalEntry) bool) {
	for i := range before {
		old := &before[i]
		now := entryNumbered(m.journals[id], old.Number)
		final := old.Confirmed || old.State == task.EntryDone && (old.Kind == task.EntryStep || old.Kind == task.EntryRace)
		if may(old) {
			if now == nil && (old.Kind == task.EntrySignal || old.Kind == task.EntryMessage) && !holdsPayload(m.journals[id], old.Value) {
				delete(m.messages[id], string(old.Value))
			}
		} else if final && (now == nil || now.State != old.State || !bytes.Equal(now.Value, old.Value) || now.Provisional) {
			m.t.Fatalf("task %v: got %+v, want the entry to stay %+v", id, now, *old)
		}
		if now != nil && now.Kind == task.EntryRace && old.State == task.EntryPending && now.State == task.EntryDone {
			m.checkWinner(id, now)
		}
		if now != nil && now.Kind == task.EntryRace {
			m.checkCandidates(id, before, old, now)
		}
	}
	for i := range m.journals[id] {
		e := &m.journals[id][i]
		_, types := e.SplitValue()
		same(m.t, "types of "+e.Name, string(types), strings.Repeat(typesByte, bytes.Count(e.Value, []byte(typesByte))))
		m.observed["types"] += btoi(len(types) > 0)
		m.observed["provisional"] += btoi(e.Provisional)
		m.observed["reopened"] += btoi(e.Reopened)
		m.observed["interrupted"] += btoi(e.Interrupted)
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

func holdsPayload(entries []task.JournalEntry, payload []byte) bool {
	return slices.ContainsFunc(entries, func(e task.JournalEntry) bool { return bytes.Equal(e.Value, payload) })
}

func (m *ruleModel) checkWinner(id task.ID, race *task.JournalEntry) {
	var winner *task.JournalEntry
	earliest := m.now()
	for _, n := range race.Candidates {
		e := entryNumbered(m.journals[id], n)
		switch {
		case e == nil:
			return // the same write has forgotten it
		case namesWinner(race, e):
			winner = e
		case e.State == task.EntryPending && !race.Keep:
			m.t.Fatalf("task %v: loser %+v of race %+v is pending", id, *e, *race)
		case e.State != task.EntryPending && e.State != task.EntryCancelled:
			earliest = min(earliest, e.FinishedAt)
		}
	}
	m.observed["race"]++
	if winner == nil || winner.State == task.EntryPending || winner.FinishedAt > earliest && winner.Kind != task.EntrySignal {
		m.t.Fatalf("task %v: race %+v was won by %+v, want the candidate that ended at %d", id, *race, winner, earliest)
	}
}

func namesWinner(race, e *task.JournalEntry) bool {
	return string(race.Value) == fmt.Sprintf(`{"kind":%q,"name":%q}`, entryKindNames[e.Kind], e.Name)
}

// checkCandidates checks that the list of a race changes only when another race is added, and then
// loses exactly the kept losers that a later race lists.
func (m *ruleModel) checkCandidates(id task.ID, before []task.JournalEntry, old, now *task.JournalEntry) {
	journal := m.journals[id]
	addsRace := slices.ContainsFunc(journal, func(e task.JournalEntry) bool {
		return e.Kind == task.EntryRace && entryNumbered(before, e.Number) == nil
	})
	want := slices.Clone(old.Candidates)
	if addsRace && old.Keep && old.State == task.EntryDone && m.group.replicas[0].machine.View().FeatureLevel() >= 14 {
		want = slices.DeleteFunc(want, func(number uint32) bool {
			isListedLater := slices.ContainsFunc(journal, func(e task.JournalEntry) bool {
				return e.Number > old.Number && slices.Contains(e.Candidates, number)
			})
			candidate := entryNumbered(journal, number)
			return isListedLater && candidate != nil && !namesWinner(old, candidate)
		})
	}
	same(m.t, "candidates of "+old.Name, now.Candidates, want)
	m.observed["shortened race"] += btoi(len(want) < len(old.Candidates))
}

// checkMessages checks that each accepted message is in exactly one entry.
func (m *ruleModel) checkMessages(id task.ID) {
	var got []string
	for _, e := range m.journals[id] {
		if (e.Kind == task.EntrySignal || e.Kind == task.EntryMessage) && e.State == task.EntryDone {
			got = append(got, string(e.Value))
		}
	}
	slices.Sort(got)
	same(m.t, fmt.Sprint("messages of task ", id), got, slices.Sorted(maps.Keys(m.messages[id])))
}

func (m *ruleModel) oneIn(n int) bool { return m.random.IntN(n) == 0 }

func (m *ruleModel) repairs() bool {
	return m.group.replicas[0].machine.View().FeatureLevel() >= task.LevelStepRepairs
}

func (m *ruleModel) liveTask() task.ID {
	ids := append(slices.Sorted(maps.Keys(m.journals)), 1<<40)
	return ids[m.random.IntN(len(ids))]
}

func (m *ruleModel) someEntries(id task.ID, most int) (numbers []uint32) {
	for range m.random.IntN(most + 1) {
		if j := m.journals[id]; len(j) > 0 {
			numbers = append(numbers, j[m.random.IntN(len(j))].Number)
		}
	}
	return numbers
}

// waits returns the numbers of a task's sleeps, signals and children.
func (m *ruleModel) waits(id task.ID) (numbers []uint32) {
	for _, e := range m.journals[id] {
		if e.Kind == task.EntrySleep || e.Kind == task.EntrySignal || e.Kind == task.EntryChild {
			numbers = append(numbers, e.Number)
		}
	}
	return numbers
}

func (m *ruleModel) recentLease() task.LeaseRef {
	l, _ := m.anyLease()
	return l
}

func (m *ruleModel) lease() {
	if len(m.journals) < 3 {
		m.step(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", MaxAttempts: 3}}}, nil)
	}
	for _, l := range m.step(&task.Lease{Session: m.worker, Max: 1}, nil).Leased {
		m.leases = append(m.leases, task.LeaseRef{ID: l.ID, Token: l.Token})
	}
}

func (m *ruleModel) randomWrite() task.JournalWrite {
	l := m.recentLease()
	w := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntryKind(m.random.IntN(7)), Name: m.name(), ConfirmsFailures: !m.oneIn(10)}
	switch w.Kind {
	case task.EntryStep:
		if w.Interrupt = m.oneIn(5); !w.Interrupt && m.oneIn(2) {
			w.Failed, w.Value, w.Detail, w.Reopen = true, []byte("no"), m.value(), task.Reopen(m.random.IntN(3))
		}
		if m.group.replicas[0].machine.View().FeatureLevel() >= task.LevelRun {
			w.Run, w.Stopped = (w.Interrupt || w.Failed) && m.oneIn(2), w.Interrupt && m.oneIn(2)
		}
		if w.Failed && m.group.replicas[0].machine.View().FeatureLevel() >= task.LevelStepAttempts {
			w.Attempt = m.random.Uint32N(3)
		}
	case task.EntryCheckpoint:
		if m.repairs() {
			w.SaveNumber = m.random.Uint64N(3)
		}
	case task.EntrySleep:
		w.Duration, w.Name = task.Duration(m.random.IntN(4))*second, w.Name+strings.Repeat(" (retry)", m.random.IntN(2))
		w.PlainSleep = m.repairs() && task.NamesBackoff(w.Kind, w.Name) && m.oneIn(4)
	case task.EntrySignal:
		w.Duration, w.Mailbox = task.Duration(m.random.IntN(4))*second, m.name()
	case task.EntryChild:
		w.Child = &task.NewTask{Queue: "q"}
	case task.EntryRace:
		w.Candidates, w.Keep = m.someEntries(l.ID, 2), m.oneIn(3)
		if m.oneIn(3) { // a loop that takes all that it waits for, one after another
			w.Candidates, w.Keep = m.waits(l.ID), true
		}
	default:
		w.Forget, w.ForgetPrefix = m.someEntries(l.ID, 3), m.name()
		w.Cancel = append(m.someEntries(l.ID, 1), w.Forget[:len(w.Forget)/2]...)
	}
	hasValue := w.Kind == task.EntryCheckpoint || w.Kind == task.EntryStep && !w.Failed && !w.Interrupt
	if hasValue && m.group.replicas[0].machine.View().FeatureLevel() >= task.LevelValueTypes && m.oneIn(2) {
		w.TypesLen = 1 + m.random.Uint32N(200)
		w.Value = append([]byte("1"), bytes.Repeat([]byte(typesByte), int(w.TypesLen))...)
	}
	if m.oneIn(6) {
		w.Confirm = m.someEntries(l.ID, 1)
	}
	return w
}

func (m *ruleModel) write() {
	w := m.randomWrite()
	code := m.step(&task.WriteJournal{Writes: []task.JournalWrite{w}}, func(id task.ID, e *task.JournalEntry) bool {
		returned := e.Kind == task.EntrySignal && e.State == task.EntryDone && slices.Contains(w.Cancel, e.Number)
		return id == w.ID && (slices.Contains(w.Forget, e.Number) && !returned || w.Interrupt && (e.Name == w.Name || len(w.Cancel) > 0) && mayInterrupt(id, e))
	}).Items[0].Code
	m.observed["write: "+code.Error()]++
}

// mayInterrupt allows a graceful cancellation to end a step that waits for its own retry.
func mayInterrupt(_ task.ID, e *task.JournalEntry) bool {
	return e.Kind == task.EntryStep && e.State == task.EntryFailed
}

// interrupting returns mayInterrupt for the tasks that are being cancelled.
func (m *ruleModel) interrupting(id task.ID, e *task.JournalEntry) bool {
	t, _ := m.group.replicas[0].machine.View().Task(id)
	return t.Cancellation.Delivered != 0 && mayInterrupt(id, e)
}

func (m *ruleModel) finish() {
	l := m.recentLease()
	kinds := []task.OutcomeKind{
		task.OutcomeComplete, task.OutcomeSuspend, task.OutcomeSuspend, task.OutcomeSuspend, task.OutcomeRelease, task.OutcomeFail,
		task.OutcomeFail, task.OutcomeFailPermanent,
	}
	o := task.Outcome{ID: l.ID, Token: l.Token, Kind: kinds[m.random.IntN(len(kinds))], Data: []byte("."), Await: m.someEntries(l.ID, 2)}
	o.UsedSteps = m.group.replicas[0].machine.View().FeatureLevel() >= task.LevelKnownSteps && m.oneIn(2)
	if m.repairs() && m.oneIn(2) {
		o.MissedSteps = []string{m.name(), m.name()}
	}
	m.step(&task.Finish{Outcomes: []task.Outcome{o}}, m.interrupting)
}

func (m *ruleModel) send() {
	m.sent++
	c := &task.Signal{ID: m.liveTask(), Name: m.name(), Payload: fmt.Appendf(m.value(), "message %d", m.sent)}
	c.Payload = c.Payload[max(0, len(c.Payload)-300):]
	if !m.oneIn(3) {
		c.MessageID = fmt.Sprint(m.sent - m.random.IntN(2))
	}
	item := m.apply(c).Items[0]
	if m.observed["send: "+item.Code.Error()]++; item.Code == task.OK || item.Other == task.SignalQueued {
		if m.messages[c.ID] == nil {
			m.messages[c.ID] = map[string]bool{}
		}
		m.messages[c.ID][string(c.Payload)] = true
	}
	m.step(&task.Checksum{}, nil)
}

func (m *ruleModel) repair() {
	id := m.liveTask()
	switch m.random.IntN(5) {
	case 0:
		m.step(&task.Cancel{IDs: []task.ID{id}, Grace: task.Duration(m.random.IntN(20)) * second}, m.interrupting)
	case 1:
		m.rewind(id)
	default:
		m.step(&task.Retry{IDs: []task.ID{id}}, func(_ task.ID, e *task.JournalEntry) bool { return e.Provisional })
	}
}

func (m *ruleModel) rewind(id task.ID) {
	machine := m.group.replicas[0].machine
	c := &task.Rewind{ID: id, Name: m.name(), Only: m.oneIn(2)}
	c.Child.ID = machine.View().FailedChild(c)
	if machine.View().FeatureLevel() >= task.LevelLaterSignals {
		c.Signals = task.SignalRule(m.random.IntN(3))
	}

	later := laterSignals(m.journals[id], c.Name)
	var discarded []uint32
	if c.Signals == task.DiscardSignals {
		discarded = later
	}
	isDiscarded := func(number uint32) bool { return slices.Contains(discarded, number) }
	code := m.step(c, func(of task.ID, e *task.JournalEntry) bool {
		repeated := e.Kind != task.EntryMessage && (e.Name == c.Name || !c.Only && (e.Kind != task.EntrySignal || e.State != task.EntryDone))
		return of == id && (repeated || isDiscarded(e.Number) || slices.ContainsFunc(e.Candidates, isDiscarded))
	}).Items[0].Code
	if code != task.OK && code != task.SignalReceived {
		return
	}

	same(m.t, "refused for its signals", code == task.SignalReceived, c.Signals == task.RefuseSignals && len(later) > 0)
	m.observed["rewind: refused"] += btoi(code == task.SignalReceived)
	m.observed["rewind: discarded"] += len(discarded)
	for _, number := range discarded {
		if e := entryNumbered(m.journals[id], number); e != nil {
			m.t.Fatalf("task %v: %+v was not discarded", id, *e)
		}
	}
}

// laterSignals returns the numbers of the signals and messages that the handler had not received before it reached a name.
func laterSignals(entries []task.JournalEntry, name string) (numbers []uint32) {
	isNamed := func(e task.JournalEntry) bool { return e.Name == name && e.Kind != task.EntryMessage }
	for _, e := range entries {
		arrived := (e.Kind == task.EntrySignal || e.Kind == task.EntryMessage) && e.State == task.EntryDone
		follows := func(step task.JournalEntry) bool {
			return isNamed(step) && step.Position != 0 && (e.Position == 0 || e.Position > step.Position || e.FinishedAt > step.StartedAt)
		}
		if arrived && !isNamed(e) && slices.ContainsFunc(entries, follows) {
			numbers = append(numbers, e.Number)
		}
	}
	return numbers
}

// completeStep supplies a result for some failed step. That may replace a confirmed failure only while the step has a backoff.
func (m *ruleModel) completeStep() {
	if !m.repairs() {
		return
	}
	c := &task.CompleteStep{ID: m.liveTask(), Name: m.name(), Result: m.value()}
	for _, id := range slices.Sorted(maps.Keys(m.journals)) {
		for _, e := range m.journals[id] {
			if e.Kind == task.EntryStep && e.State == task.EntryFailed && m.oneIn(2) {
				c.ID, c.Name = id, e.Name
			}
		}
	}
	if m.oneIn(2) { // most tasks with failures are running
		m.step(&task.Reset{IDs: []task.ID{c.ID}}, nil)
	}
	retrying := slices.ContainsFunc(m.journals[c.ID], func(e task.JournalEntry) bool { return e.BackoffOf(c.Name) })
	code := m.step(c, func(id task.ID, e *task.JournalEntry) bool {
		return e.Provisional || id == c.ID && e.Name == c.Name && e.State == task.EntryFailed && retrying
	}).Items[0].Code
	m.observed["complete: "+code.Error()]++
	supplied := func(e task.JournalEntry) bool {
		return e.Supplied && e.Name == c.Name && bytes.Equal(e.Value, c.Result)
	}
	if code == task.OK && !slices.ContainsFunc(m.journals[c.ID], supplied) {
		m.t.Fatalf("task %v: got %+v, want the result of %q", c.ID, m.journals[c.ID], c.Name)
	}
}

func (m *ruleModel) settle() {
	m.group.clock += task.Duration(m.random.IntN(3)) * second
	for due := true; due; {
		m.step(&task.Tick{}, m.interrupting)
		at, ok := m.group.replicas[0].machine.View().NextTimer()
		due = ok && at <= m.now()
	}
}

// TestStepRulesModel checks that no successful step and no confirmed failure changes unless a command names it, that no accepted message
// is lost or copied, and that races go to the first candidate, on replicas that checkpoint, evict values and restart at different times.
func TestStepRulesModel(t *testing.T) {
	t.Parallel()
	seeds, observed := uint64(500), map[string]int{}
	if !suite.Long() {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &ruleModel{messages: map[task.ID]map[string]bool{}, journalModel: &journalModel{
				t: t, random: rand.New(rand.NewPCG(seed, 6)), observed: observed,
				group: &group{clock: start, replicas: []*replica{newReplica(), newReplica()}},
			}}
			for _, r := range m.group.replicas {
				if seed%2 == 0 {
					r.tighten()
				}
			}
			level := task.LevelStepRules + uint32(seed/2%4)
			if seed%3 == 0 {
				level = task.LevelLaterSignals
			}
			m.apply(&task.RaiseFeatureLevel{Level: level})
			m.worker = uint64(m.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q"}}}).Items[0].ID)
			m.lease()
			actions := []func(){m.lease, m.lease, m.finish, m.send, m.send, m.settle, m.repair, m.completeStep}
			actions = append(actions, slices.Repeat([]func(){m.write}, 10)...)
			for range 400 {
				actions[m.random.IntN(len(actions))]()
			}
		})
	}
	for _, want := range []string{
		"provisional", "reopened", "interrupted", "race", "write: " + task.JournalChanged.Error(), "write: " + task.JournalFull.Error(),
		"send: existing", "send: " + task.MailboxFull.Error(), "send: " + task.SignalTooLate.Error(), "complete: ok",
		"complete: " + task.FailureHandled.Error(), "rewind: refused", "rewind: discarded", "types", "shortened race",
	} {
		if observed[want] == 0 {
			t.Errorf("no history reached %q", want)
		}
	}
}

// TestStepRuleCommandsRoundTrip encodes random commands with the fields of LevelStepRules, and decodes them again.
func TestStepRuleCommandsRoundTrip(t *testing.T) {
	t.Parallel()
	m := &ruleModel{journalModel: &journalModel{random: rand.New(rand.NewPCG(6, 2))}}
	r, j := m.random, &modelJournal{last: 1 << 31}
	for range 500 {
		start := task.NewTask{Queue: m.name(), Steps: []task.JournalEntry{{
			Name: m.name(), DetailLen: r.Uint32(), Mailbox: m.name(), Candidates: m.numbers(j, 3), Digest: r.Uint64(), Provisional: m.oneIn(2),
			ByOperator: m.oneIn(2), Reopened: m.oneIn(2), Confirmed: m.oneIn(2), Interrupted: m.oneIn(2), Keep: m.oneIn(2), Starts: m.oneIn(2),
		}}}
		if m.oneIn(2) {
			start.Inherits = &task.Inheritance{
				KeyPrefix: m.name(), Iterations: []task.Iteration{{Prefix: m.name(), Number: r.Uint32()}}, Digests: []uint64{r.Uint64()},
				Replaced: []task.ReplacedChild{{Digest: r.Uint64(), KeyPrefix: m.name()}},
				Cancel:   task.Cancellation{Reason: task.ReasonCancelled, At: r.Int64(), Delivered: r.Uint32()},
			}
		}
		commands := []task.Command{
			&task.Enqueue{Tasks: []task.NewTask{start}},
			&task.WriteJournal{Writes: []task.JournalWrite{{}, {
				Detail: m.value(), Reopen: task.Reopen(r.IntN(3)), Confirm: m.numbers(j, 3), ConfirmsFailures: m.oneIn(2), ForgetPrefix: m.name(),
				Mailbox: m.name(), Candidates: m.numbers(j, 3), Keep: m.oneIn(2), Until: r.Int64(), Interrupt: m.oneIn(2),
			}}},
			&task.Signal{Name: m.name(), MessageID: m.name()},
			&task.Signal{Name: m.name(), Start: &start},
			&task.Rewind{Name: m.name(), Only: true, Child: task.EndedChild{ID: task.ID(r.Uint64()), State: task.Completed, Result: m.name()}},
			&task.Cancel{IDs: []task.ID{1}, Grace: 1 + r.Int64N(hour)},
			&task.Rewind{Name: m.name(), Only: m.oneIn(2), KeepDependencies: m.oneIn(2), Signals: task.SignalRule(r.IntN(3))},
		}
		commands = append(commands,
			&task.WriteJournal{Writes: []task.JournalWrite{{Run: true, Stopped: m.oneIn(2)}}},
			&task.WriteJournal{Writes: []task.JournalWrite{{Stopped: true}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: m.name(), Steps: []task.JournalEntry{{Name: m.name(), Run: true}}}}})
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		same(t, "decode", err, nil)
		enqueued, started := &decoded[0].(*task.Enqueue).Tasks[0], decoded[3].(*task.Signal).Start
		same(t, "inheritance", enqueued.Inherits, start.Inherits)
		same(t, "inheritance of the started task", started.Inherits, start.Inherits)
		enqueued.Inherits, started.Inherits = start.Inherits, start.Inherits
		same(t, "started task", started, &start)
		decoded[3].(*task.Signal).Start = &start
		for i, c := range commands {
			same(t, "command", decoded[i], c)
		}
	}
}

// TestStepRepairCommandsRoundTrip encodes random commands with the fields of LevelStepRepairs, and decodes them again.
func TestStepRepairCommandsRoundTrip(t *testing.T) {
	t.Parallel()
	m := &ruleModel{journalModel: &journalModel{random: rand.New(rand.NewPCG(9, 2))}}
	for range 500 {
		commands := []task.Command{
			&task.CompleteStep{ID: task.ID(m.random.Uint64()), Name: m.name(), Result: m.value()},
			&task.WriteJournal{Writes: []task.JournalWrite{{}, {PlainSleep: true, Attempt: m.random.Uint32N(3)}}},
			&task.WriteJournal{Writes: []task.JournalWrite{{SaveNumber: m.random.Uint64() | 1, Attempt: m.random.Uint32N(3)}, {}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: m.name(), Steps: []task.JournalEntry{{Name: m.name(), SaveNumber: m.random.Uint64() | 1}}}}},
			&task.Finish{Outcomes: []task.Outcome{
				{Kind: task.OutcomeComplete, Data: m.value()},
				{Kind: task.OutcomeSuspend, First: m.oneIn(2), MissedSteps: []string{m.name(), string(m.value())}},
			}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: m.name(), Steps: []task.JournalEntry{
				{Name: m.name(), PlainSleep: m.oneIn(2), Run: m.oneIn(2)}, {Name: m.name(), Supplied: true},
			}}}},
			&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationRetry, States: []task.State{task.Blocked}}},
		}
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		same(t, "decode", err, nil)
		for i, c := range commands {
			same(t, "command", decoded[i], c)
		}
	}
}

// TestValueTypesRoundTrip encodes random commands with the fields of LevelValueTypes, and decodes them again.
func TestValueTypesRoundTrip(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(14, 2))
	for range 500 {
		size := r.Uint32() | 1
		commands := []task.Command{
			&task.WriteJournal{Writes: []task.JournalWrite{{TypesLen: r.Uint32N(2)}, {TypesLen: size, DelayRequested: r.IntN(2) == 0}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Steps: []task.JournalEntry{{SaveNumber: r.Uint64N(2)}, {TypesLen: size}}}}},
		}
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		same(t, "decode", err, nil)
		for i, c := range commands {
			same(t, "command", decoded[i], c)
		}
	}
}
