package task_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// reporter is what rapid.T and testing.T have in common.
type reporter interface {
	Helper()
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// same fails the test unless got and want print the same, so an empty list equals nil.
func same(t reporter, what string, got, want any) {
	if reflect.DeepEqual(got, want) { // printing costs many times more
		return
	}
	t.Helper()
	if g, w := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); g != w {
		t.Fatalf("%s:\n got %s\nwant %s", what, g, w)
	}
}

// compare compares every view of the machine with the model.
func compare(t reporter, r *replica, m *model) {
	t.Helper()
	same(t, "state time", r.machine.View().Now(), m.now)
	same(t, "feature level", r.machine.View().FeatureLevel(), m.level)
	next, imports := r.machine.View().ImportMark()
	same(t, "mark of imports", []uint64{uint64(next), imports}, []uint64{uint64(m.lastID) + 1, m.imports})
	same(t, "archived", r.machine.View().Archived(), m.archived)
	compareRestore(t, r, m)
	same(t, "number of live tasks", r.machine.View().LiveTasks(), uint64(len(m.live)))
	compareQueues(t, r, m) // first, because it adopts the machine's history watermarks
	compareTasks(t, r, m)
	compareHolds(t, r, m)
	compareBreakers(t, r, m)
	compareStreaks(t, r, m)
	compareSessions(t, r, m)
	compareOperations(t, r, m)
	compareGraphs(t, r, m)
	compareBatches(t, r, m)
	compareTimer(t, r, m)
	compareSchedules(t, r, m)
	compareEvents(t, r, m)
	compareDocuments(t, r, m)
	compareAudit(t, r, m)
}

func compareTasks(t reporter, r *replica, m *model) {
	t.Helper()
	for _, id := range m.everyID() {
		want, live := m.live[id]
		switch finished, ok := m.finished[id]; {
		case live:
			compareTask(t, r, want.Task)
		case ok && finished.HistorySequence >= m.queues[finished.QueueNumber-1].History.First:
			compareTask(t, r, finished)
		default:
			if got, ok := r.machine.View().Task(id); ok && !got.State.Finished() {
				t.Fatalf("task %d is live but shouldn't be: %+v", id, got)
			}
		}
		session, token, leased := r.machine.View().LeaseOf(id)
		if isRunning := live && want.State == task.Running; leased != isRunning {
			t.Fatalf("task %d: leased is %v, want %v", id, leased, isRunning)
		} else if leased {
			same(t, fmt.Sprintf("lease of task %d", id), []uint64{session, token}, []uint64{want.Session, want.Token})
		}
		comparePosition(t, r, m, id)
		same(t, fmt.Sprintf("refusal of the key of task %d", id), r.machine.View().KeyRefusal(id).Code, m.keyRefusal(id))
	}
	compareList(t, r, m)
	compareSearches(t, r, m)
}

func compareTask(t reporter, r *replica, want task.Task) {
	t.Helper()
	got, ok, err := r.task(want)
	if err != nil {
		t.Fatalf("task %d: %v", want.ID, err)
	}
	if !ok {
		t.Fatalf("task %d is lost, want %+v", want.ID, want)
	}
	r.readJournal(t, &got)
	same(t, fmt.Sprintf("task %d", want.ID), got, want)
}

// comparePosition checks how many pending tasks are leased before one.
func comparePosition(t reporter, r *replica, m *model, id task.ID) {
	t.Helper()
	const most = 3
	got, ok := r.machine.View().Position(id, most)
	of, live := m.live[id]
	if pending := live && of.State == task.Pending; ok != pending {
		t.Fatalf("task %d: has a position: %v, want %v", id, ok, pending)
	} else if !ok {
		return
	}
	keys := map[string]bool{}
	ahead := m.liveWhere(func(o *modelTask) bool {
		if o.State != task.Pending || o.Queue != of.Queue {
			return false
		}
		keys[o.keys.fairKey] = true
		return o.keys.fairKey == of.keys.fairKey && m.before(o, of)
	})
	want := task.Place{Ahead: min(most, len(ahead)), Keys: len(keys)}
	// With priority aging, skip the comparison of Ahead: Position counts in lane order, and a later task in a lane may be older.
	if m.queueOf(of).Settings.PriorityAging > 0 {
		got.Ahead = want.Ahead
	}
	same(t, fmt.Sprintf("position of task %d", id), got, want)
}

// compareList pages through all live tasks and through some filters.
func compareList(t reporter, r *replica, m *model) {
	t.Helper()
	filters := []task.ListFilter{{Limit: 3, Scan: 5}, {Limit: 100, Scan: 2, States: []task.State{task.Pending, task.Running}}}
	for _, q := range m.allQueues() {
		filters = append(filters, task.ListFilter{Queue: q.Name, Limit: 2, Scan: 1000})
	}
	for id := range m.batches {
		filters = append(filters, task.ListFilter{Batch: id, Limit: 2, Scan: 100})
	}
	filters = append(filters,
		task.ListFilter{Kind: "b", Limit: 1, Scan: 100},
		task.ListFilter{Label: task.Label{Key: "env", Value: "x"}, Limit: 3, Scan: 100},
		task.ListFilter{Worker: "w1", Limit: 10, Scan: 100, States: []task.State{task.Running}},
		task.ListFilter{QuietFor: m.now - second, Limit: 10, Scan: 100},
		task.ListFilter{Below: m.lastID / 2, Limit: 2, Scan: 100, OmitPayload: true},
		task.ListFilter{Below: m.lastID + 1, Limit: 2, Scan: 3, Backwards: true})
	for _, f := range filters {
		var want, got []task.ID
		for _, l := range m.liveWhere(func(l *modelTask) bool { return selects(f, l.Task) }) {
			want = append(want, l.ID)
		}
		if f.Backwards {
			slices.Reverse(want)
		}
		for page := f; ; {
			tasks, cursor := r.machine.View().List(page)
			if len(tasks) > page.Limit {
				t.Fatalf("list %+v returned %d tasks", page, len(tasks))
			}
			for _, l := range tasks {
				got = append(got, l.ID)
			}
			if cursor == 0 {
				break
			}
			if cursor <= page.After || f.Backwards && cursor >= page.Below {
				t.Fatalf("list %+v: the cursor stays at %d", page, cursor)
			}
			if f.Backwards {
				page.Below = cursor
			} else {
				page.After = cursor
			}
		}
		same(t, fmt.Sprintf("list %+v", f), got, want)
	}
}

// selects is the reference implementation of a list filter.
func selects(f task.ListFilter, t task.Task) bool {
	return (f.Queue == "" || t.Queue == f.Queue) &&
		(f.Kind == "" || t.Kind == f.Kind) &&
		(len(f.States) == 0 || slices.Contains(f.States, t.State)) &&
		(f.Batch == 0 || t.Batch == f.Batch) &&
		(f.Label.Key == "" || slices.Contains(t.Labels, f.Label)) &&
		(f.Worker == "" || t.Worker == f.Worker) &&
		(f.Below == 0 || t.ID < f.Below) &&
		(f.QuietFor == 0 || (t.State == task.Running && max(t.StartedAt, t.Progress.At) < f.QuietFor))
}

func compareQueues(t reporter, r *replica, m *model) {
	t.Helper()
	for _, q := range m.allQueues() {
		got, ok := r.machine.View().Queue(q.Name)
		if !ok {
			t.Fatalf("queue %s is lost", q.Name)
		}
		m.followRetention(t, q, got.History.First)
		want := m.queueView(q)
		want.History.Bytes = got.History.Bytes
		same(t, "queue "+q.Name, got, want)
		byNumber, _ := r.machine.View().QueueByNumber(q.Number)
		same(t, fmt.Sprintf("queue number %d", q.Number), byNumber, want)
	}
	if q, ok := r.machine.View().QueueByNumber(uint32(len(m.queues) + 1)); ok {
		t.Fatalf("unexpected queue: %+v", q)
	}
	var names []string
	for page := ""; ; {
		qs := r.machine.View().Queues(page, 2)
		for _, q := range qs {
			names = append(names, q.Name)
		}
		if len(qs) < 2 {
			break
		}
		page = names[len(names)-1]
	}
	same(t, "names of the queues", names, slices.Sorted(func(yield func(string) bool) {
		for _, q := range m.allQueues() {
			if !yield(q.Name) {
				return
			}
		}
	}))
}

// queueView computes a queue's view by counting its tasks.
func (m *model) queueView(q *modelQueue) task.Queue {
	v := q.Queue
	v.Holds = len(q.holds)
	v.OpenBreakers = len(q.openBreakers())
	firsts := map[string]*modelTask{} // by lane
	for _, t := range m.live {
		if t.Queue != q.Name {
			continue
		}
		v.Live[t.State]++
		if t.State != task.DeadLetter {
			v.Bytes += uint64(t.PayloadLen)
		}
		if t.State != task.Pending {
			continue
		}
		if m.isHeld(t) {
			v.Held++
			continue
		}
		line := t.lane()
		if f := firsts[line]; f == nil || t.ready < f.ready {
			firsts[line] = t
		}
	}
	for _, t := range firsts {
		if v.OldestAt == 0 || t.EnqueuedAt < v.OldestAt {
			v.OldestAt = t.EnqueuedAt
		}
	}
	return v
}

// lane returns a key that is equal for tasks in the same dispatch lane.
func (t *modelTask) lane() string {
	risk := ""
	switch {
	case t.isolatedAt(rerunLevel):
		risk = "near its limit"
	case t.isolatedAt(isolationLevel):
		risk = "two deaths or lost leases"
	case t.WorkerDeaths > 0:
		risk = "one death"
	case t.LostLeases > 0:
		risk = "one lost lease"
	}
	return fmt.Sprint(t.Queue, t.Kind, t.Priority, []string{risk}, t.keys.fairKey, t.keys.singleton, t.keys.require, t.reserved, t.begun, t.holds)
}

func compareSessions(t reporter, r *replica, m *model) {
	t.Helper()
	var want []task.Session
	for _, s := range m.sessions {
		view := s.Session
		var refs, stopping, overdue []task.LeaseRef
		for _, l := range m.leases(s.ID) {
			view.Running++
			view.Digest ^= task.LeaseDigest(l.Token)
			refs = append(refs, task.LeaseRef{ID: l.ID, Token: l.Token})
			if l.IsOverdue() {
				overdue = append(overdue, task.LeaseRef{ID: l.ID, Token: l.Token})
			}
			if m.stopping(l) {
				stopping = append(stopping, task.LeaseRef{ID: l.ID, Token: l.Token})
			}
		}
		want = append(want, view)
		got, _ := r.machine.View().Session(s.ID)
		same(t, fmt.Sprintf("session %d", s.ID), got, view)
		same(t, fmt.Sprintf("leases of session %d", s.ID), r.machine.View().SessionLeases(s.ID), refs)
		same(t, fmt.Sprintf("leases of session %d that are to stop", s.ID), r.machine.View().Stopping(s.ID), stopping)
		same(t, fmt.Sprintf("overdue leases of session %d", s.ID), r.machine.View().OverdueLeases(s.ID), overdue)
		same(t, fmt.Sprintf("unrecorded leases of session %d", s.ID), r.machine.View().UnrecordedLeases(s.ID), m.unrecordedLeases(s))
		n, digest, ok := r.machine.View().SessionHeld(s.ID)
		same(t, fmt.Sprintf("held by session %d", s.ID), []any{n, digest, ok}, []any{int(view.Running), view.Digest, true})
		backlog := m.liveWhere(func(t *modelTask) bool {
			return t.State == task.Pending && m.entry(s, t.Queue) >= 0 && (len(s.Kinds) == 0 || slices.Contains(s.Kinds, t.Kind)) &&
				satisfies(s, t.keys.require) && (t.reserved == 0 || t.reserved == s.ID || !m.waitsForSession(t.reserved))
		})
		same(t, fmt.Sprintf("a backlog for session %d", s.ID), r.machine.View().HasBacklog(s.ID), len(backlog) > 0)
		same(t, fmt.Sprintf("pending for session %d", s.ID), r.machine.View().PendingFor(s.ID), m.pendingFor(s))
	}
	same(t, "sessions", r.machine.View().Sessions(), want)
	same(t, "lost sessions", slices.Collect(r.machine.View().LostSessions()), m.lost[:min(len(m.lost), r.machine.MaxLostSessions())])
	unknown := m.lastSession + 1
	_, there := r.machine.View().Session(unknown)
	_, _, held := r.machine.View().SessionHeld(unknown)
	same(t, "an unknown session", []any{there, held, r.machine.View().PendingFor(unknown), len(r.machine.View().SessionLeases(unknown))}, []any{false, false, uint64(0), 0})
}

// pendingFor counts the tasks in the lanes that are eligible for a session.
func (m *model) pendingFor(s *modelSession) uint64 {
	n, isolated := uint64(0), uint64(0)
	if m.suspended() {
		return 0
	}
	for _, q := range m.allQueues() {
		i := m.entry(s, q.Name)
		if i < 0 {
			continue
		}
		open := map[string]bool{}
		for _, t := range m.eligible(s, q.Name) {
			open[t.lane()] = true
		}
		ready := 0
		for _, t := range m.liveWhere(func(t *modelTask) bool { return t.State == task.Pending && open[t.lane()] }) {
			if m.apart(t, t) {
				isolated = 1 // a session receives at most one
			} else {
				ready++
			}
		}
		if most := int(s.Queues[i].MaxRunning); most > 0 {
			ready = min(ready, most-m.running(s, q.Name))
		}
		if ready > 0 {
			n += uint64(min(ready, m.freeSlots(q)))
		}
	}
	return n + isolated
}

// compareTimer checks that NextTimer is no later than the model's next deadline. Housekeeping may make it earlier, but it must not be in
// the past right after a Tick.
func compareTimer(t reporter, r *replica, m *model) {
	t.Helper()
	got, ok := r.machine.View().NextTimer()
	if m.suspended() {
		same(t, "a timer while the cluster is suspended", ok, false)
		return
	}
	want := m.nextTimer()
	if want != 0 && (!ok || got > max(want, m.now)) {
		t.Fatalf("the next timer is at %d (%v), want %d at the latest", got, ok, want)
	}
}

// nextTimer returns when a Tick will next change the state, or 0.
func (m *model) nextTimer() task.Time {
	next := task.Time(0)
	at := func(when task.Time) {
		if when != 0 && (next == 0 || when < next) {
			next = when
		}
	}
	for _, t := range m.live {
		at(timer(t))
	}
	_, hold := m.nextToEnd()
	at(hold.Until)
	_, breakerDue := m.nextBreaker()
	at(breakerDue)
	for _, o := range m.openings() {
		at(o.at)
	}
	at(m.nextExpiry)
	if len(m.cascades) > 0 || len(m.purges) > 0 || m.hasUnusedRoom() {
		at(m.now)
	}
	for _, s := range m.schedules {
		if m.startable(s) {
			at(m.now)
		}
	}
	for b := range maps.Values(m.batches) {
		if b.cancelling {
			at(m.now)
		}
		if !m.isKept(b) {
			at(b.removalTime())
		}
		at(m.expiry(b))
		for _, c := range b.Callbacks {
			at(c.NextAt)
		}
	}
	for p := range maps.Values(m.producers) {
		at(p.seen + producerIdle)
	}
	for _, w := range m.workflows {
		if w.cancelling {
			at(m.now)
		}
		if w.endedAt != 0 {
			at(w.endedAt + workflowKept)
		}
	}
	for _, r := range m.requests {
		at(r.at + requestKept)
	}
	for _, o := range m.operations {
		if o.State.Ended() {
			at(o.EndedAt + operationKept)
		}
	}
	return next
}

// expression is a search condition. It is evaluated per Sort and, where that is inconclusive, per task.
type expression struct {
	chance func(s *task.Sort) task.Chance
	match  func(t *task.Task) bool
}

var expressions = []expression{
	{nil, func(t *task.Task) bool { return t.Priority > 3 }},
	{
		func(s *task.Sort) task.Chance {
			return chance(s.State == task.Pending || s.State == task.DeadLetter)
		},
		func(t *task.Task) bool { return t.State == task.Pending || t.State == task.DeadLetter },
	},
	{
		func(s *task.Sort) task.Chance {
			if s.State == task.Blocked || s.Kind == "b" {
				return task.SomeChance
			}
			return chance(s.Queue == "a")
		},
		func(t *task.Task) bool {
			if t.State == task.Blocked || t.Kind == "b" {
				return len(t.Errors) == 0 && t.UniqueKey == ""
			}
			return t.Queue == "a"
		},
	},
	{
		func(s *task.Sort) task.Chance {
			if s.Failed {
				return task.SomeChance
			}
			return chance(s.Priority > 3)
		},
		func(t *task.Task) bool { return len(t.Errors) == 0 && t.Failures == 0 && t.Priority > 3 },
	},
}

func chance(all bool) task.Chance {
	if all {
		return task.FullChance
	}
	return task.NoChance
}

// compareSearches checks that an incremental search through the summary index finds as many matches as a loop over all tasks.
func compareSearches(t reporter, r *replica, m *model) {
	t.Helper()
	for i, x := range expressions {
		for _, f := range []task.ListFilter{
			{Scan: 1 << 20}, {Scan: 3}, {Scan: 2, Backwards: true, Below: 1 << 62}, {Scan: 100, Queue: "a"}, {Scan: 100, Kind: "b"},
			{Scan: 100, States: []task.State{task.Pending, task.Scheduled}}, {Scan: 5, Below: m.lastID / 2},
		} {
			asked := m.liveWhere(func(l *modelTask) bool { return selects(f, l.Task) })
			want := slices.DeleteFunc(slices.Clone(asked), func(l *modelTask) bool { return !x.match(&l.Task) })
			name := fmt.Sprintf("expression %d, %+v", i, f)
			if p := x.poll(r.machine, &f); p != nil && f.Below == 0 {
				if all, match, known := p.Total(); known {
					same(t, name+": total", [2]uint64{all, match}, [2]uint64{uint64(len(asked)), uint64(len(want))})
				}
				same(t, name+": all", r.machine.View().Total(&f), uint64(len(asked)))
			}
			same(t, name, found(t, r.machine, f, x), [2]uint64{uint64(len(asked)), uint64(len(want))})
		}
	}
}

func (x *expression) poll(machine *task.Machine, f *task.ListFilter) *task.Poll {
	if x.chance == nil {
		return nil
	}
	p := machine.View().Poll(f)
	if p != nil {
		p.Ask(x.chance)
	}
	return p
}

// found returns how many tasks a search visits and how many match.
func found(t reporter, machine *task.Machine, f task.ListFilter, x expression) (n [2]uint64) {
	t.Helper()
	s := task.Search{ListFilter: f, Poll: x.poll(machine, &f), Tally: true}
	var portion task.Portion
	for {
		portion.Reset()
		next := machine.View().Search(&s, func(seen *task.Sight) bool {
			whole, _ := machine.View().Task(seen.ID)
			portion.Add(seen, true)
			copied := portion.At(portion.Len() - 1)
			copied.Fill()
			copied.FillPayload()
			same(t, "a copied task", copied.Task, whole)
			same(t, "its copy", portion.Task(portion.Len()-1), whole)
			seen.Fill()
			seen.FillPayload()
			same(t, "a task that is searched", seen.Task, whole)
			same(t, "its copy", seen.Copy(true), whole)
			if x.match(&seen.Task) {
				n[1]++
			}
			return true
		})
		if next == 0 {
			return [2]uint64{s.Visited, s.Sure + n[1]}
		}
		if f.Backwards {
			s.Below = next
		} else {
			s.After = next
		}
	}
}
