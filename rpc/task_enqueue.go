package rpc

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxRounds is how often a command is proposed when what it follows from changes while it is on its way, as when parents finish.
const maxRounds = 4

// Enqueue accepts tasks. The call is cut into parts, each of which fits into one entry of the log and is idempotent by
// itself; the parts are proposed together.
func (s *taskService) Enqueue(ctx context.Context, req *pb.EnqueueRequest) (*pb.EnqueueResponse, error) {
	if err := checkIdentity(req); err != nil {
		return nil, err
	}
	tasks, err := s.limits.NewTasks(req.GetTasks())
	if err != nil {
		return nil, err
	}
	if err := message.SetAddedBy(tasks, req.GetTasks(), func() uint32 { return featureLevel(s.node) }); err != nil {
		return nil, err
	}
	if err := s.checkMemory(ctx, req); err != nil {
		return nil, err
	}
	call := enqueueCall{req: req}
	var cs []task.Command
	var sizes []int
	for rest := tasks; len(rest) > 0; {
		n := message.NextPart(rest)
		cs = append(cs, call.command(len(sizes), rest[:n]))
		sizes, rest = append(sizes, n), rest[n:]
	}
	results, err := node.Submit(ctx, s.node, cs, false)
	if err != nil {
		return nil, node.OnceMore(err, req.GetRequestId() != "")
	}
	reply := newEnqueueReply(len(tasks))
	at := 0
	for part, n := range sizes {
		if err := s.settle(ctx, &call, part, tasks[at:at+n], results[part], reply[at:at+n]); err != nil {
			return nil, node.OnceMore(err, req.GetRequestId() != "")
		}
		at += n
	}
	message.Reuse(tasks) // every part has been answered, so that no command has them any more
	return &pb.EnqueueResponse{Results: reply}, nil
}

// checkIdentity checks what makes a call idempotent. Without it, a call that is sent twice is executed twice.
func checkIdentity(req *pb.EnqueueRequest) error {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return err
	}
	switch {
	case req.GetProducerId() != 0 && req.GetRequestId() != "":
		return fault.Invalid("producer_id and request_id are mutually exclusive")
	case req.GetProducerId() != 0 && req.GetSequence() == 0:
		return fault.Invalid("sequence is required with producer_id: 1, 2, 3 and so on")
	case req.GetProducerId() == 0 && req.GetSequence() != 0:
		return fault.Invalid("producer_id is required with sequence")
	case req.GetAckedBelow() > req.GetSequence():
		return fault.Invalid("acked_below must not be above sequence")
	}
	return nil
}

// clockDoubt is how far the clock of who says when a call was first made may be from the cluster's.
const clockDoubt = time.Minute

// checkMemory refuses a call that is repeated so late that an earlier one may have been executed and forgotten.
func (s *taskService) checkMemory(ctx context.Context, req *pb.EnqueueRequest) error {
	first, err := message.Moment("", "first_sent_at", req.GetFirstSentAt())
	if err != nil || first == 0 {
		return err
	}
	if req.GetRequestId() == "" {
		return fault.Invalid("first_sent_at requires request_id, which identifies a retried request")
	}
	request := &task.Request{ID: req.GetRequestId(), Command: &task.Enqueue{}}
	if err := node.Scope(ctx, s.node, request); err != nil {
		return err
	}
	return s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if !v.HasResponse(request) && v.MayHaveForgotten(request.ID, first-clockDoubt.Microseconds()) {
			return fault.New(codes.FailedPrecondition, "request_forgotten", "the request was first sent at %s, "+
				"too long ago to know whether it was applied: check whether its tasks exist, and if not, "+
				"use a new request_id", req.GetFirstSentAt().AsTime().Format(time.RFC3339))
		}
		return nil
	})
}

// enqueueCall makes the commands of one call.
type enqueueCall struct{ req *pb.EnqueueRequest }

// command is one part of the call.
func (c *enqueueCall) command(part int, tasks []task.NewTask) task.Command {
	return node.Once(message.RequestPart(c.req.GetRequestId(), part), &task.Enqueue{
		Producer: c.req.GetProducerId(), Sequence: c.req.GetSequence(), AckedBelow: c.req.GetAckedBelow(), Part: uint32(part), Tasks: tasks,
	})
}

// newEnqueueReply makes n results at once.
func newEnqueueReply(n int) []*pb.EnqueueResult {
	slab := make([]pb.EnqueueResult, n)
	reply := make([]*pb.EnqueueResult, n)
	for i := range slab {
		reply[i] = &slab[i]
	}
	return reply
}

// settle turns the result of a part into the answers to its tasks. The machine refuses a part as a whole, and remembers
// nothing, if a task waits for a parent that has finished: then the part is proposed again with what the history says,
// and without the tasks whose parents can't complete any more.
func (s *taskService) settle(
	ctx context.Context, call *enqueueCall, part int, tasks []task.NewTask, res task.Result, reply []*pb.EnqueueResult,
) error {
	var refusals map[int]error
	for round := 1; res.Code == task.ResolveAgain && round < maxRounds; round++ {
		open, refused, err := s.resolve(ctx, tasks)
		if err != nil {
			return err
		}
		// Even with no task left: if this call is a repeat, its answer is on record.
		results, err := node.Submit(ctx, s.node, []task.Command{call.command(part, open)}, false)
		if err != nil {
			return err
		}
		res, refusals = results[0], refused
	}
	if refusals == nil && res.Code == task.OK && len(res.Items) != len(tasks) { // on record, of a part that was resolved
		var err error
		if _, refusals, err = s.resolve(ctx, tasks); err != nil {
			return err
		}
	}
	return answer(s.node, tasks, res, reply, refusals)
}

// answer fills in the answers to a part: those of the machine, and the refusals of tasks that weren't proposed. An
// answer on record may be to the part as it was when it was first proposed, with all its tasks.
func answer(n node.Inspector, tasks []task.NewTask, res task.Result, reply []*pb.EnqueueResult, refusals map[int]error) error {
	if err := res.Code.Err(); err != nil {
		return err
	}
	switch len(res.Items) {
	case len(reply):
		refusals = nil
	case len(reply) - len(refusals):
	default:
		return fault.ErrMixedUp
	}
	next, full := 0, fullQueues{node: n}
	for i, r := range reply {
		if err := refusals[i]; err != nil {
			r.Error = fault.Part(err)
			continue
		}
		item := &res.Items[next]
		setResult(r, item)
		switch item.Code {
		case task.QueueFull:
			r.TaskId, r.Error = "", full.refusal(tasks[i].Queue)
		case task.Draining:
			r.Error = fault.Part(fault.New(codes.FailedPrecondition, "draining", "queue %q is being drained: "+
				"it accepts no new tasks until it is resumed", tasks[i].Queue))
		}
		next++
	}
	return nil
}

func setResult(r *pb.EnqueueResult, item *task.Item) {
	if item.ID != 0 {
		r.TaskId = item.ID.String()
	}
	switch item.Code {
	case task.OK:
	case task.Existing:
		r.Existing = true
	case task.NoSuchBatch, task.BatchClosed:
		r.Error = fault.Part(&fault.Batch{Code: item.Code})
	default:
		r.Existing = item.Code == task.UniqueTaken
		r.Error = fault.Part(&fault.Task{ID: item.ID, Code: item.Code})
	}
}

// resolve looks in the history for the parents that aren't live. What became of them is carried; tasks with a
// parent that is nowhere, or can't complete any more, are refused. It returns the tasks that are left.
func (s *taskService) resolve(ctx context.Context, tasks []task.NewTask) (open []task.NewTask, refusals map[int]error, err error) {
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		k := newKinReader(v, maxCarried)
		open, refusals = make([]task.NewTask, 0, len(tasks)), map[int]error{}
		for i := range tasks {
			refusal, err := k.resolve(&tasks[i])
			if err != nil {
				return err
			}
			if refusal != nil {
				refusals[i] = refusal
				continue
			}
			open = append(open, tasks[i])
		}
		return nil
	})
	return open, refusals, err
}

// fullQueues words the refusals of a call's tasks, once for each queue.
type fullQueues struct {
	node   node.Inspector
	worded map[string]*pb.Status
}

// refusal is the refusal of a task, with how full its queue is now.
func (f *fullQueues) refusal(name string) *pb.Status {
	if s := f.worded[name]; s != nil {
		return s
	}
	if f.worded == nil {
		f.worded = map[string]*pb.Status{}
	}
	var q task.Queue
	f.node.Machine(func(m *task.Machine) { q, _ = m.Queue(name) })
	f.worded[name] = fault.Part(queueFull(&q))
	return f.worded[name]
}

func queueFull(q *task.Queue) error {
	var fill []string
	if most := q.Settings.MaxTasks; most > 0 {
		fill = append(fill, fmt.Sprintf("%d of at most %d tasks (max_tasks)", liveTasks(q), most))
	}
	if most := q.Settings.MaxBytes; most > 0 {
		fill = append(fill, fmt.Sprintf("%d of at most %d bytes of payloads (max_bytes)", q.Bytes, most))
	}
	lacks, most := "is full", q.Settings
	if (most.MaxTasks == 0 || liveTasks(q) < most.MaxTasks) && (most.MaxBytes == 0 || q.Bytes < most.MaxBytes) {
		lacks = "has too little free capacity" // although there is some
	}
	return fault.New(codes.ResourceExhausted, "queue_full",
		"queue %q %s: it has %s; wait for tasks to finish, or raise the limit with 'rowlock queue set'",
		q.Name, lacks, strings.Join(fill, " and "))
}

// liveTasks is how many tasks count for a queue's max_tasks.
func liveTasks(q *task.Queue) uint64 {
	return q.Live[task.Scheduled] + q.Live[task.Blocked] + q.Live[task.Pending] + q.Live[task.Running]
}
