package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// newScheduling returns a machine at the newest level, whose queue q has the given settings.
func newScheduling(t *testing.T, settings task.QueueSettings) *stepping {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	s.apply(setAll(settings))
	return s
}

func setAll(settings task.QueueSettings) task.Command {
	return &task.SetQueue{Queue: "q", Fields: task.FieldBreaker<<1 - 1, Settings: settings}
}

// leasedIDs leases every eligible task.
func (s *stepping) leasedIDs() (ids []task.ID) {
	s.t.Helper()
	for _, l := range s.apply(&task.Lease{Session: s.worker, Max: 1000}).Leased {
		ids = append(ids, l.ID)
	}
	return ids
}

func (s *stepping) giveBack(ids ...task.ID) {
	s.t.Helper()
	for _, id := range ids {
		s.end(id, task.OutcomeUnstarted, 0)
	}
	s.checkInvariants()
}

func TestUnstartedReleaseRestoresTheTask(t *testing.T) {
	for _, redelivered := range []bool{false, true} {
		s := newScheduling(t, task.QueueSettings{})
		id := s.add(task.NewTask{Queue: "q", TTL: hour, Timeout: hour})
		if redelivered {
			s.finish(s.next(), task.OutcomeRelease, "")
		}
		s.pass(second)
		before := s.get(id)
		undone := s.next()
		s.pass(second)
		s.giveBack(id)
		same(t, "task", s.get(id), before)

		again := s.next()
		same(t, "redelivered", again.Redelivered, redelivered)
		same(t, "attempt", again.Attempt, uint16(1))
		same(t, "token", again.Token, undone.Token+1)
	}
}

func TestUnstartedTasksKeepTheirOrder(t *testing.T) {
	for _, returned := range [][]task.ID{{1, 2, 3, 4}, {4, 3, 2, 1}, {1, 3, 4, 2}} {
		s := newScheduling(t, task.QueueSettings{})
		s.enqueue(4, task.NewTask{Queue: "q"})
		s.leasedIDs()
		s.enqueue(1, task.NewTask{Queue: "q"})
		s.giveBack(returned...)
		same(t, fmt.Sprint("order after returning ", returned), s.leasedIDs(), []task.ID{1, 2, 3, 4, 5})
	}
}

// Workers return any number of prefetched tasks, in any order. The tasks must start as if none had
// been returned.
func TestUnstartedTasksKeepTheirKeysTurns(t *testing.T) {
	backlog := func() *stepping {
		weights := []task.KeyWeight{{Key: "b", Weight: 3}}
		s := newScheduling(t, task.QueueSettings{FairWeights: weights})
		for _, key := range []string{"a", "b", "", "c"} {
			s.enqueue(30, task.NewTask{Queue: "q", FairKey: key})
		}
		s.enqueue(2, task.NewTask{Queue: "q", FairKey: "small"})
		return s
	}

	s := backlog()
	random := rand.New(rand.NewPCG(1, 2))
	for _, want := range backlog().leasedIDs()[:30] {
		leased := s.apply(&task.Lease{Session: s.worker, Max: 2 + random.Uint32N(12)}).Leased
		same(t, "started task", leased[0].ID, want)

		prefetched := leased[1:]
		for _, i := range random.Perm(len(prefetched)) {
			s.giveBack(prefetched[i].ID)
		}
	}
}

func TestUnstartedTaskUsesItsTurnAtLevel11(t *testing.T) {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: fairReturnLevel - 1})
	s.enqueue(2, task.NewTask{Queue: "q", FairKey: "a"})
	s.enqueue(2, task.NewTask{Queue: "q", FairKey: "b"})
	s.giveBack(s.next().ID)
	same(t, "next key", s.next().FairKey, "b")
}

func TestUnstartedTaskExpires(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{TTL: 10 * second})
	s.enqueue(3, task.NewTask{Queue: "q"})
	s.leasedIDs()
	s.giveBack(1)
	s.pass(10 * second)
	s.is(1, "dead_letter expired")
	s.giveBack(2)
	s.is(2, "dead_letter expired")
	s.end(3, task.OutcomeRelease, 0)
	s.pass(hour)
	same(t, "state after a plain release", s.state(3), task.Pending)
}

func TestUnstartedReleaseRefundsRates(t *testing.T) {
	rate := task.Rate{Tasks: 2, Per: hour}
	for name, settings := range map[string]task.QueueSettings{"queue": {Rate: rate}, "key": {KeyRate: rate}} {
		t.Run(name, func(t *testing.T) {
			s := newScheduling(t, settings)
			s.enqueue(6, task.NewTask{Queue: "q", FairKey: "k"})
			s.leasedIDs()
			s.giveBack(2)
			same(t, "leased after a refund", s.leasedIDs(), []task.ID{2})

			s.pass(hour - second)
			s.giveBack(1, 2)
			same(t, "leased after refunds beyond the burst", s.leasedIDs(), []task.ID{1, 2})

			s.end(1, task.OutcomeRelease, 0)
			same(t, "leased after a plain release", len(s.leasedIDs()), 0)
		})
	}
}

func TestUnstartedTaskDoesNotWaitForTheWorkerThatReturnedIt(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	free := s.begin(task.NewTask{StickyKey: "k"})
	reserved := s.begin(task.NewTask{StickyKey: "k"})
	s.giveBack(free.ID, reserved.ID)
	s.worker = s.session("q")
	same(t, "leased by another worker", s.leasedIDs(), []task.ID{free.ID})
}

func TestUnstartedTaskDoesNotHoldItsOrderedKey(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	s.enqueue(2, task.NewTask{Queue: "q", SingletonKey: "k", Ordered: true})
	s.giveBack(s.leasedIDs()...)
	same(t, "hold", s.view().Hold(2), task.Hold{Earlier: 1})
	same(t, "leased", s.leasedIDs(), []task.ID{1})
}

func TestLeaseThatCannotBeUndoneIsReleased(t *testing.T) {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: task.LevelUnstarted - 1})
	old := s.begin(task.NewTask{TTL: hour})
	s.do(&task.RaiseFeatureLevel{Level: task.LevelUnstarted})
	worked := s.begin(task.NewTask{TTL: hour})
	s.pass(second)
	s.write(worked, stepWrite("charge", "1"))

	s.giveBack(old.ID, worked.ID)
	s.pass(day)
	for range 2 {
		same(t, "redelivered", s.next().Redelivered, true)
	}
}

func TestRewindMovesTheExpiryOfAnUnstartedTask(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{TTL: hour})
	s.leap(lead)
	leased := s.begin(task.NewTask{})
	waiting := s.add(task.NewTask{Queue: "q"})
	s.rewind()
	s.reload()
	s.giveBack(leased.ID)
	same(t, "expiry", s.get(leased.ID).ExpiresAt, s.get(waiting).ExpiresAt)
}
