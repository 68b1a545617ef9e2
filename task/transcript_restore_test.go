package task_test

import "github.com/rowlock/rowlock/task"

// restoreQuery returns a function that restores the current state at the current time.
func (s *stage) restoreQuery(a *arguments) func() {
	r := task.Restoration{Timeline: a.number("timeline"), Why: a.value("why")}
	return func() {
		r.Now, r.Index = s.clock, s.entries
		s.restore(s.t, r)
		s.cluster()
	}
}

// cluster prints the timeline and suspension.
func (s *stage) cluster() {
	t := s.machine().Timeline()
	s.printf("timeline %d of %d, from entry %d at %s", t.ID, t.Parent, t.Index, clock(t.Time))
	if why, suspended := s.machine().Suspended(); suspended {
		s.printf("suspended since %s: %s", clock(why.Since), why.Why)
	}
}

// importCommand parses an import, and fills in the proposer's lookups from the current state. With blind, the lookups are from the empty
// state.
//
//	import N QUEUE [KIND] state=… reason=… attempt=… failures=… died=… enqueued=… expires=… at=… origin=… key=… after=…
//		payload=… [replace] [blind]
func (s *stage) importCommand(a *arguments) task.Command {
	s.flush()
	t := task.ImportedTask{
		ID: task.ID(a.parseNumber(a.word())), State: task.Pending,
		EnqueuedAt: a.time("enqueued"), ExpiresAt: a.time("expires"), DiedAt: a.time("died"),
		Attempt: uint16(a.number("attempt")), Failures: uint16(a.number("failures")), Origin: a.value("origin"),
		NewTask: task.NewTask{
			Queue: a.word(), Kind: a.word(), Priority: 5, Payload: []byte(a.value("payload")), RunAt: a.time("at"),
			UniqueKey: a.value("key"), UniqueWindow: a.duration("window"),
		},
	}
	if name := a.value("state"); name != "" {
		for st := range task.DeadLetter + 1 {
			if st.String() == name {
				t.State = st
			}
		}
	}
	if name := a.value("reason"); name != "" {
		t.Reason, _ = task.ParseReason(name)
	}
	for _, id := range a.parseIDs(a.list("after")) {
		t.Edges = append(t.Edges, task.Edge{Parent: id})
		if f, ok := s.model.finished[id]; ok {
			t.Ended = append(t.Ended, task.ParentOutcome{ID: id, State: f.State, Result: f.Result})
		} else if s.model.live[id] == nil {
			t.Ended = append(t.Ended, task.ParentOutcome{ID: id})
		}
	}
	c := &task.ImportTasks{Replace: a.flag("replace"), Next: s.model.lastID + 1, Imports: s.model.imports}
	if a.flag("blind") {
		c.Next, c.Imports = 1, 0
	} else if live := s.model.live[t.ID]; live != nil {
		t.Found = live.State
	} else {
		t.Found = s.model.finished[t.ID].State
	}
	c.Tasks = []task.ImportedTask{t}
	return c
}
