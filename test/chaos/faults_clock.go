package chaos

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// clockOffsetVariable is read by a binary that was built with the tag faultinject.
	clockOffsetVariable = "ROWLOCK_TEST_CLOCK_OFFSET_FILE"
	clockQueue          = "clock"
	// witnessDelay is longer than any fault, and shorter than every offset.
	witnessDelay = 30 * time.Minute
	// timeSlack is how far the cluster's time may differ from the right time. It allows for slewing, and for a busy machine.
	timeSlack = time.Minute
)

// clockOffsets exceed, in turn, the delay of the witness tasks, and the retention of the history and of request IDs.
var clockOffsets = []time.Duration{time.Hour, 48 * time.Hour, 30 * 24 * time.Hour}

// hasTestClock reports whether the clock of a binary can be shifted.
func hasTestClock(binary string) bool {
	info, err := buildinfo.ReadFile(binary)
	return err == nil && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "faultinject")
	})
}

// setClock steps the wall clock of member i to the right time plus offset, and waits until the member reports that time.
func (r *run) setClock(i int, offset time.Duration) error {
	if err := r.cluster.SetClock(i, offset); err != nil {
		return err
	}
	return r.retry("set the clock of "+name(i), func(context.Context) error {
		status, err := r.statusOf(i)
		if got := time.Until(status.GetWallTime().AsTime()); err == nil && (got-offset).Abs() > timeSlack {
			err = fmt.Errorf("got the offset %s, want %s", got, offset)
		}
		return err
	})
}

func (r *run) clockAhead(random *rand.Rand) error {
	return r.wrongClock(random, clockOffsets[random.IntN(len(clockOffsets))])
}

func (r *run) clockBehind(random *rand.Rand) error {
	return r.wrongClock(random, -clockOffsets[random.IntN(len(clockOffsets))])
}

// wrongClock gives one member a wrong clock for a few seconds, and checks that this leaves no trace in the cluster.
func (r *run) wrongClock(random *rand.Rand, offset time.Duration) error {
	r.clockLock.Lock() // the clocks of a majority must be right
	defer r.clockLock.Unlock()
	i, onLeader, restart, gap := random.IntN(size), random.IntN(2) == 0, random.IntN(3) == 0, 2*time.Second+r.lasting(random, time.Second)
	before, err := r.newWitnesses()
	if err == nil && onLeader {
		i, _, err = r.leader()
	}
	if err != nil {
		return err
	}
	r.say("the clock of %s is off by %s for %s; leader: %t, restart: %t", name(i), offset, gap.Round(time.Millisecond), onLeader, restart)
	var (
		during  witnesses
		created = make(chan error, 1)
	)
	err = r.withWrongClock(i, offset, restart, gap, func() {
		go func() { // The cluster may refuse writes until the clock is right, or until another fault has ended.
			var err error
			during, err = r.newWitnesses()
			created <- err
		}()
	})
	if err != nil {
		return err
	}
	if err := <-created; err != nil {
		return err
	}
	if r.meets(needsArchive) { // A leader's clock takes as long to slew back as it took to drift, and restore points need the exact time.
		pause(r.ctx, gap)
		r.resumed = time.Now()
	}
	return cmp.Or(r.checkWitnesses(before), r.checkWitnesses(during), r.checkStateTime())
}

// withWrongClock shifts the clock of member i and asks that member to lead, because a new leader consults its wall clock. It calls midway
// while the clock is wrong.
func (r *run) withWrongClock(i int, offset time.Duration, restart bool, gap time.Duration, midway func()) error {
	defer r.lockMembers(i)()
	if err := r.setClock(i, offset); err != nil {
		return err
	}
	started := make(chan error, 1)
	if restart {
		if err := r.cluster.Kill(i); err != nil {
			return err
		}
		go func() { started <- r.cluster.Start(r.ctx, i) }() // it may not become ready until its clock is right
	} else {
		started <- nil
	}
	pause(r.ctx, gap/4)
	if status, _ := r.statusOf(i); status.GetLeaderId() == name(i) {
		r.offerLeadership(others(i)[0])
	}
	pause(r.ctx, gap/4)
	r.offerLeadership(i)
	midway()
	pause(r.ctx, gap/2)
	return errors.Join(r.setClock(i, 0), <-started)
}

// offerLeadership asks the leader to transfer its leadership to member i. It may refuse, and there may be no leader.
func (r *run) offerLeadership(i int) {
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	api := rowlockv1.NewClusterServiceClient(r.cluster.conns[others(i)[0]])
	_, _ = api.TransferLeadership(ctx, &rowlockv1.TransferLeadershipRequest{Id: name(i)})
}

// witnesses are tasks that a jump of the cluster's time would change.
type witnesses struct {
	delayed      string    // a task that is due after witnessDelay
	began, acked time.Time // when it was enqueued
	finished     string    // a task in the history
	requestID    string    // the request that enqueued it
}

func finishedWitness() *rowlockv1.NewTask {
	return &rowlockv1.NewTask{Queue: clockQueue, Kind: "finished"}
}

func (r *run) newWitnesses() (w witnesses, err error) {
	w.began, w.requestID = time.Now(), r.unique("clock")
	delayed := &rowlockv1.NewTask{Queue: clockQueue, Kind: "delayed", DelaySeconds: witnessDelay.Seconds()}
	if w.delayed, err = r.enqueue(r.unique("clock"), delayed); err != nil {
		return w, err
	}
	w.acked = time.Now()
	if w.finished, err = r.enqueue(w.requestID, finishedWitness()); err != nil {
		return w, err
	}
	cancel := &rowlockv1.CancelTasksRequest{Ids: []string{w.finished}, RequestId: r.unique("clock")}
	return w, r.request("cancel a task", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewTaskServiceClient(conn).CancelTasks(ctx, cancel)
		return err
	})
}

// checkWitnesses checks that no task became due early or late, and that the history and the request IDs were kept.
func (r *run) checkWitnesses(w witnesses) error {
	delayed, delayedErr := r.lookUp(w.delayed)
	finished, finishedErr := r.lookUp(w.finished)
	again, againErr := r.enqueue(w.requestID, finishedWitness())
	if err := errors.Join(delayedErr, finishedErr, againErr); err != nil {
		return err
	}
	return w.problems(delayed, finished, again)
}

// problems judges the two tasks, which are nil if they are missing, and the task ID that a retry of the request returned.
func (w witnesses) problems(delayed, finished *rowlockv1.Task, again string) error {
	var errs []error
	from := delayed.GetRunAt().AsTime().Add(-witnessDelay)
	if state := delayed.GetState(); state != rowlockv1.Task_scheduled {
		errs = append(errs, fmt.Errorf("task %s, with a delay of %s, is %s, want scheduled", w.delayed, witnessDelay, state))
	} else if from.Before(w.began.Add(-timeSlack)) || from.After(w.acked.Add(timeSlack)) {
		errs = append(errs, fmt.Errorf("the delay of task %s counts from %s, want %s", w.delayed, from, w.acked.UTC()))
	}
	if finished.GetState() != rowlockv1.Task_cancelled {
		errs = append(errs, fmt.Errorf("cancelled task %s is missing from the history", w.finished))
	}
	if again != w.finished {
		errs = append(errs, fmt.Errorf("a retry of request %s returned task %s, want %s", w.requestID, again, w.finished))
	}
	return errors.Join(errs...)
}

// checkStateTime checks that the cluster's time is not ahead.
func (r *run) checkStateTime() error {
	_, status, err := r.leader()
	if ahead := time.Until(status.GetStateTime().AsTime()); err == nil && ahead > timeSlack {
		err = fmt.Errorf("all clocks are right, and the cluster's time is %s ahead", ahead.Round(time.Second))
	}
	return err
}
