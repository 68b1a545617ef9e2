package operations

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Service implements rowlock.v1.OperationService.
type Service struct {
	pb.UnimplementedOperationServiceServer
	node node.Lessor
	now  func() time.Time
}

// New returns the service. It evaluates filters at the time that now returns.
func New(n node.Lessor, now func() time.Time) *Service {
	return &Service{node: n, now: now}
}

// StartOperation validates and stores the plan of a new operation.
func (s *Service) StartOperation(ctx context.Context, req *pb.StartOperationRequest) (*pb.StartOperationResponse, error) {
	sel, err := s.selection(ctx, req.GetAction(), req.GetSelection())
	if err != nil {
		return nil, err
	}
	plan, err := operationPlan(sel, req)
	if err != nil {
		return nil, err
	}
	if plan.CanaryWait > 0 && plan.Expected == 0 {
		counted := search.New(s.node, sel.scan(), sel.filter, s.now())
		if plan.Expected, _, err = counted.Count(ctx, search.Until(ctx), 0, nil); err != nil {
			return nil, err
		}
	}
	if plan.Cause, err = s.cause(ctx, sel); err != nil {
		return nil, err
	}
	start := &task.StartOperation{Plan: plan, Team: access.From(ctx).TeamIn(plan.Queue)}
	res, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), start), false)
	if err != nil {
		return nil, err
	}
	if len(res.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	op, err := s.read(ctx, res.Items[0].ID)
	if err != nil {
		return nil, err
	}
	return &pb.StartOperationResponse{Operation: op}, nil
}

// selection validates and authorizes a selection. Its queue must exist, so that a misspelled name
// is not mistaken for an empty result.
func (s *Service) selection(ctx context.Context, action pb.Operation_Action, in *pb.Selection) (*selection, error) {
	sel, err := newSelection(action, in)
	if err != nil {
		return nil, err
	}
	if sel.within, err = permit.From(ctx).Search(sel.queue, sel.filter); err != nil {
		return nil, err
	}
	return sel, s.checkQueueExists(ctx, sel.queue)
}

func (s *Service) checkQueueExists(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	return s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if _, ok := v.Queue(name); !ok {
			return fault.NotFound("no queue %q", name)
		}
		return nil
	})
}

func noOperation(id task.ID) error {
	return fault.NotFound("no operation %s: it never existed or is no longer kept", id)
}

func (s *Service) read(ctx context.Context, id task.ID) (out *pb.Operation, err error) {
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Operation(v, id); err != nil {
			return err
		}
		op, ok := v.Operation(id)
		if !ok {
			return noOperation(id)
		}
		out = s.explained(ctx, v, &op)
		return nil
	})
	return out, err
}

// explained is like View, but also says why the operation's canary tasks have not started.
func (s *Service) explained(ctx context.Context, v *raftfsm.View, op *task.Operation) *pb.Operation {
	out := View(op)
	if out.GetMessage() == "" {
		caller := permit.From(ctx)
		out.Message = diagnosis.CanaryDelay(v, s.node.Sessions(), op, caller.Views, caller.Reads)
	}
	return out
}

// GetOperation returns an operation with its progress.
func (s *Service) GetOperation(ctx context.Context, req *pb.GetOperationRequest) (*pb.GetOperationResponse, error) {
	id, err := operationID(req.GetId())
	if err != nil {
		return nil, err
	}
	op, err := s.read(ctx, id)
	if err != nil {
		return nil, err
	}
	return &pb.GetOperationResponse{Operation: op}, nil
}

// ListOperations returns a page of the operations that the caller may see, newest first.
func (s *Service) ListOperations(ctx context.Context, req *pb.ListOperationsRequest) (*pb.ListOperationsResponse, error) {
	query := page.Hash(nil)
	if req.GetUnfinished() {
		query = page.Hash(nil, "unfinished")
	}
	out := &pb.ListOperationsResponse{}
	views := map[task.ID]*pb.Operation{} // made while the state is locked
	var err error
	out.NextCursor, err = page.Filtered[task.Operation]{
		Kind: page.Operations, Query: query,
		Fetch: func(v *raftfsm.View, after page.Cursor, limit int) []task.Operation {
			if req.GetUnfinished() {
				return unfinishedBefore(v, task.ID(after.A), limit)
			}
			return v.Operations(task.ID(after.A), limit)
		},
		Advance: func(at *page.Cursor, item *task.Operation) { at.A = uint64(item.ID) },
		Visible: func(v *raftfsm.View, item *task.Operation) (bool, error) {
			if !permit.From(ctx).CoversOperation(item) {
				return false, nil
			}
			views[item.ID] = s.explained(ctx, v, item)
			return true, nil
		},
		Add: func(item *task.Operation) bool {
			out.Operations = append(out.Operations, views[item.ID])
			return true
		},
	}.Read(ctx, s.node, req)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// unfinishedBefore returns a page of the unfinished operations, newest first.
func unfinishedBefore(v *raftfsm.View, before task.ID, limit int) []task.Operation {
	ops := slices.DeleteFunc(v.UnfinishedOperations(), func(op task.Operation) bool { return before != 0 && op.ID >= before })
	slices.Reverse(ops)
	return ops[:min(limit, len(ops))]
}

// AbortOperation ends an operation. The changes that it has made remain.
func (s *Service) AbortOperation(ctx context.Context, req *pb.AbortOperationRequest) (*pb.AbortOperationResponse, error) {
	id, err := operationID(req.GetId())
	if err != nil {
		return nil, err
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	res, err := node.Submit(ctx, s.node, []task.Command{node.Once(req.GetRequestId(), &task.AbortOperation{ID: id})}, false)
	if err != nil {
		return nil, err
	}
	switch code := res[0].Code; code {
	case task.OK, task.WrongState:
		op, err := s.read(ctx, id)
		if err == nil && code != task.OK {
			err = &fault.Operation{Op: op}
		}
		if err != nil {
			return nil, err
		}
		return &pb.AbortOperationResponse{Operation: op}, nil
	case task.NoSuchOperation:
		return nil, noOperation(id)
	default:
		return nil, code
	}
}

const (
	maxRate            = 1_000_000 // tasks per second
	minCanaryWait      = 1         // seconds
	maxCanaryWait      = 24 * 3600
	defaultCanaryWait  = 300
	defaultCanaryShare = 10 // percent
	// countExamples is the number of example tasks that CountOperation returns.
	countExamples = 5
)

func operationPlan(sel *selection, req *pb.StartOperationRequest) (plan task.OperationPlan, err error) {
	plan = task.OperationPlan{
		Action: sel.action, Queue: sel.queue, Kind: sel.kind, States: sel.states, Filter: sel.where, Exclude: sel.exclude,
		Name: req.GetName(), Expected: req.GetExpected(), Rate: req.GetRate(), KeepDependencies: sel.action == task.OperationRetry,
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return plan, err
	}
	if err := message.CheckLength("", "name", plan.Name, message.MaxName); err != nil {
		return plan, err
	}
	if plan.Rate > maxRate {
		return plan, fault.Invalid("rate must be at most %d tasks per second, or 0 for as fast as possible, not %d", maxRate, plan.Rate)
	}
	if req.GetCanary() == nil {
		return plan, nil
	}
	return plan, setCanary(&plan, req.GetCanary())
}

func setCanary(plan *task.OperationPlan, in *pb.Canary) error {
	if plan.Action != task.OperationRetry {
		return fault.Invalid("canary applies only to retry")
	}
	wait := in.GetWaitSeconds()
	if wait == 0 {
		wait = defaultCanaryWait
	}
	if !(wait >= minCanaryWait && wait <= maxCanaryWait) {
		return fault.Invalid("canary.wait_seconds must be %d to %d", minCanaryWait, maxCanaryWait)
	}
	share := float64(defaultCanaryShare)
	if in.MaxFailedPercent != nil {
		share = in.GetMaxFailedPercent()
	}
	if !(share >= 0 && share <= 100) {
		return fault.Invalid("canary.max_failed_percent must be 0 to 100")
	}
	plan.CanaryWait = task.Duration(wait * 1e6)
	plan.CanaryFailures = uint16(math.Round(share * 10))
	return nil
}

// operationID parses an operation ID, which has the same format as a task ID.
func operationID(s string) (task.ID, error) {
	if s == "" {
		return 0, fault.Invalid("id is required: an operation's ID")
	}
	id, err := task.ParseID(s)
	if err != nil {
		return 0, fault.Invalid(
			"id %q is not an operation ID: want 13 characters of Crockford base32, as printed by 'rowlock operation list'", message.Clip(s))
	}
	return id, nil
}

// operationActions and operationStates map the state machine's values to the API's enums.
var (
	operationActions = [...]pb.Operation_Action{
		task.OperationCancel: pb.Operation_cancel,
		task.OperationRetry:  pb.Operation_retry,
		task.OperationDelete: pb.Operation_delete,
	}
	operationStates = [...]pb.Operation_State{
		task.OperationRunning: pb.Operation_running,
		task.OperationWaiting: pb.Operation_waiting_canary,
		task.OperationDone:    pb.Operation_done,
		task.OperationAborted: pb.Operation_aborted,
		task.OperationStopped: pb.Operation_stopped,
	}
)

// View converts an operation to its API message.
func View(op *task.Operation) *pb.Operation {
	out := &pb.Operation{
		Id: op.ID.String(), Action: operationActions[op.Action], Name: op.Name, Rate: op.Rate, State: operationStates[op.State],
		Selection: &pb.Selection{Queue: op.Queue, Kind: op.Kind, Where: op.Filter},
		Expected:  op.Expected, Visited: op.Visited, Matched: op.Matched, Changed: op.Changed, Skipped: op.Skipped, Failed: op.Failed,
		StartedAt: message.Timestamp(op.StartedAt), UpdatedAt: message.Timestamp(op.UpdatedAt), EndedAt: message.Timestamp(op.EndedAt), NextAt: message.Timestamp(op.NextAt),
		Stage: uint32(op.Stage), CanaryTasks: op.CanaryTasks, CanaryFailed: op.CanaryFailed, Message: operationMessage(op),
	}
	for _, st := range op.States {
		out.Selection.States = append(out.Selection.States, message.States[st])
	}
	if op.Excluded > 0 {
		out.Excluded = new(op.Excluded)
	}
	if op.Cause != "" {
		out.Cause = new(op.Cause)
	}
	if op.KeepDependencies {
		out.Selection.KeepDependencies = new(true)
		out.DependencyFailed = new(op.Guarded.DependencyFailed)
		out.KeyHeld = ifAny(op.Guarded.KeyHeld)
		out.Outdated = ifAny(op.Guarded.KeyOutdated)
	}
	if op.CanaryWait > 0 {
		percent := float64(op.CanaryFailures) / 10
		out.Canary = &pb.Canary{WaitSeconds: message.Seconds(op.CanaryWait), MaxFailedPercent: &percent}
	}
	for _, e := range op.Errors {
		out.Errors = append(out.Errors, &pb.OperationError{TaskId: e.ID.String(), Error: fault.Part(operationFault(e))})
	}
	return out
}

// ifAny returns a pointer to n, or nil if n is 0.
func ifAny(n uint64) *uint64 {
	if n == 0 {
		return nil
	}
	return &n
}

// operationMessage explains why an operation stopped.
func operationMessage(op *task.Operation) string {
	switch {
	case op.Why != "":
		return op.Why
	case op.State == task.OperationStopped && op.CanaryTasks == 1:
		return "the canary task failed again; the remaining tasks were not retried"
	case op.State == task.OperationStopped:
		return fmt.Sprintf("%d of the first %s failed again, which is more than %g%%; the remaining tasks were not retried",
			op.CanaryFailed, diagnosis.CountOf(op.CanaryTasks, "task"), float64(op.CanaryFailures)/10)
	}
	return ""
}

// operationFault explains why an operation did not change a task.
func operationFault(e task.OperationError) error {
	if e.Code == task.Invalid {
		return fault.Invalid("cannot evaluate the filter for this task: it is too expensive, or the payload is unreadable")
	}
	if e.Code == task.DependencyFailed {
		return fault.New(codes.FailedPrecondition, "dependency_failed",
			"it remains a dead letter because a dependency failed after the operation started: retry the dependency first, "+
				"or retry this task by ID with keep_dependencies=false (--keep-dependencies=false)")
	}
	return &fault.Task{ID: e.ID, Code: e.Code, State: e.State}
}
