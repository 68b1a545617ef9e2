package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
)

const (
	purgedQueue = "purged"
	purgedTasks = 100 // that each purge adds
)

// Exit codes of rowlock, see DESIGN or `rowlock --help`.
const (
	failed      = 1
	notFound    = 3
	refused     = 4
	unavailable = 5
)

// operate runs a command that may find no leader, or be refused, and must not fail otherwise.
func (r *run) operate(args ...string) error {
	return r.operateOr([]int{notFound, refused, unavailable}, args...)
}

// operateOr runs a command whose exit code must be 0 or one of those.
func (r *run) operateOr(codes []int, args ...string) error {
	a, err := r.cluster.command(r.ctx, 0, args...)
	if err != nil {
		return err
	}
	r.say("%s: %d %s", strings.Join(args, " "), a.code, a.short())
	if a.code != 0 && !slices.Contains(codes, a.code) {
		return fmt.Errorf("rowlock %s: exit code %d: %s%s", strings.Join(args, " "), a.code, a.stdout, a.stderr)
	}
	return nil
}

// vacuum compacts all members' files, one after the other.
func (r *run) vacuum(random *rand.Rand) error {
	t := newTrouble(random)
	r.say("vacuum %s", t)
	return r.during(t, func() error {
		return r.operateOr([]int{failed, refused, unavailable}, "vacuum", "--all")
	})
}

// checkMembers has all members check their states while they work.
func (r *run) checkMembers(*rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	return r.operateOr([]int{unavailable}, "check")
}

// retryDeadLetters gives dead letters another chance.
func (r *run) retryDeadLetters(*rand.Rand) error {
	return r.operate("dlq", "retry", "--queue", mixQueue, "--yes", "--no-wait")
}

// changeLimit lets more or fewer tasks of the mix run.
func (r *run) changeLimit(random *rand.Rand) error {
	return r.operate("queue", "set", mixQueue, "--max-running", strconv.Itoa(1+3*random.IntN(4)))
}

// pauseQueue pauses a queue for a moment.
func (r *run) pauseQueue(random *rand.Rand) error {
	queue := []string{plainQueue, streamQueue, mixQueue}[random.IntN(3)]
	if err := r.operate("queue", "pause", queue); err != nil {
		return err
	}
	pause(r.ctx, upTo(random, time.Second))
	return until(r.ctx, startTime, func(ctx context.Context) bool {
		a, err := r.cluster.command(ctx, 0, "queue", "resume", queue)
		return err == nil && a.code == 0
	})
}

// resetStuck takes tasks from workers that have shown no progress for a second.
func (r *run) resetStuck(*rand.Rand) error {
	return r.operate("stuck", "reset", "--older-than", "1s", "--yes")
}

// auditNow looks at what was acknowledged last.
func (r *run) auditNow(*rand.Rand) error {
	q, err := r.client.Queues().Get(r.ctx, limitedQueue)
	if err != nil {
		return err
	}
	if q.Running > limitedRunning {
		return fmt.Errorf("%d tasks of queue %s run, and its limit is %d", q.Running, limitedQueue, limitedRunning)
	}
	return r.audit(r.ctx, false)
}

// purge empties a queue from which nobody works, with trouble meanwhile, and puts back what was there: all of it, and nothing twice.
func (r *run) purge(random *rand.Rand) error {
	fresh := make([]client.NewTask, purgedTasks)
	for i := range fresh {
		fresh[i] = client.NewTask{Args: client.Raw("purged", fmt.Append(nil, random.Uint64())), Options: []client.Option{client.Queue(purgedQueue)}}
	}
	if _, err := r.client.EnqueueMany(r.ctx, fresh); err != nil {
		r.tally.failed("enqueue many", err) // what was accepted is purged all the same
	}
	t := newTrouble(random)
	r.say("purge a queue, and import what was there %s", t)
	return r.during(t, func() error {
		before, err := r.waitingIn(purgedQueue)
		if err != nil {
			return err
		}
		err = until(r.ctx, startTime, func(ctx context.Context) bool {
			if a, err := r.cluster.command(ctx, 0, "queue", "purge", purgedQueue, "--yes"); err != nil || a.code != 0 {
				return false
			}
			left, err := r.waitingIn(purgedQueue)
			return err == nil && len(left) == 0
		})
		if err != nil {
			return fmt.Errorf("the queue isn't purged: %w", err)
		}
		return r.putBack(before)
	})
}

// putBack imports tasks until each is there.
func (r *run) putBack(tasks map[string]*client.TaskInfo) error {
	var last error
	err := until(r.ctx, startTime, func(ctx context.Context) bool {
		_, last = r.client.Import(ctx, slices.Collect(maps.Values(tasks))) // a repeated one says of each that it is there
		now, err := r.waitingIn(purgedQueue)
		if err != nil || len(now) != len(tasks) {
			return false
		}
		for id, t := range tasks {
			if now[id] == nil || !bytes.Equal(now[id].Payload, t.Payload) {
				return false
			}
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("not all of %d purged tasks can be imported: %w", len(tasks), errors.Join(err, last))
	}
	r.tally.add("purges whose tasks were imported")
	return nil
}

// waitingIn are a queue's live tasks.
func (r *run) waitingIn(queue string) (map[string]*client.TaskInfo, error) {
	list := map[string]*client.TaskInfo{}
	err := until(r.ctx, startTime, func(ctx context.Context) bool {
		clear(list)
		for t, err := range r.client.List(ctx, client.Query{Queue: queue, PageSize: 1000}) {
			if err != nil {
				return false
			}
			if list[t.ID] != nil {
				r.breach(fmt.Errorf("task %s is there twice", t.ID))
			}
			list[t.ID] = t
		}
		return true
	})
	return list, err
}

// evictWorker ends the session of a worker that lives: it comes back with another.
func (r *run) evictWorker(*rand.Rand) error { return r.operate("workers", "evict", "sdk", "--yes") }
