package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxRounds limits how often a command is proposed when the state that it was built from keeps changing, for example because parents
// finish.
const maxRounds = 4

// Enqueue adds tasks. A retry with a request ID gets the recorded results, except for the tasks that their queue had no room for.
func (s *taskService) Enqueue(ctx context.Context, req *pb.EnqueueRequest) (*pb.EnqueueResponse, error) {
	if err := checkIdempotencyFields(req); err != nil {
		return nil, err
	}
	if req.GetDigest() != 0 {
		if len(req.GetTasks()) == 0 {
			return s.checkDigestOnly(ctx, req)
		}
		if _, err := s.checkDigest(ctx, req); err != nil {
			return nil, err
		}
	}
	reply, replayed, err := s.enqueueParts(ctx, req)
	if err != nil {
		return nil, node.NeverRefused(ctx, err)
	}
	for _, part := range replayed {
		if err := s.enqueueRemainder(ctx, part); err != nil {
			return nil, node.NeverRefused(ctx, err)
		}
	}
	hideHolders(permit.From(ctx), req.GetTasks(), reply)
	return &pb.EnqueueResponse{Results: reply}, nil
}

// enqueueParts splits a request into parts that each fit in one log entry and are individually idempotent, and proposes them concurrently.
func (s *taskService) enqueueParts(ctx context.Context, req *pb.EnqueueRequest) (reply []*pb.EnqueueResult, replayed []replayedPart, _ error) {
	tasks, err := s.limits.NewTasks(req.GetTasks())
	if err != nil {
		return nil, nil, err
	}
	if err := message.SetAddedBy(tasks, req.GetTasks(), func() uint32 { return featureLevel(s.node) }); err != nil {
		return nil, nil, err
	}
	if err := s.checkRetryAge(ctx, req); err != nil {
		return nil, nil, err
	}
	leasesOfCaller(ctx, s.node).markTasks(tasks, req.GetTasks())
	call := enqueueCall{req: req}
	if req.GetDigest() != 0 && featureLevel(s.node) >= task.LevelEnqueueDigest {
		call.digest = req.GetDigest()
	}
	var cs []task.Command
	var sizes []int
	for rest := tasks; len(rest) > 0; {
		n := message.NextPart(rest)
		cs = append(cs, call.command(len(sizes), rest[:n]))
		sizes, rest = append(sizes, n), rest[n:]
	}
	results, err := node.Submit(ctx, s.node, cs, false)
	if err != nil {
		return nil, nil, node.OnceMore(err, req.GetRequestId() != "")
	}
	reply = newEnqueueReply(len(tasks))
	at := 0
	for part, n := range sizes {
		if isOtherInput(results[part].Items, call.digest) { // a concurrent request has used the ID since checkDigest
			return nil, nil, fault.ErrMixedUp
		}
		if err := s.completePart(ctx, &call, part, tasks[at:at+n], results[part], reply[at:at+n]); err != nil {
			return nil, nil, node.OnceMore(err, req.GetRequestId() != "")
		}
		if id := req.GetRequestId(); id != "" && results[part].Replayed {
			replayed = append(replayed, replayedPart{message.RequestPart(id, part), req.GetTasks()[at : at+n], reply[at : at+n]})
		}
		at += n
	}
	message.Reuse(tasks) // all parts have been applied, so no command refers to the tasks
	return reply, replayed, nil
}

// replayedPart is a part of a request whose results were recorded under a request ID.
type replayedPart struct {
	id    string
	tasks []*pb.NewTask
	reply []*pb.EnqueueResult
}

// remainder returns the tasks that their queue had no room for. Their request ID depends only on the recorded response, so every retry
// derives the same request, and no task is enqueued twice. Every server version must derive it in the same way.
func (p replayedPart) remainder() (rest replayedPart) {
	recorded := []byte(p.id)
	for i, r := range p.reply {
		switch r.GetError().GetReason() {
		case "queue_full", "quota_exceeded", "draining":
			rest.tasks, rest.reply = append(rest.tasks, p.tasks[i]), append(rest.reply, r)
		case "":
			recorded = append(recorded, r.GetTaskId()...)
		}
	}
	rest.id = fmt.Sprintf("%x", sha256.Sum256(recorded))
	return rest
}

// enqueueRemainder enqueues the remainder of a part and updates its results. It first replays the remainders of earlier retries.
func (s *taskService) enqueueRemainder(ctx context.Context, p replayedPart) error {
	for p = p.remainder(); len(p.tasks) > 0; p = p.remainder() {
		reply, replayed, err := s.enqueueParts(ctx, &pb.EnqueueRequest{Tasks: p.tasks, RequestId: p.id})
		if _, overQuota := errors.AsType[*task.QuotaError](err); overQuota || errors.Is(err, raftfsm.ErrNoMemory) {
			return nil // the recorded refusals stand, because an error would hide the tasks that were accepted
		}
		if err != nil {
			return err
		}
		for i, r := range reply {
			p.reply[i].TaskId, p.reply[i].Existing, p.reply[i].Error = r.GetTaskId(), r.GetExisting(), r.GetError()
		}
		if len(replayed) == 0 {
			break
		}
	}
	return nil
}

// checkIdempotencyFields validates the request ID or producer sequence. A request with neither is applied again if it is sent again.
func checkIdempotencyFields(req *pb.EnqueueRequest) error {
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
	case req.GetDigest() != 0 && req.GetRequestId() == "":
		return fault.Invalid("digest requires request_id, with which it is remembered")
	case req.GetAckedBelow() > req.GetSequence():
		return fault.Invalid("acked_below must not be above sequence")
	}
	return nil
}

// maxClockSkew is the allowed difference between the cluster's clock and the clock that set first_sent_at.
const maxClockSkew = time.Minute

// checkRetryAge rejects a retry that is so late that the original request may have been applied and its request ID forgotten.
func (s *taskService) checkRetryAge(ctx context.Context, req *pb.EnqueueRequest) error {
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
		if !v.HasResponse(request) && v.MayHaveForgotten(request.ID, first-maxClockSkew.Microseconds()) {
			return fault.New(codes.FailedPrecondition, "request_forgotten", "the request was first sent at %s, "+
				"too long ago to know whether it was applied: check whether its tasks exist, and if not, "+
				"use a new request_id", req.GetFirstSentAt().AsTime().Format(time.RFC3339))
		}
		return nil
	})
}

// enqueueCall builds the commands of one Enqueue request.
type enqueueCall struct {
	req    *pb.EnqueueRequest
	digest uint64 // the request's, if the cluster can record it
}

// command returns the command for one part of the request.
func (c *enqueueCall) command(part int, tasks []task.NewTask) task.Command {
	return node.Once(message.RequestPart(c.req.GetRequestId(), part), &task.Enqueue{
		Producer: c.req.GetProducerId(), Sequence: c.req.GetSequence(), AckedBelow: c.req.GetAckedBelow(), Part: uint32(part), Tasks: tasks,
		Digest: c.digest,
	})
}

// newEnqueueReply returns n empty results, allocated together.
func newEnqueueReply(n int) []*pb.EnqueueResult {
	slab := make([]pb.EnqueueResult, n)
	reply := make([]*pb.EnqueueResult, n)
	for i := range slab {
		reply[i] = &slab[i]
	}
	return reply
}

// completePart converts the result of a part to the results of its tasks. If a task depends on a parent that is no longer live, the state
// machine rejects the whole part and records nothing. completePart then proposes the part again, with the parents' outcomes from the
// history, and without the tasks whose dependencies can no longer be satisfied.
func (s *taskService) completePart(
	ctx context.Context, call *enqueueCall, part int, tasks []task.NewTask, res task.Result, reply []*pb.EnqueueResult,
) error {
	var refusals map[int]error
	for round := 1; res.Code == task.ResolveAgain && round < maxRounds; round++ {
		open, refused, err := s.resolve(ctx, tasks)
		if err != nil {
			return err
		}
		// Propose even if no task is left, because a retried request has a recorded result.
		results, err := node.Submit(ctx, s.node, []task.Command{call.command(part, open)}, false)
		if err != nil {
			return err
		}
		res, refusals = results[0], refused
	}
	// This is a retry, and the original request left out some tasks. Resolve the parents again to find out which.
	if refusals == nil && res.Code == task.OK && len(res.Items) != len(tasks) {
		var err error
		if _, refusals, err = s.resolve(ctx, tasks); err != nil {
			return err
		}
	}
	return fillResults(s.node, tasks, res, reply, refusals)
}

// fillResults sets the results of a part's tasks from the command's result, and from refusals for the tasks that were not proposed. A
// recorded result may cover all tasks, if the original request proposed them all. In that case refusals is ignored.
func fillResults(n node.Inspector, tasks []task.NewTask, res task.Result, reply []*pb.EnqueueResult, refusals map[int]error) error {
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
			r.TaskId, r.Error = "", full.refusal(&tasks[i])
		case task.UniqueTaken:
			r.Existing, r.Error = true, fault.Part(keyTaken(n, &tasks[i], item.ID))
		case task.QuotaExceeded:
			r.Error = full.overQuota(tasks[i].Refusal())
		case task.Draining:
			r.Error = fault.Part(fault.New(codes.FailedPrecondition, "draining",
				"queue %q is being drained: it accepts no new tasks until it is resumed", tasks[i].Queue))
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
	case task.OK, task.UniqueTaken: // fillResults describes the key
	case task.Existing:
		r.Existing = true
	case task.NoSuchBatch, task.BatchClosed:
		r.Error = fault.Part(&fault.Batch{Code: item.Code})
	default:
		r.Error = fault.Part(&fault.Task{ID: item.ID, Code: item.Code})
	}
}

// resolve adds the outcomes of finished parents to the tasks. It returns the tasks that can be enqueued, and an error for each task with a
// parent that does not exist or can no longer complete.
func (s *taskService) resolve(ctx context.Context, tasks []task.NewTask) (open []task.NewTask, refusals map[int]error, err error) {
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		k := newParentResolver(v, maxParentResultBytes)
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

func (f *fullQueues) overQuota(why error) *pb.Status {
	if !errors.Is(why, f.quota) {
		f.quota, f.quotaStatus = why, fault.Part(why)
	}
	return f.quotaStatus
}

// refusal returns the queue_full status for a task, including its queue's current usage.
func (f *fullQueues) refusal(t *task.NewTask) *pb.Status {
	full := f.byName[t.Queue]
	if full == nil {
		full = &fullQueue{}
		f.node.Machine(func(m *task.Machine) { full.Queue, _ = m.Queue(t.Queue) })
		full.status = fault.Part(queueFull(&full.Queue, "wait for tasks to finish, or raise the limit with 'rowlock queue set'"))
		if f.byName == nil {
			f.byName = map[string]*fullQueue{}
		}
		f.byName[t.Queue] = full
	}
	if limit := full.Settings.MaxBytes; limit > 0 && uint64(len(t.Payload)) > limit { // the outbox's relay recognizes this wording
		return fault.Part(queueFull(&full.Queue,
			fmt.Sprintf("a payload of %d bytes can never fit: make it smaller, or raise the limit with 'rowlock queue set'", len(t.Payload))))
	}
	return full.status
}

func queueFull(q *task.Queue, remedy string) error {
	var fill []string
	if limit := q.Settings.MaxTasks; limit > 0 {
		fill = append(fill, fmt.Sprintf("%d of at most %d tasks (max_tasks)", liveTasks(q), limit))
	}
	if limit := q.Settings.MaxBytes; limit > 0 {
		fill = append(fill, fmt.Sprintf("%d of at most %d bytes of payloads (max_bytes)", q.Bytes, limit))
	}
	problem, limit := "is full", q.Settings
	if (limit.MaxTasks == 0 || liveTasks(q) < limit.MaxTasks) && (limit.MaxBytes == 0 || q.Bytes < limit.MaxBytes) {
		problem = "has too little free capacity" // the queue is not completely full
	}
	return fault.New(codes.ResourceExhausted, "queue_full", "queue %q %s: it has %s; %s", q.Name, problem, strings.Join(fill, " and "), remedy)
}

// liveTasks returns the number of tasks that count toward a queue's max_tasks.
func liveTasks(q *task.Queue) uint64 {
	return q.Live[task.Scheduled] + q.Live[task.Blocked] + q.Live[task.Pending] + q.Live[task.Running]
}
