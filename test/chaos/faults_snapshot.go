package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

const (
	// snapshotValues is the number of values of the largest size in a snapshot. They must exceed the buffers of a connection, or the
	// transfer would finish although its sender is frozen.
	snapshotValues = 16
	// snapshotRate makes a transfer last for a few seconds, where links can be throttled.
	snapshotRate = 40 * mbit
	// beyondLog is the number of values of the largest size that a member must miss to need a snapshot. They exceed
	// raftfsm.RaftConfig.TrailingBytes by the entries that are not worth deleting yet.
	beyondLog = 64 + 64
)

func (r *run) freezeSender(random *rand.Rand) error   { return r.freezeInSnapshot(random, true) }
func (r *run) freezeReceiver(random *rand.Rand) error { return r.freezeInSnapshot(random, false) }

// freezeInSnapshot freezes the leader or the follower during a snapshot transfer, and checks that the other two members accept a write.
func (r *run) freezeInSnapshot(random *rand.Rand, sender bool) error {
	late, err := r.killFollower(random)
	if err != nil {
		return err
	}
	queue := r.unique("snapshot")
	goal, err := r.outrun(late, queue, largestValue(random))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	started := make(chan error, 1)
	go func() { started <- r.cluster.Start(ctx, late) }() // it is not ready until it has installed the snapshot
	frozen, err := r.freezeWhileReceiving(late, goal, sender)
	if err == nil {
		err = r.writeWithout(frozen, queue, upTo(random, 2*time.Second))
	}
	if err != nil && !errors.Is(err, errNotInjected) {
		cancel()  // kills the member if it is still starting
		<-started //nolint:errcheck // it reports the cancellation
		return err
	}
	if err := <-started; err != nil {
		return err
	}
	return cmp.Or(r.awaitApplied(late, goal), r.discard(queue), r.cluster.awaitHealthy(r.ctx), err)
}

// writeWithout checks that the cluster accepts a write while a member is frozen, and lets that member continue after gap.
func (r *run) writeWithout(frozen int, queue string, gap time.Duration) error {
	began := time.Now()
	when := "while " + name(frozen) + " is frozen in a snapshot transfer"
	if _, err := r.checkWrite(when, &rowlockv1.NewTask{Queue: queue}, others(frozen)...); err != nil {
		return err
	}
	r.say("the other two accepted a write after %s", time.Since(began).Round(time.Millisecond))
	pause(r.ctx, gap)
	return r.processes.signal(frozen, syscall.SIGCONT)
}

// outrun writes until the leader has compacted the entries that the stopped member late needs. It returns the leader's last index.
func (r *run) outrun(late int, queue string, value []byte) (index uint64, err error) {
	filler := r.unique("filler") // it is discarded, so that the snapshot stays small
	for range beyondLog / snapshotValues {
		if _, err := r.enqueueLargest(filler, value, snapshotValues, others(late)...); err != nil {
			return 0, err
		}
		if err := r.discard(filler); err != nil {
			return 0, err
		}
	}
	if _, err := r.enqueueLargest(queue, value, snapshotValues, others(late)...); err != nil {
		return 0, err
	}

	_, status, err := r.leader()
	for goal := status.GetCommitIndex(); err == nil && status.GetCheckpointIndex() < goal; _, status, err = r.leader() {
		if !pause(r.ctx, 50*time.Millisecond) {
			return 0, r.ctx.Err()
		}
	}
	return status.GetAppliedIndex(), err
}

// freezeWhileReceiving waits until member late has received part of a snapshot, and freezes it or the leader. It returns
// errNotInjected if the member reaches the index goal before that.
func (r *run) freezeWhileReceiving(late int, goal uint64, sender bool) (frozen int, err error) {
	freeze := func() error {
		if frozen, err = r.awaitSnapshot(late, goal); err != nil {
			return err
		}
		if !sender {
			frozen = late
		}
		if err := r.processes.signal(frozen, syscall.SIGSTOP); err != nil {
			return err
		}
		if received := r.receivedBytes(late); received > 0 {
			r.say("SIGSTOP %s after %s has received %d bytes of a snapshot", name(frozen), name(late), received)
			return nil
		}
		return cmp.Or(r.processes.signal(frozen, syscall.SIGCONT), errNotInjected)
	}
	if !r.meets(needsThrottle) {
		err = freeze()
	} else {
		err = r.withSlowLink(late, snapshotRate, freeze)
	}
	return frozen, err
}

// awaitSnapshot waits until member i is receiving a snapshot, and returns the leader.
func (r *run) awaitSnapshot(i int, goal uint64) (leader int, err error) {
	ctx, cancel := context.WithTimeoutCause(r.ctx, recoveryTimeout, cluster.ErrTimeout)
	defer cancel()
	for pause(ctx, 5*time.Millisecond) { // until would poll too rarely for a transfer over loopback
		if r.receivedBytes(i) > 0 {
			leader, _, err = r.leader()
			return leader, err
		}
		if status, _ := r.statusOf(i); status.GetAppliedIndex() >= goal { // an earlier snapshot or the archive may have pinned the log
			return 0, errNotInjected
		}
	}
	return 0, fmt.Errorf("%s receives no snapshot and does not catch up: %w", name(i), context.Cause(ctx))
}

// receivedBytes returns the size of the snapshot that member i has received so far, or 0 if it is not receiving one.
func (r *run) receivedBytes(i int) (n int64) {
	paths, _ := filepath.Glob(filepath.Join(store.Dir(r.processes.Members[i].DataDir).Incoming(), "image*")) // the pattern is valid
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			n += info.Size()
		}
	}
	return n
}
