package swarm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// expiryTime is how long after its retention a healthy cluster may still have a dead letter.
const expiryTime = 2 * time.Second

// mixedTask is what the mixed load knows about a task.
type mixedTask struct {
	request      *pb.NewTask // nil until the task is acknowledged
	sent         time.Time
	acked        moment
	retry        report          // of its first dead letter
	spawns       bool            // it may have a child
	failureTasks map[string]bool // their IDs
}

// task returns the record of a task. The caller must hold the ledger's mutex.
func (x *mixedLoad) task(id string) *mixedTask {
	if x.tasks[id] == nil {
		x.tasks[id] = &mixedTask{failureTasks: map[string]bool{}}
	}
	return x.tasks[id]
}

func (x *mixedLoad) created(id string, request *pb.NewTask, sent time.Time) {
	defer x.lock()()
	t := x.task(id)
	t.request = request
	t.sent = sent
	t.acked = x.now()
	x.known.parent = id
	countFields(x.counts, taskOption, request.ProtoReflect())
}

// sawFailureTask records a task if it reports a failure.
func (x *mixedLoad) sawFailureTask(id string, failure *pb.FailedTask) {
	if failure != nil {
		defer x.lock()()
		x.task(failure.GetTaskId()).failureTasks[id] = true
	}
}

func (x *mixedLoad) spawning(id string) {
	defer x.lock()()
	x.task(id).spawns = true
}

// claimRetry returns true once for each task. It excludes parents, whose retry would also retry their dead children.
func (x *mixedLoad) claimRetry(id string) bool {
	defer x.lock()()
	t := x.task(id)
	if t.retry.sent || t.spawns {
		return false
	}
	t.retry.sent = true
	return true
}

func (x *mixedLoad) retried(id string, result *pb.TaskResult) {
	defer x.lock()()
	if result.GetError() != nil {
		x.task(id).retry.refused = true
	} else {
		x.task(id).retry.acked = x.now()
	}
}

// auditIfDrained returns an error while a task has yet to finish or expire. Otherwise it checks the tasks of this era.
func (x *mixedLoad) auditIfDrained() error {
	began, found := moment{x.currentEra(), time.Now()}, map[string]*pb.Task{}
	for _, states := range [][]pb.Task_State{nil, {pb.Task_completed, pb.Task_cancelled}} {
		tasks, err := x.list("", states...)
		if err != nil {
			return err
		}
		for _, got := range tasks {
			if !strings.HasPrefix(got.GetQueue(), mixedPrefix) {
				continue
			}
			if states == nil && (got.GetState() != pb.Task_dead_letter || x.isOverdue(got, began)) {
				x.endLongBackoff(got)
				return fmt.Errorf("the task {%v} is left", got)
			}
			x.sawFailureTask(got.GetId(), got.GetFailure())
			found[got.GetId()] = got
		}
	}
	if err := x.checkBreakers(found); err != nil {
		return err
	}

	defer x.lock()()
	for id, t := range x.tasks {
		if !t.acked.precedes(began) {
			continue
		}
		got := found[id]
		if err := cmp.Or(x.checkDeaths(t, got, began), x.checkStepValues(t, got), checkRaces(got), x.checkGiveUp(t, got)); err != nil {
			x.violation("%s: %v; it was enqueued as {%v}, and is {%v}", id, err, t.request, got)
		}
	}
	return nil
}

// endLongBackoff runs a task now if it has the default limit of attempts, and has failed more often than generated settings allow.
// Such a task was enqueued in a new cluster, before its queue had settings, and its default backoff can have grown to an hour.
func (x *mixedLoad) endLongBackoff(got *pb.Task) {
	left := time.Until(got.GetRunAt().AsTime())
	hasDefaults := got.GetMaxAttempts() > mostAttempts && got.GetQueue() != outageQueue
	if hasDefaults && got.GetAttempt() > mostAttempts && left > 10*time.Second && left <= time.Hour {
		api := pb.NewTaskServiceClient(x.connTo(x.probed()))
		_, _ = call(x.run, api.RescheduleTask, &pb.RescheduleTaskRequest{Id: got.GetId()}) // the next audit tries again
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// isOverdue reports whether a dead letter should have expired.
func (x *mixedLoad) isOverdue(dead *pb.Task, now moment) bool {
	defer x.lock()()
	retention := seconds(x.storage[dead.GetQueue()].GetDeadLetterRetentionSeconds())
	// The holder of a unique key joins the batch of a duplicate.
	mayBeNeeded := cmp.Or(dead.GetWorkflowId(), dead.GetBatchId(), dead.GetSpawnedBy(), dead.GetUniqueKey()) != ""
	if retention == 0 || mayBeNeeded || !x.configured[dead.GetQueue()].precedes(now) {
		return false
	}
	return now.at.Sub(dead.GetFinishedAt().AsTime()) > retention+expiryTime
}

// mayHaveExpired reports whether a task that died in a queue after the given time can have been deleted.
func (x *mixedLoad) mayHaveExpired(queue string, after time.Time) bool {
	for _, holder := range []string{queue, x.storage[queue].GetDeadLetterQueue()} {
		retention := seconds(x.storage[holder].GetDeadLetterRetentionSeconds())
		if retention > 0 && time.Since(after) >= retention {
			return true
		}
	}
	return false
}

// checkDeaths checks that a task exists unless its retention has passed, and has one failure task for each death. The number of deaths is
// a range if a retry had no response, or if the task may have been deleted for either reason.
func (x *mixedLoad) checkDeaths(t *mixedTask, got *pb.Task, began moment) error {
	queue, handler := t.request.GetQueue(), t.request.GetOnFailure()
	least := count(got.GetState() == pb.Task_dead_letter)
	most := least
	if got == nil {
		kept := x.storage[queue]
		trimmed := kept.GetRetentionSeconds() > 0 || kept.GetRetentionBytes() > 0 || kept.GetRetentionTasks() > 0
		expired := x.mayHaveExpired(queue, t.sent) && t.request.GetRef() == "" && t.request.GetBatchId() == ""
		if !trimmed && !expired {
			return errors.New("it is lost")
		}
		least, most = count(!trimmed), count(expired)
		x.counts[expiredDeadLetter] += int(least)
	}
	// A workflow's step that is to be cancelled with its parent reports no death for that cause, and a step that has died for it is
	// cancelled once it cannot run any more.
	isStep := t.request.GetRef() != ""
	mayDieUnreported := isStep && t.request.GetOnParentFailure() == pb.ParentFailure_cancel
	if mayDieUnreported && got.GetReason() == "dependency_failed" {
		least = 0
	}
	most += count(isStep && got.GetState() == pb.Task_cancelled && got.GetAttempt() == 0)

	least += count(t.retry.acked.precedes(began) && !mayDieUnreported)
	most += count(t.retry.sent && !t.retry.refused)
	switch {
	case handler == nil:
		least, most = 0, 0
	case x.mayHaveExpired(cmp.Or(handler.GetQueue(), queue), t.sent):
		least = 0 // a failure task whose leases never arrive can die and expire unseen
	}
	x.counts[reportedDeath] += int(least)
	x.counts[reportedSecondDeath] += int(count(least == 2))
	if n := uint32(len(t.failureTasks)); n < least || n > most {
		return fmt.Errorf("it has the failure tasks %v, want %d to %d", t.failureTasks, least, most)
	}
	return nil
}

// checkStepValues checks that a completed task has its step's value if and only if its queue keeps values.
func (x *mixedLoad) checkStepValues(t *mixedTask, got *pb.Task) error {
	if got.GetState() != pb.Task_completed || !x.configured[got.GetQueue()].precedes(moment{x.era, t.sent}) {
		return nil
	}
	for _, entry := range got.GetJournal().GetEntries() {
		if entry.GetKind() != pb.JournalEntry_step {
			continue
		}
		var want []byte
		if x.storage[got.GetQueue()].GetKeepStepValues() {
			want = stepValue(got.GetId())
			x.counts[keptStepValue]++
		}
		if !bytes.Equal(entry.GetValue(), want) {
			return fmt.Errorf("its step has the value %q, want %q", entry.GetValue(), want)
		}
	}
	return nil
}

// checkRaces checks that each race of raceSleeps lists its winner, and that it or a later race lists each of its losers.
func checkRaces(got *pb.Task) error {
	entries := got.GetJournal().GetEntries()
	listed := map[uint32]bool{}
	for _, race := range slices.Backward(entries) {
		if race.GetKind() != pb.JournalEntry_race {
			continue
		}
		for _, number := range race.GetCandidates() {
			listed[number] = true
		}
		for _, sleep := range entries {
			isCandidate := sleep.GetKind() == pb.JournalEntry_sleep && sleep.GetName() >= race.GetName()
			lacksWinner := sleep.GetName() == race.GetName() && !slices.Contains(race.GetCandidates(), sleep.GetNumber())
			if isCandidate && (lacksWinner || !listed[sleep.GetNumber()]) {
				return fmt.Errorf("its race %s lists %v, and has lost the sleep %s", race.GetName(), race.GetCandidates(), sleep.GetName())
			}
		}
	}
	return nil
}

// checkGiveUp checks that a task has the give-up time that it requested, and that its last attempt
// started before that time.
func (x *mixedLoad) checkGiveUp(t *mixedTask, got *pb.Task) error {
	if got == nil || t.request.GiveUpAfterSeconds == nil {
		return nil
	}
	limit := got.GetGiveUpAt().AsTime()
	if started := got.GetStartedAt(); started != nil {
		if !started.AsTime().Before(limit) {
			return errors.New("an attempt started after its give-up time")
		}
		x.counts[gaveUpAfterStart] += int(count(got.GetReason() == "expired"))
	}

	// A debounce starts a new period. So can a retry, also that of a parent.
	if t.retry.sent || got.GetUniqueKey() != "" || len(got.GetDependencies()) > 0 {
		return nil
	}
	due := got.GetEnqueuedAt().AsTime().Add(seconds(t.request.GetDelaySeconds()))
	if runAt := t.request.GetRunAt().AsTime(); runAt.After(due) {
		due = runAt
	}
	want := due.Add(seconds(t.request.GetGiveUpAfterSeconds()))
	if limit.Sub(want).Abs() > time.Microsecond {
		return fmt.Errorf("its give-up time should be %s", want)
	}
	return nil
}
