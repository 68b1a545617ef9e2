package diagnosis

import (
	"fmt"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/task"
)

// This file reports the batches whose outcome is failed: in the batch itself, as the warning of a
// queue, and in the health of the schedule that created them.

// BatchReason says why a batch's outcome is failed or incomplete. It returns "" for other outcomes.
func BatchReason(batch *task.Batch) string {
	switch {
	case batch.Outcome == task.BatchFailed:
		return failureText(&batch.Failure)
	case batch.Outcome != task.BatchIncomplete:
		return ""
	case batch.Expired:
		return "it expired without being closed, so tasks may be missing"
	}

	text := fmt.Sprintf("%d of %s completed", batch.Counts.Completed, CountOf(batch.Counts.Total(), "task"))
	if n := batch.Counts.Cancelled; n > 0 {
		text += fmt.Sprintf(", %d cancelled", n)
	}
	if n := batch.Counts.Deleted; n > 0 {
		text += fmt.Sprintf(", %d deleted", n)
	}
	return text
}

// batchProblem names a batch that has failed or is incomplete, with the reason. It returns "" for
// any other batch, and for one that is no longer kept.
func (e *Examiner) batchProblem(id task.ID) string {
	batch, _ := e.View.Batch(id)
	switch batch.Outcome {
	case task.BatchFailed:
		return fmt.Sprintf("batch %s has failed: %s", id, BatchReason(&batch))
	case task.BatchIncomplete:
		return fmt.Sprintf("batch %s is incomplete: %s", id, BatchReason(&batch))
	default:
		return ""
	}
}

// currentState returns the state of a recorded run. A run is recorded when its tasks end, but a
// batch's callback can fail later, and the batch can then be cancelled.
func (e *Examiner) currentState(run *task.Run) task.State {
	if run.Group != task.BatchGroup {
		return run.State
	}
	batch, _ := e.View.Batch(run.ID)
	givenUp := batch.Outcome == task.BatchCancelled || batch.Outcome == task.BatchIncomplete
	switch {
	case batch.Outcome == task.BatchFailed:
		return task.DeadLetter
	case givenUp && run.State == task.Completed:
		return task.Cancelled
	}
	return run.State
}

// failureText says why a batch has failed.
func failureText(failure *task.BatchFailure) string {
	switch {
	case failure.DeadLetters > 0:
		return fmt.Sprintf("%s is held up by %s", failure.Callback, CountOf(failure.DeadLetters, "dead letter"))
	case failure.Dropped > 0:
		return fmt.Sprintf("%s will never run, because of %s", failure.Callback, CountOf(failure.Dropped, "cancelled or deleted task"))
	case failure.Task != 0:
		return fmt.Sprintf("%s is a dead letter", failure.Callback)
	}
	return fmt.Sprintf("%s was refused", failure.Callback)
}

// batchFailures summarizes the failed batches of one queue or schedule.
type batchFailures struct {
	count  uint64
	since  task.Time         // when the first of them failed
	latest task.BatchFailure // the one that failed last
}

// with returns the summary with one more failure.
func (f batchFailures) with(failure *task.BatchFailure) batchFailures {
	if f.count == 0 || failure.At < f.since {
		f.since = failure.At
	}
	if failure.At >= f.latest.At {
		f.latest = *failure
	}
	f.count++
	return f
}

// text describes the latest failure, and counts the others.
func (f batchFailures) text() string {
	cause := failureText(&f.latest)
	if f.count > 1 {
		return fmt.Sprintf("%d batches have failed, last %s: %s", f.count, f.latest.Batch, cause)
	}
	return fmt.Sprintf("batch %s has failed: %s", f.latest.Batch, cause)
}

// failedBatches indexes the failed batches of one view.
type failedBatches struct {
	byQueue    map[string]batchFailures
	bySchedule map[task.ID]batchFailures
	// ofSchedules has the IDs of the batches in bySchedule.
	ofSchedules map[task.ID]bool
}

// failedBatches returns the index, which it builds on first use.
func (e *Examiner) failedBatches() *failedBatches {
	if e.failed != nil {
		return e.failed
	}
	all := &failedBatches{
		byQueue:     map[string]batchFailures{},
		bySchedule:  map[task.ID]batchFailures{},
		ofSchedules: map[task.ID]bool{},
	}
	for queue, failure := range e.View.FailedBatches() {
		all.byQueue[queue] = all.byQueue[queue].with(&failure)
		if failure.Schedule != 0 {
			all.bySchedule[failure.Schedule] = all.bySchedule[failure.Schedule].with(&failure)
			all.ofSchedules[failure.Batch] = true
		}
	}
	e.failed = all
	return all
}

// batchSymptom describes the failed batches of a queue, and returns their number.
func (e *Examiner) batchSymptom(queue *task.Queue) (Symptom, uint64) {
	failures := e.failedBatches().byQueue[queue.Name]
	if failures.count == 0 {
		return Symptom{}, 0
	}
	id := failures.latest.Task
	example := ""
	switch {
	case id != 0 && e.mayQuoteErrors(queue.Name):
		example = fmt.Sprintf(" (task %s: %s)", id, e.FailureCause(id))
	case id != 0:
		example = fmt.Sprintf(" (task %s)", id)
	}
	warning := capitalized(failures.text()) + example + "." + e.suggestJoinedRetry(&failures.latest)
	if failures.latest.Dropped > 0 {
		warning += " Enqueue the callback yourself if it is still needed, and then run: rowlock batch cancel " +
			advice.ShellWord(failures.latest.Batch.String())
	}
	return Symptom{Since: failures.since, Task: id, Warning: warning}, failures.count
}

// suggestJoinedRetry continues a warning whose dead letter belongs to another batch, and has joined
// the failed one through its unique key. A filter for the failed batch does not select that task.
func (e *Examiner) suggestJoinedRetry(failure *task.BatchFailure) string {
	own := e.liveTask(failure.Task).Batch
	if failure.DeadLetters == 0 || own == 0 || own == failure.Batch {
		return ""
	}
	where := fmt.Sprintf("batch_id in [%q, %q]", own, failure.Batch)
	return " That task has joined it from another batch, so retry both: rowlock dlq retry --where " + advice.ShellWord(where)
}

// judgeBatches judges the failed batches that the schedule or its tasks have created. It returns nil
// if there are none. A later success does not end this problem, because it does not do their work.
func (x *scheduleExam) judgeBatches() *finding {
	failures := x.failedBatches().bySchedule[x.schedule.ID]
	if failures.count == 0 {
		return nil
	}
	latest := &failures.latest
	if latest.Task == 0 {
		return problemOf(verdictFailing, latest.At, 0, capitalized(failures.text()))
	}
	return problemOf(verdictFailing, latest.At, latest.Task, x.FailureCause(latest.Task), failures.text())
}
