package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

const importedParent, importedChild task.ID = 7, 8

// importParent imports a task with a pending child that the proposer did not find or, if deadline is 0, found live.
func (s *stepping) importParent(deadline task.Time) task.Code {
	s.t.Helper()
	child := task.JournalEntry{Kind: task.EntryChild, State: task.EntryPending, Name: "c", Child: importedChild, Deadline: deadline}
	return s.importTask(importedParent, task.NewTask{Queue: "q", Steps: []task.JournalEntry{child}}, task.Pending)
}

func (s *stepping) importChild(state task.State) {
	s.t.Helper()
	same(s.t, "import", s.importTask(importedChild, task.NewTask{Queue: "children", SpawnedBy: importedParent}, state), task.OK)
}

func (s *stepping) importTask(id task.ID, t task.NewTask, state task.State) task.Code {
	s.t.Helper()
	c := &task.ImportTasks{Tasks: []task.ImportedTask{{ID: id, NewTask: t, State: state, EnqueuedAt: task.Time(id)}}}
	if state == task.DeadLetter {
		c.Tasks[0].Reason = task.ReasonExpired
	}
	c.Next, c.Imports = s.view().ImportMark()
	r := s.apply(c)
	if r.Code != task.OK {
		return r.Code
	}
	return r.Items[0].Code
}

// expectingParent returns a machine with an imported parent that waits for its missing child.
func expectingParent(t *testing.T) *stepping {
	s := newStepping(t)
	same(t, "import", s.importParent(s.view().Now()+task.ChildImportWait), task.OK)
	s.suspend(s.next(), false)
	s.pass(task.ChildImportWait - second)
	s.is(importedParent, "blocked waiting_for_children")
	return s
}

func TestImportedParentGivesUpOnAMissingChild(t *testing.T) {
	s := expectingParent(t)
	s.pass(second)
	s.journal(importedParent, "c failed the task was not imported with its parent, and its outcome is unknown")
	s.next()
}

func TestImportedChildEndsTheDeadline(t *testing.T) {
	s := expectingParent(t)
	s.importChild(task.Pending)
	s.pass(day)
	s.is(importedParent, "blocked waiting_for_children")
}

func TestImportedDeadChildResumesItsParent(t *testing.T) {
	s := expectingParent(t)
	s.importChild(task.DeadLetter)
	s.journal(importedParent, "c failed the task is a dead letter: expired")
	s.next()
}

func TestChildThatIsCancelledBeforeItsImport(t *testing.T) {
	s := newStepping(t)
	s.importParent(s.view().Now() + task.ChildImportWait)
	s.write(s.next(), task.JournalWrite{Cancel: []uint32{1}})
	s.importChild(task.Pending)
	s.pass(0)
	same(t, "cancelled children", s.queue("children").Cancelled, 1)
}

func TestChildFinishesWhileItsParentIsBeingImported(t *testing.T) {
	s := newStepping(t)
	s.importChild(task.Pending)
	s.apply(&task.Cancel{IDs: []task.ID{importedChild}})
	same(t, "import", s.importParent(0), task.ResolveAgain)
}
