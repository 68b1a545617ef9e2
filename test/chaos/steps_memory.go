package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
)

const (
	// smallMember is the only member with a memory limit, so the leader must usually enforce a limit that is not its own.
	smallMember  = size - 1
	ballastQueue = "ballast"
	// maxBallast is a number of tasks that exceeds the budget of the small member several times over.
	maxBallast = 20_000
	// The small member's limit throughout a run with -single, and during the steps that need one.
	singleMemoryLimit = 64 << 20
	stepMemoryLimit   = 160 << 20
)

func (c *processes) memoryFlags(i int) []string {
	limit := c.memoryLimit.Load()
	if i != smallMember || limit == 0 {
		return nil
	}
	return []string{"--memory-limit", fmt.Sprintf("%dMiB", limit>>20)}
}

// limitMemory returns a function that restarts the small member with a memory limit, or without one if limit is 0. Under a permanent limit,
// the load of a long run would eventually fill the member. With -single, the limit is permanent and the function does nothing.
func (r *run) limitMemory(limit int64) func() error {
	if r.single {
		return nothing
	}
	return func() error {
		r.processes.memoryLimit.Store(limit)
		if err := r.cluster.Kill(smallMember); err != nil {
			return err
		}
		return r.startAndAwaitHealthy(smallMember)
	}
}

// fillMemory enqueues large filler tasks (ballast) until new tasks are refused, and may kill a member whose memory is full. Tasks must be
// accepted again after a purge.
func (r *run) fillMemory(random *rand.Rand) error {
	if err := r.limitMemory(stepMemoryLimit)(); err != nil {
		return err
	}
	r.ballast.Lock()
	defer r.ballast.Unlock()
	c, err := client.New(client.Config{Addrs: r.cluster.Addrs(), RetryFor: queryTimeout})
	if err != nil {
		return err
	}
	defer c.Close()
	accepted, err := r.addBallast(c)
	if err != nil {
		return err
	}
	r.say("memory is full after %d tasks", accepted)
	if random.IntN(2) == 0 {
		pause(r.ctx, 300*time.Millisecond+upTo(random, 1500*time.Millisecond))
	} else if err := r.killOne(random); err != nil {
		return err
	}
	if err := errors.Join(r.purgeBallast(c, accepted), r.limitMemory(0)()); err != nil {
		return err
	}
	return r.retry("enqueue after the purge", func(ctx context.Context) error {
		_, err := c.Enqueue(ctx, client.Raw("ballast", nil), client.Queue(ballastQueue))
		return err
	})
}

// addBallast enqueues tasks with 8 KiB of labels until memory is full, and returns how many were acknowledged.
func (r *run) addBallast(c *client.Client) (accepted uint64, err error) {
	options := []client.Option{client.Queue(ballastQueue)}
	for i := range 32 {
		options = append(options, client.Label("l"+strconv.Itoa(i), strings.Repeat("x", 245)))
	}
	tasks := make([]client.NewTask, 200)
	for i := range tasks {
		tasks[i] = client.NewTask{Args: client.Raw("ballast", nil), Options: options}
	}
	err = r.retry("fill memory", func(ctx context.Context) error {
		for accepted < maxBallast {
			receipts, err := c.EnqueueMany(ctx, tasks)
			for _, receipt := range receipts {
				if receipt.Err == nil {
					accepted++
				}
			}
			if errors.Is(err, client.ErrNoMemory) {
				return nil
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if accepted >= maxBallast {
		err = fmt.Errorf("%d tasks of 8 KiB were accepted despite the memory limit of %s", accepted, name(smallMember))
	}
	return accepted, err
}

// purgeBallast checks that the acknowledged ballast is there, and deletes it.
func (r *run) purgeBallast(c *client.Client, accepted uint64) error {
	if accepted == 0 { // the queue may not exist
		return nil
	}
	var q *client.QueueInfo
	get := func(ctx context.Context) (err error) {
		q, err = c.Queues().Get(ctx, ballastQueue)
		return err
	}
	if err := r.retry("read with full memory", get); err != nil {
		return err
	}
	if q.Pending < accepted {
		return fmt.Errorf("%d tasks of ballast were acknowledged, and %d are there", accepted, q.Pending)
	}
	return r.retry("purge with full memory", func(ctx context.Context) error {
		waiting, err := c.Queues().Purge(ctx, ballastQueue)
		if err == nil && waiting > 0 {
			err = fmt.Errorf("%d tasks are left", waiting)
		}
		return err
	})
}
