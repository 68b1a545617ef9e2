package tasks

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// fullQueues builds the queue_full statuses of a request, once per queue.
type fullQueues struct {
	node   node.Inspector
	byName map[string]*fullQueue

	quota       error // the latest refusal by a quota, which consecutive tasks share
	quotaStatus *pb.Status
}

// fullQueue is a queue, with the status of the tasks that would fit once it has room.
type fullQueue struct {
	task.Queue
	status *pb.Status
}

// overQuota returns the status for a task that a quota has refused.
func (f *fullQueues) overQuota(why error) *pb.Status {
	if !errors.Is(why, f.quota) {
		f.quota = why
		f.quotaStatus = fault.Part(why)
	}
	return f.quotaStatus
}

// refusal returns the queue_full status for a task, including its queue's current usage.
func (f *fullQueues) refusal(t *task.NewTask) *pb.Status {
	full := f.lookUp(t.Queue)
	limit := full.Settings.MaxBytes
	if limit == 0 || uint64(len(t.Payload)) <= limit {
		return full.status
	}

	// The outbox's relay recognizes this wording.
	remedy := fmt.Sprintf("a payload of %d bytes can never fit: make it smaller, or raise the limit with 'rowlock queue set'", len(t.Payload))
	return fault.Part(queueFull(&full.Queue, remedy))
}

// lookUp returns a queue, which it reads from the state machine on first use.
func (f *fullQueues) lookUp(name string) *fullQueue {
	if full, ok := f.byName[name]; ok {
		return full
	}

	const remedy = "wait for tasks to finish, or raise the limit with 'rowlock queue set'"
	full := &fullQueue{}
	f.node.Inspect(func(state task.View) { full.Queue, _ = state.Queue(name) })
	full.status = fault.Part(queueFull(&full.Queue, remedy))

	if f.byName == nil {
		f.byName = map[string]*fullQueue{}
	}
	f.byName[name] = full
	return full
}

// queueFull returns the error for a queue without room, with its usage of each limit that is set.
func queueFull(queue *task.Queue, remedy string) error {
	tasks := liveTasks(queue)
	maxTasks := queue.Settings.MaxTasks
	maxBytes := queue.Settings.MaxBytes

	var usage []string
	if maxTasks > 0 {
		usage = append(usage, fmt.Sprintf("%d of at most %d tasks (max_tasks)", tasks, maxTasks))
	}
	if maxBytes > 0 {
		usage = append(usage,
			fmt.Sprintf("%d of at most %d bytes of payloads (max_bytes)", queue.Bytes, maxBytes))
	}

	atMaxTasks := maxTasks > 0 && tasks >= maxTasks
	atMaxBytes := maxBytes > 0 && queue.Bytes >= maxBytes
	problem := "has too little free capacity"
	if atMaxTasks || atMaxBytes {
		problem = "is full"
	}
	return fault.New(codes.ResourceExhausted, "queue_full", "queue %q %s: it has %s; %s",
		queue.Name, problem, strings.Join(usage, " and "), remedy)
}

// liveTasks returns the number of tasks that count toward a queue's max_tasks.
func liveTasks(q *task.Queue) uint64 {
	return q.Live[task.Scheduled] +
		q.Live[task.Blocked] +
		q.Live[task.Pending] +
		q.Live[task.Running]
}
