package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func newAtLevel(t *testing.T, level uint32) *direct {
	t.Helper()
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: level})
	return d
}

// batchWithDeadLetter ends a batch whose only task, in the queue "q", is a dead letter. Its callback goes to the queue "ledger".
func (d *direct) batchWithDeadLetter(kind task.CallbackKind) (batch, dead task.ID) {
	create := &task.CreateBatch{}
	create.Callbacks[kind] = &task.NewTask{Queue: "ledger"}
	batch = d.created(create)
	d.add(task.NewTask{Queue: "q", Batch: batch})
	d.do(&task.CloseBatch{ID: batch})
	return batch, d.runNext("q", task.OutcomeFailPermanent)
}

// outcomeAfter lets time pass across a restart, and returns a batch's outcome, or "gone".
func (d *direct) outcomeAfter(wait task.Duration, id task.ID) string {
	d.t.Helper()
	d.checkInvariants()
	d.reload()
	d.clock += wait
	d.settle()
	if b, ok := d.view().Batch(id); ok {
		return b.Outcome.String()
	}
	return "gone"
}

func TestBatchStaysWhileARetryCouldSucceed(t *testing.T) {
	d := newAtLevel(t, task.LevelBatchOutcome-1)
	dropped, _ := d.batchWithDeadLetter(task.CallbackSuccess)
	same(t, "at the previous level", d.outcomeAfter(day, dropped), "gone")

	batch, dead := d.batchWithDeadLetter(task.CallbackSuccess)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelBatchOutcome})
	d.clock += 3 * day
	d.settle() // the alarm from before the raise fires
	same(t, "after the weekend", d.outcomeAfter(0, batch), "failed")
	d.do(&task.Retry{IDs: []task.ID{dead}})
	d.runNext("q", task.OutcomeComplete)
	same(t, "after the retry", d.outcomeAfter(0, batch), "succeeded")
	callback := d.runNext("ledger", task.OutcomeFailPermanent)
	same(t, "with a dead callback", d.outcomeAfter(3*day, batch), "failed")
	d.do(&task.Delete{IDs: []task.ID{callback}})
	same(t, "without it", d.outcomeAfter(0, batch), "succeeded")
	same(t, "a day later", d.outcomeAfter(day, batch), "gone")
}

func TestGivingUpAFailedBatch(t *testing.T) {
	for outcome, giveUp := range map[string]func(batch, dead task.ID) task.Command{
		"cancelled":  func(batch, _ task.ID) task.Command { return &task.CancelBatch{ID: batch} },
		"incomplete": func(_, dead task.ID) task.Command { return &task.Delete{IDs: []task.ID{dead}} },
	} {
		t.Run(outcome, func(t *testing.T) {
			d := newAtLevel(t, task.LevelBatchOutcome)
			batch, dead := d.batchWithDeadLetter(task.CallbackSuccess)
			same(t, "before", d.outcomeAfter(3*day, batch), "failed")
			d.do(giveUp(batch, dead))
			same(t, "after", d.outcomeAfter(day-second, batch), outcome)
			b, _ := d.view().Batch(batch)
			same(t, "on_success never fires", b.Callbacks[task.CallbackSuccess].Never, true)
			same(t, "a day later", d.outcomeAfter(second, batch), "gone")
		})
	}
}

func TestBatchWithOnlyOnCompleteNeitherFailsNorStays(t *testing.T) {
	d := newAtLevel(t, task.LevelBatchOutcome)
	batch, _ := d.batchWithDeadLetter(task.CallbackComplete)
	d.runNext("ledger", task.OutcomeComplete)
	d.do(&task.CancelBatch{ID: batch})
	same(t, "outcome", d.outcomeAfter(0, batch), "incomplete")
	same(t, "a day later", d.outcomeAfter(day, batch), "gone")
}

func TestRefusedCallbackFailsItsBatch(t *testing.T) {
	for mode, want := range map[task.UniqueMode]string{task.UniqueReject: "failed", task.UniqueReturn: "succeeded", task.UniqueDebounce: "succeeded"} {
		d := newAtLevel(t, task.LevelBatchOutcome)
		callback := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: mode}
		d.add(callback)
		batch := d.created(&task.CreateBatch{Callbacks: [3]*task.NewTask{&callback}})
		d.do(&task.CloseBatch{ID: batch})
		same(t, "at first", d.outcomeAfter(0, batch), "succeeded")
		same(t, "after the last attempt", d.outcomeAfter(task.CallbackTTL, batch), want)
	}
}

func TestRetriedFanOutCountsFinishedHolders(t *testing.T) {
	for level, want := range map[uint32]task.Counts{
		task.LevelBatchOutcome - 1: {Completed: 2},
		task.LevelBatchOutcome:     {Completed: 3, Cancelled: 1},
	} {
		d := newAtLevel(t, level)
		var handler task.LeaseRef
		add := func(batch task.ID, key string) task.ID {
			return d.offer(task.NewTask{
				Queue: "q", Batch: batch, AddedBy: handler, UniqueKey: key, UniqueMode: task.UniqueReturn, UniqueWindow: day,
			}).ID
		}
		add(0, "yesterday's")
		d.runNext("q", task.OutcomeComplete)
		handler.ID = d.running(task.NewTask{Queue: "nightly"})

		abandoned := d.created(&task.CreateBatch{})
		add(abandoned, "completed")
		d.runNext("q", task.OutcomeComplete)
		d.do(&task.Cancel{IDs: []task.ID{add(abandoned, "cancelled")}})
		add(abandoned, "live")

		// The second attempt names each key twice, and its tasks finish in between.
		batch := d.created(&task.CreateBatch{})
		for pass := range 2 {
			d.reload()
			for _, key := range []string{"yesterday's", "completed", "cancelled", "live", "new"} {
				add(batch, key)
			}
			if pass == 0 {
				d.runNext("q", task.OutcomeComplete)
				d.runNext("q", task.OutcomeComplete)
			}
		}
		b, _ := d.view().Batch(batch)
		same(t, "counts", b.Counts, want)
		d.checkInvariants()
	}
}

func TestBatchCountsOnlyTheHoldersOfItsOwnHandler(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		load := func(handler task.Leased, key string) task.ID {
			create := &task.CreateBatch{CreatedBy: handler.ID}
			if changed && key == "mine" {
				create = &task.CreateBatch{ClaimedBy: handler.ID}
			}
			batch := s.created(create)
			s.offer(task.NewTask{
				Queue: "files", Batch: batch, AddedBy: task.LeaseRef{ID: handler.ID}, UniqueKey: key, UniqueMode: task.UniqueReturn, UniqueWindow: day,
			})
			return batch
		}
		completed := func(batch task.ID) uint64 {
			b, _ := s.view().Batch(batch)
			return b.Counts.Completed
		}
		mine, other := s.begin(task.NewTask{}), s.begin(task.NewTask{})
		load(mine, "mine")
		load(other, "theirs")
		s.reload()
		s.runNext("files", task.OutcomeComplete)
		s.runNext("files", task.OutcomeComplete)
		s.reload()

		same(t, "its own holder", completed(load(mine, "mine")), uint64(1))
		same(t, "another handler's holder", completed(load(mine, "theirs")), uint64(b2i(!changed)))
	})
}

func TestBatchThatHasLostItsSuccessHasFailed(t *testing.T) {
	d := newAtLevel(t, rerunLevel-1)
	batch, dead := d.batchWithDeadLetter(task.CallbackSuccess)
	d.do(&task.Cancel{IDs: []task.ID{dead}})
	same(t, "at level 14", d.outcomeAfter(0, batch), "incomplete")

	d.do(&task.RaiseFeatureLevel{Level: rerunLevel})
	same(t, "outcome", d.outcomeAfter(0, batch), "failed")
	b, _ := d.view().Batch(batch)
	same(t, "failure", b.Failure, task.BatchFailure{Batch: batch, At: b.EndedAt, Callback: task.CallbackSuccess, Dropped: 1})
	d.do(&task.CancelBatch{ID: batch})
	same(t, "after it was given up", d.outcomeAfter(0, batch), "cancelled")

	create := &task.CreateBatch{IdleTimeout: second}
	create.Callbacks[task.CallbackSuccess] = &task.NewTask{Queue: "ledger"}
	abandoned := d.created(create)
	d.do(&task.Cancel{IDs: []task.ID{d.add(task.NewTask{Queue: "q", Batch: abandoned})}})
	same(t, "an expired batch", d.outcomeAfter(second, abandoned), "incomplete")
}
