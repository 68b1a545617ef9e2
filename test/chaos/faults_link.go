package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	mbit = 1_000_000 // bits per second
	// slowRate is the bandwidth at which a follower must still catch up.
	slowRate = 3 * mbit
	// The follower misses missedValues values of missedBytes each. Four of them just fit into a replication request, which they fill.
	missedValues = 5
	missedBytes  = 1_040_000
	// catchUpTime is roughly the longest time for which the missed data may occupy the link.
	catchUpTime = 30 * time.Second

	// The round trip between members varies between these two.
	nearRoundTrip = 2 * time.Millisecond
	farRoundTrip  = 100 * time.Millisecond
	// bulkValues is the number of values of missedBytes that the cluster must replicate within progressBound at farRoundTrip.
	bulkValues = 16
)

// withSlowLink limits the bandwidth between member i and its peers while do runs. Clients are not affected.
func (r *run) withSlowLink(i int, rate uint64, do func() error) error {
	r.linkLock.Lock()
	defer r.linkLock.Unlock()
	if err := r.cluster.SetRate(r.ctx, i, rate); err != nil {
		return err
	}
	return errors.Join(do(), r.cluster.SetRate(context.WithoutCancel(r.ctx), i, 0))
}

// slowLink briefly gives any member a link that may be too slow for the load.
func (r *run) slowLink(random *rand.Rand) error {
	i, rate, gap := random.IntN(size), uint64(mbit/4)<<random.IntN(5), 500*time.Millisecond+r.lasting(random, 8*time.Second)
	r.say("the link of %s carries %d kbit/s for %s", name(i), rate/1000, gap.Round(time.Millisecond))
	return r.withSlowLink(i, rate, func() error { pause(r.ctx, gap); return nil })
}

// withDelay delays the packets between members while do runs. The round trip is nearRoundTrip at first. Clients are not affected.
func (r *run) withDelay(do func() error) error {
	r.partitionLock.Lock() // delayed packets would bypass a partition
	defer r.partitionLock.Unlock()
	if err := r.cluster.SetRoundTrip(r.ctx, nearRoundTrip); err != nil {
		return err
	}
	return errors.Join(do(), r.cluster.SetRoundTrip(context.WithoutCancel(r.ctx), 0))
}

// jitter changes the round trip at random, at an interval between 10 and 640 ms.
func (r *run) jitter(random *rand.Rand) error {
	every, gap := 10*time.Millisecond<<random.IntN(7), time.Second+r.lasting(random, 8*time.Second)
	return r.withDelay(func() error {
		r.say("the round trip changes every %s for %s", every, gap.Round(time.Millisecond))
		for began := time.Now(); time.Since(began) < gap && pause(r.ctx, every); {
			if err := r.cluster.SetRoundTrip(r.ctx, nearRoundTrip+upTo(random, farRoundTrip-nearRoundTrip)); err != nil {
				return err
			}
		}
		return nil
	})
}

// raiseDelay checks that a rise of the round trip does not throttle replication. It writes the same values before and after the rise, and
// adds the first time to the bound, to allow for the speed of the machine.
func (r *run) raiseDelay(random *rand.Rand) error {
	leader, err := r.settledLeader()
	if err != nil {
		return err
	}
	t := &rowlockv1.NewTask{Queue: r.unique("delay"), Payload: largestValue(random)[:missedBytes]}
	return r.withDelay(func() error {
		began := time.Now()
		if _, err := r.enqueueLargest(t.GetQueue(), t.GetPayload(), bulkValues, leader); err != nil {
			return err
		}
		near, written := time.Since(began), 0
		if err := r.discard(t.GetQueue()); err != nil {
			return err
		}
		r.processes.network.setRoundTrip(farRoundTrip)
		began = time.Now()
		err := within(r.ctx, progressBound+near, "replicate after a rise in delay", func(ctx context.Context) error {
			_, err := enqueueOnce(ctx, r.cluster.conns[leader], fmt.Sprint(t.GetQueue(), "-far-", written), t)
			if err == nil {
				written++
			}
			if written < bulkValues {
				return errors.Join(fmt.Errorf("%d of %d values were accepted", written, bulkValues), err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		r.say("%d MB took %.1f s at a round trip of %s, and %.1f s at %s", bulkValues, near.Seconds(), nearRoundTrip, time.Since(began).Seconds(), farRoundTrip)
		return r.discard(t.GetQueue())
	})
}

// catchUpSlowly checks that a follower that missed large entries catches up over a slow link.
func (r *run) catchUpSlowly(random *rand.Rand) error {
	late, err := r.killFollower(random)
	if err != nil {
		return err
	}
	queue := r.unique("missed")
	if _, err := r.enqueueLargest(queue, largestValue(random)[:missedBytes], missedValues, others(late)...); err != nil {
		return err
	}
	_, goal, err := r.leader()
	if err != nil {
		return err
	}
	// The follower may need a snapshot, and earlier faults may have left a large state.
	rate, began := max(slowRate, 8*goal.GetStateBytes()/uint64(catchUpTime.Seconds())), time.Now()
	r.say("%s returns on a link of %d kbit/s and needs entry %d", name(late), rate/1000, goal.GetAppliedIndex())
	err = r.withSlowLink(late, rate, func() error {
		if err := r.cluster.Start(r.ctx, late); err != nil {
			return fmt.Errorf("%s does not catch up: %w", name(late), err)
		}
		return r.awaitApplied(late, goal.GetAppliedIndex())
	})
	if err != nil {
		return err
	}
	r.say("%s has caught up after %s", name(late), time.Since(began).Round(time.Millisecond))
	return errors.Join(r.discard(queue), r.cluster.awaitHealthy(r.ctx))
}

// settledLeader waits until the cluster is healthy and at its highest feature level, and returns the leader.
func (r *run) settledLeader() (leader int, err error) {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return 0, err
	}
	// The feature level cannot rise while a member is down, and the lowest levels refuse large values.
	err = r.retry("wait for the feature level", func(context.Context) error {
		var status *rowlockv1.GetStatusResponse
		if leader, status, err = r.leader(); err == nil && status.GetFeatureLevel() < status.GetSupportedLevel() {
			return fmt.Errorf("got level %d, want %d", status.GetFeatureLevel(), status.GetSupportedLevel())
		}
		return err
	})
	return leader, err
}

// killFollower waits until the cluster has settled, and kills a random follower.
func (r *run) killFollower(random *rand.Rand) (follower int, err error) {
	leader, err := r.settledLeader()
	if err != nil {
		return 0, err
	}
	follower = others(leader)[random.IntN(size-1)]
	r.say("kill -9 follower %s", name(follower))
	return follower, r.cluster.Kill(follower)
}

// awaitApplied waits until member i has applied the entry at index.
func (r *run) awaitApplied(i int, index uint64) error {
	return r.retry(name(i)+" does not catch up", func(context.Context) error {
		status, err := r.statusOf(i)
		if err == nil && status.GetAppliedIndex() < index {
			err = fmt.Errorf("it has applied entry %d, want %d", status.GetAppliedIndex(), index)
		}
		return err
	})
}
