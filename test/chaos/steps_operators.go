package chaos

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
	purgedTasks = 100 // the number of tasks that each purge step adds
)

// Exit codes of rowlock; see `rowlock --help`.
const (
	failed      = 1
	notFound    = 3
	refused     = 4
	unavailable = 5
)

// operate runs a command that may find nothing, be refused or find no leader, but must not fail otherwise.
func (r *run) operate(args ...string) error {
	return r.operateOr([]int{notFound, refused, unavailable}, args...)
}

// operateOr runs a command whose exit code must be 0 or in codes.
func (r *run) operateOr(codes []int, args ...string) error {
	a, err := r.processes.command(r.ctx, 0, args...)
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

// checkMembers makes every member check its state under load.
func (r *run) checkMembers(*rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	return r.operateOr([]int{unavailable}, "check")
}

// retryDeadLetters retries the dead letters of mixQueue.
func (r *run) retryDeadLetters(*rand.Rand) error {
	return r.operate("dlq", "retry", "--queue", mixQueue, "--yes", "--no-wait")
}

// changeLimit sets a random limit on the running tasks of mixQueue.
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
	return until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
		a, err := r.processes.command(ctx, 0, "queue", "resume", queue)
		return err == nil && a.code == 0
	})
}

// resetStuck takes tasks from workers that have shown no progress for a second.
func (r *run) resetStuck(*rand.Rand) error {
	return r.operate("stuck", "reset", "--older-than", "1s", "--yes")
}

// auditNow checks the limit of limitedQueue and audits the newest records.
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

// purge empties a queue that has no workers, possibly during a fault, and imports its tasks again. Each must return exactly once.
func (r *run) purge(random *rand.Rand) error {
	fresh := make([]client.NewTask, purgedTasks)
	for i := range fresh {
		fresh[i] = client.NewTask{Args: client.Raw("purged", fmt.Append(nil, random.Uint64())), Options: []client.Option{client.Queue(purgedQueue)}}
	}
	if _, err := r.client.EnqueueMany(r.ctx, fresh); err != nil {
		r.tally.failed("enqueue many", err) // any tasks that were accepted are still purged
	}
	t := newTrouble(random)
	r.say("purge a queue, and import what was there %s", t)
	return r.during(t, func() error {
		before, err := r.liveTasks(purgedQueue)
		if err != nil {
			return err
		}
		err = until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
			if a, err := r.processes.command(ctx, 0, "queue", "purge", purgedQueue, "--yes"); err != nil || a.code != 0 {
				return false
			}
			left, err := r.liveTasks(purgedQueue)
			return err == nil && len(left) == 0
		})
		if err != nil {
			return fmt.Errorf("the queue isn't purged: %w", err)
		}
		return r.reimport(before)
	})
}

// reimport repeats the import until every task exists.
func (r *run) reimport(tasks map[string]*client.TaskInfo) error {
	var last error
	err := until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
		_, last = r.client.Import(ctx, slices.Collect(maps.Values(tasks))) // a repeated import skips existing tasks
		now, err := r.liveTasks(purgedQueue)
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

// liveTasks returns the live tasks of a queue, by ID.
func (r *run) liveTasks(queue string) (map[string]*client.TaskInfo, error) {
	list := map[string]*client.TaskInfo{}
	err := until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
		clear(list)
		for t, err := range r.client.List(ctx, client.Query{Queue: queue, PageSize: 1000}) {
			if err != nil {
				return false
			}
			if list[t.ID] != nil {
				r.violation(fmt.Errorf("task %s is there twice", t.ID))
			}
			list[t.ID] = t
		}
		return true
	})
	return list, err
}

// evictWorker ends the session of the SDK worker, which then opens a new one.
func (r *run) evictWorker(*rand.Rand) error { return r.operate("workers", "evict", "mixed", "--yes") }

// save takes a backup under load, possibly during a fault.
func (r *run) save(random *rand.Rand) error {
	t := newTrouble(random)
	r.say("backup save %s", t)
	return r.during(t, func() error {
		return r.operateOr([]int{failed, refused, unavailable}, "backup", "save", "--to", r.dest)
	})
}

// archiveLog runs `backup log` concurrently with the leader's continuous archiving.
func (r *run) archiveLog(random *rand.Rand) error {
	t := newTrouble(random)
	r.say("backup log %s", t)
	return r.during(t, func() error {
		return r.operateOr([]int{failed, refused, unavailable}, "backup", "log", "--to", r.dest)
	})
}

// verifyBackup verifies the newest full backup.
func (r *run) verifyBackup(*rand.Rand) error {
	return r.operateOr([]int{notFound}, "backup", "verify", "latest", "--from", r.dest)
}

// prune removes all but the last two backups.
func (r *run) prune(*rand.Rand) error {
	return r.operateOr(nil, "backup", "prune", "--from", r.dest, "--keep-last", "2", "--yes")
}

// drill runs `backup drill`, which restores a backup and compares state hashes.
func (r *run) drill(*rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	return r.operateOr([]int{refused, unavailable}, "backup", "drill")
}
