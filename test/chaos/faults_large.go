package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	// largeTasks is the number of tasks with the largest payload. Together they exceed the memory that the small member may use.
	largeTasks = 200
	// loggedTasks is how many of them go through the log. A schedule copies the payload for the others, which is much cheaper.
	loggedTasks = 8
	// memoryMargin is how far the small member's memory may exceed its limit, which is soft, before a container would have killed it.
	memoryMargin = 128 << 20
)

// largestValue returns a payload or result of the largest size that cannot be compressed.
func largestValue(random *rand.Rand) []byte {
	value := make([]byte, message.MaxValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(random.Uint32())}).Read(value) // never fails
	return value
}

// enqueueLargest enqueues n tasks with the given payload, one per request.
func (r *run) enqueueLargest(queue string, payload []byte, n int, members ...int) (ids []string, err error) {
	for range n {
		id, err := r.enqueue(r.unique(queue), &rowlockv1.NewTask{Queue: queue, Payload: payload}, members...)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// cancelLargest fills a queue with values of the largest size, completes one task, and cancels and deletes the others in bulk. It may kill
// a member during the cancellation. The values must stay intact, and the small member within its memory.
func (r *run) cancelLargest(random *rand.Rand) error {
	return firstError(r.limitMemory(stepMemoryLimit), func() error { return r.cancelWithinMemory(random) }, r.limitMemory(0))
}

func (r *run) cancelWithinMemory(random *rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	defer r.watchMemory()()
	queue, value, meanwhile := r.unique("largest"), largestValue(random), nothing
	if random.IntN(2) == 0 {
		meanwhile = func() error { return r.killOne(random) }
	}
	ids, err := r.fillWithLargest(queue, value)
	if err != nil {
		return err
	}
	completed, err := r.completeOne(queue, value)
	if err != nil {
		return err
	}
	r.say("cancel %d tasks of %d bytes", len(ids)-1, len(value))
	if err := r.bulk(rowlockv1.Operation_cancel, &rowlockv1.Selection{Queue: queue}, meanwhile); err != nil {
		return err
	}
	if err := r.awaitCheckpoint(smallMember); err != nil {
		return err
	}
	if err := r.checkLargest(ids, completed, value); err != nil {
		return err
	}
	finished := []rowlockv1.Task_State{rowlockv1.Task_completed, rowlockv1.Task_cancelled}
	return r.bulk(rowlockv1.Operation_delete, &rowlockv1.Selection{Queue: queue, States: finished}, nothing)
}

// fillWithLargest enqueues largeTasks tasks.
func (r *run) fillWithLargest(queue string, payload []byte) (ids []string, err error) {
	if ids, err = r.enqueueLargest(queue, payload, loggedTasks); err != nil {
		return nil, err
	}
	put := &rowlockv1.PutScheduleRequest{
		Name: queue, Spec: &rowlockv1.ScheduleSpec{Expression: "@yearly"}, Overlap: rowlockv1.Overlap_allow,
		Task: &rowlockv1.NewTask{Queue: queue, Payload: payload},
	}
	err = r.request("put a schedule", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewScheduleServiceClient(conn).PutSchedule(ctx, put)
		return err
	})
	for err == nil && len(ids) < largeTasks {
		trigger := &rowlockv1.TriggerScheduleRequest{Name: queue, RequestId: r.unique(queue)}
		err = r.request("trigger a schedule", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			reply, err := rowlockv1.NewScheduleServiceClient(conn).TriggerSchedule(ctx, trigger)
			if err == nil {
				ids = append(ids, reply.GetTaskId())
			}
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	remove := &rowlockv1.DeleteScheduleRequest{Name: queue, RequestId: r.unique(queue)}
	return ids, r.request("delete a schedule", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewScheduleServiceClient(conn).DeleteSchedule(ctx, remove)
		return err
	})
}

// completeOne leases a task of the queue and completes it with the given result.
func (r *run) completeOne(queue string, result []byte) (id string, err error) {
	var leased *rowlockv1.LeasedTask
	hello := &rowlockv1.OpenSessionRequest{Worker: &rowlockv1.WorkerInfo{WorkerId: queue, Queues: []*rowlockv1.QueueWeight{{Queue: queue}}}}
	err = r.request("run a task of "+queue, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		api := rowlockv1.NewWorkerServiceClient(conn)
		if leased == nil {
			opened, err := api.OpenSession(ctx, hello)
			if err != nil {
				return err
			}
			reply, err := api.Lease(ctx, &rowlockv1.LeaseRequest{SessionId: opened.GetSessionId(), MaxTasks: 1, WaitSeconds: 1})
			if len(reply.GetTasks()) == 0 {
				return errors.Join(errors.New("no task was leased"), err)
			}
			leased = reply.GetTasks()[0]
		}
		_, err := api.Complete(ctx, &rowlockv1.CompleteRequest{TaskId: leased.GetId(), Token: leased.GetToken(), Result: result})
		if outcomeOf(err) == history.Refused { // the session has expired
			leased = nil
		}
		return err
	})
	return leased.GetId(), err
}

// awaitCheckpoint waits until member i has written everything that is committed now to its state file. A member with little memory needs
// dozens of checkpoints for the large values, which can take minutes on a busy machine. The timeout therefore applies to each checkpoint.
func (r *run) awaitCheckpoint(i int) error {
	_, leader, err := r.leader()
	var written uint64
	for err == nil && written < leader.GetAppliedIndex() {
		written, err = r.awaitCheckpointAfter(i, written)
	}
	return err
}

// awaitCheckpointAfter waits until the state file of member i is past the given log index, and returns the file's index.
func (r *run) awaitCheckpointAfter(i int, index uint64) (written uint64, err error) {
	err = r.retry("wait for a checkpoint of "+name(i), func(context.Context) error {
		status, err := r.statusOf(i)
		if err != nil {
			return err
		}
		written = status.GetCheckpointIndex()
		if written <= index {
			return fmt.Errorf("its state file is still at entry %d", written)
		}
		return nil
	})
	return written, err
}

// checkLargest checks the state, payload and result of each task. All but one must be cancelled.
func (r *run) checkLargest(ids []string, completed string, value []byte) error {
	for _, id := range ids {
		t, err := r.lookUp(id)
		if err != nil {
			return err
		}
		state, result := rowlockv1.Task_cancelled, []byte(nil)
		if id == completed {
			state, result = rowlockv1.Task_completed, value
		}
		if t.GetState() != state || !bytes.Equal(t.GetPayload(), value) || !bytes.Equal(t.GetResult(), result) {
			return fmt.Errorf("task %s is %s with a payload of %d bytes and a result of %d, want %s with the values that were written",
				id, t.GetState(), len(t.GetPayload()), len(t.GetResult()), state)
		}
	}
	return nil
}

// watchMemory reports a violation if the small member exceeds its limit by more than memoryMargin before stop is called.
func (r *run) watchMemory() (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	allowed, peak := r.processes.memoryLimit.Load()+memoryMargin, make(chan int64)
	go func() {
		var most int64
		for pause(ctx, 10*time.Millisecond) {
			if most = max(most, anonymousMemory(r.processes.Node(smallMember).PID())); most > allowed {
				r.violation(fmt.Errorf("with values of the largest size, %s uses %d MiB of memory, want at most %d MiB",
					name(smallMember), most>>20, allowed>>20))
			}
		}
		peak <- most
	}()
	return func() {
		cancel()
		if most := <-peak; most > 0 {
			r.say("%s used at most %d MiB", name(smallMember), most>>20)
		} else {
			r.say("LEFT OUT: the memory check, because this system has no /proc")
		}
	}
}

// anonymousMemory returns the resident bytes of a process that the kernel cannot reclaim, or 0 if that is unknown.
func anonymousMemory(pid int) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // the process may have been killed
	_, field, _ := strings.Cut(string(text), "RssAnon:")
	var kilobytes int64
	_, _ = fmt.Sscan(field, &kilobytes)
	return kilobytes << 10
}
