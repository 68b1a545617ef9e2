package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file serves ImportTasks, which adds tasks that were exported from this cluster or another.
//
// An imported task keeps its ID if it can. Otherwise it is moved to another ID (import_id.go),
// and the references to it are translated, including those in journals (import_journal.go).
// These decisions need the history of finished tasks, so they are made before the proposal:
//
//  1. newImport validates the request, and orders its tasks so that parents come first.
//  2. prepare builds the command for one part from a view of the state.
//  3. importPart proposes the command. If the state machine finds that the view is out of date, it
//     returns task.ResolveAgain, and the part is prepared again.
//  4. fillResults converts the results, and retryCollisions repeats the import of the tasks whose
//     IDs were taken in the meantime.
//
// A large request is split into parts, each of which is proposed as one command. A round is one
// attempt to prepare and propose a part.
//
// A part is represented as a list of indexes into the request's tasks. In the functions that take
// one, indexes[i], the command's Tasks[i] and the result's Items[i] all refer to the same task. For
// example, if a request needs two parts:
//
//	index in the request   0    1    2    3
//	ID                     30   10   40   20
//
//	order by ID            [1 3 0 2]
//	part 0                 [1 3]   its Tasks[1] has ID 20, and its Items[1] fills results[3]
//	part 1                 [0 2]

// maxImportRounds limits how often a part of an import is proposed when the state changes after it
// was prepared, usually because of concurrent imports.
const maxImportRounds = 32

// ImportTasks imports exported tasks. It sorts them by ID, so that parents precede their children,
// and splits them into individually idempotent parts. The parts are proposed sequentially, because
// preparing each depends on the result of the previous one.
func (s *Service) ImportTasks(
	ctx context.Context,
	req *pb.ImportTasksRequest,
) (*pb.ImportTasksResponse, error) {
	call, err := s.newImport(req)
	if err != nil {
		return nil, err
	}
	if err := s.advanceTimeFor(ctx, call); err != nil {
		return nil, err
	}

	rest := call.order
	for part := 0; len(rest) > 0; part++ {
		count := call.nextPartLength(rest)
		if err := s.importPart(ctx, call, part, rest[:count]); err != nil {
			return nil, err
		}
		rest = rest[count:]
	}
	return &pb.ImportTasksResponse{Results: call.results}, nil
}

// advanceTimeFor brings the state time up to date if an imported ID seems to be in the future.
//
// The highest ID that an import may use grows with the state time, and the state time advances only
// when a log entry is applied. In an idle cluster it is still the time of the last entry, so a
// valid, recent ID can seem too high, and its task would be moved to another ID needlessly.
// Committing an empty command advances the time.
func (s *Service) advanceTimeFor(ctx context.Context, call *importCall) error {
	ahead := false
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		ahead = slices.ContainsFunc(call.order, func(index int) bool {
			return v.IsAhead(call.tasks[index].ID)
		})
		return nil
	})
	if err != nil || !ahead {
		return err
	}
	return s.advanceCounters(ctx, &task.AdvanceCounters{})
}

// advanceCounters commits a command that precedes an import. It is not audited, so that the
// request's audit record goes with the imported tasks.
func (s *Service) advanceCounters(ctx context.Context, cmd *task.AdvanceCounters) error {
	_, err := node.Submit(node.Noted(ctx), s.node, []task.Command{cmd}, false /* urgent */)
	return err
}

// importCall is a validated ImportTasks request, with its results so far.
//
// Invariant: results[i] is the result of tasks[i], and both are in the order of the request.
type importCall struct {
	requestID string // empty if the request has none
	replace   bool   // whether on_conflict is replace
	dryRun    bool
	now       task.Time // when the request was validated

	tasks   []message.ImportItem // with their original IDs
	results []*pb.ImportResult
	order   []int // indexes of the tasks to propose, sorted by ID

	enqueuedAt  map[task.ID]task.Time // by original ID; 0 if unknown
	originalIDs map[task.ID]task.ID   // maps a moved parent's local ID to its ID in the import
	full        fullQueues
}

// newImport validates and converts a request.
func (s *Service) newImport(req *pb.ImportTasksRequest) (*importCall, error) {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	call := &importCall{
		requestID:   req.GetRequestId(),
		dryRun:      req.GetDryRun(),
		now:         s.now().UnixMicro(),
		enqueuedAt:  map[task.ID]task.Time{},
		originalIDs: map[task.ID]task.ID{},
		full:        fullQueues{node: s.node},
	}

	switch onConflict := req.GetOnConflict(); onConflict {
	case pb.ImportTasksRequest_unspecified, pb.ImportTasksRequest_skip:
	case pb.ImportTasksRequest_replace:
		call.replace = true
	default:
		return nil, fault.Invalid("on_conflict %d is unknown: skip or replace", int32(onConflict))
	}

	switch count := len(req.GetTasks()); {
	case count == 0:
		return nil, fault.Invalid("tasks is required: at least one task")
	case count > task.MaxImportTasks:
		return nil, fault.OverLimit("tasks", count, "tasks", task.MaxImportTasks,
			fault.SplitRequest)
	}

	if err := call.addParents(req); err != nil {
		return nil, err
	}
	if err := call.addTasks(req); err != nil {
		return nil, err
	}
	return call, nil
}

// addParents records the enqueue times of the parents that the request describes, by which localID
// recognizes them.
func (c *importCall) addParents(req *pb.ImportTasksRequest) error {
	for i, parent := range req.GetParents() {
		prefix := fmt.Sprintf("parents[%d].", i)
		id, err := message.TaskID(prefix+"id", parent.GetId())
		if err != nil {
			return err
		}
		enqueuedAt, err := message.Moment(prefix, "enqueued_at", parent.GetEnqueuedAt())
		if err != nil {
			return err
		}
		c.enqueuedAt[id] = enqueuedAt
	}
	return nil
}

// addTasks converts the request's tasks, and lists those to propose in c.order. A malformed task
// fails the whole request. A task that is only refused gets an error in its result.
func (c *importCall) addTasks(req *pb.ImportTasksRequest) error {
	count := len(req.GetTasks())
	c.tasks = make([]message.ImportItem, count)
	c.results = make([]*pb.ImportResult, count)

	size := 0
	for i, exported := range req.GetTasks() {
		item := &c.tasks[i]
		if err := message.ImportedTask(item, exported); err != nil {
			return message.InTask(err, i, count)
		}
		result := &pb.ImportResult{Id: item.ID.String()}
		c.results[i] = result
		c.enqueuedAt[item.ID] = item.EnqueuedAt

		if item.Refusal != nil {
			result.Error = fault.Part(item.Refusal)
			continue
		}
		size += message.ImportSize(&item.ImportedTask)
		if item.State.Finished() && !req.GetRerun() {
			refusal := &fault.Import{Code: fault.ErrWasFinished, State: item.State, ID: item.ID}
			result.Error = fault.Part(refusal)
			continue
		}

		wasRunning := item.State == task.Running
		message.Resume(&item.ImportedTask)
		if wasRunning && item.State == task.DeadLetter {
			result.Warning = "a running task that allows one worker death is imported as a dead letter, because it must not start again"
		}
		c.order = append(c.order, i)
	}
	if size > message.MaxBatchBytes {
		return fault.OverLimit("tasks", size, "bytes", message.MaxBatchBytes, fault.SplitRequest)
	}

	slices.SortStableFunc(c.order, func(a, b int) int {
		return cmp.Compare(c.tasks[a].ID, c.tasks[b].ID)
	})
	return nil
}

// nextPartLength returns how many of the tasks fit in the next part. The first always does.
func (c *importCall) nextPartLength(indexes []int) int {
	size := 0
	for i, index := range indexes {
		size += message.ImportSize(&c.tasks[index].ImportedTask)
		if i > 0 && size > message.PartBytes {
			return i
		}
	}
	return len(indexes)
}

// importPart prepares and proposes a part, and repeats both if the state changed in between. A dry
// run only prepares and checks it.
func (s *Service) importPart(
	ctx context.Context,
	call *importCall,
	part int,
	indexes []int,
) error {
	cmd := &task.ImportTasks{Replace: call.replace, Tasks: make([]task.ImportedTask, len(indexes))}
	for range maxImportRounds {
		var predicted []task.Item
		var reservation *task.AdvanceCounters
		err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
			if err := call.prepare(v, cmd, indexes); err != nil {
				return err
			}
			if call.dryRun {
				predicted = v.CheckImport(cmd)
			} else {
				reservation = v.Reserve(cmd.Tasks)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if call.dryRun {
			return call.fillResults(indexes, cmd.Tasks, predicted)
		}

		// If the ID counter has not passed the imported IDs, a concurrent enqueue could be assigned
		// one of them. Advance the counter first, and prepare the part again from the resulting
		// state.
		if reservation != nil {
			if err := s.advanceCounters(ctx, reservation); err != nil {
				return err
			}
			continue
		}

		request := node.Once(message.RequestPart(call.requestID, part), cmd)
		results, err := node.Submit(ctx, s.node, []task.Command{request}, false /* urgent */)
		if err != nil {
			return err
		}
		result := &results[0]
		if result.Code == task.ResolveAgain {
			continue
		}
		if err := result.Code.Err(); err != nil {
			return err
		}

		if err := call.fillResults(indexes, cmd.Tasks, result.Items); err != nil {
			return err
		}
		return s.retryCollisions(ctx, call, part, indexes, cmd.Tasks, result.Items)
	}
	return fault.Unavailable("resolve_again",
		"the import conflicted with concurrent imports %d times: try again", maxImportRounds)
}

// retryCollisions imports tasks again whose IDs were taken after the part was prepared, by a
// concurrent import of unrelated tasks from another cluster.
func (s *Service) retryCollisions(
	ctx context.Context,
	call *importCall,
	part int,
	indexes []int,
	proposed []task.ImportedTask,
	items []task.Item,
) error {
	// TaskExists does not indicate a collision if prepare has already found the task under that ID.
	var suspects []int // positions in the part
	for i := range items {
		foundByPrepare := proposed[i].Found != task.None && proposed[i].ID == items[i].ID
		if items[i].Code == task.TaskExists && !foundByPrepare {
			suspects = append(suspects, i)
		}
	}
	if len(suspects) == 0 {
		return nil
	}

	// A concurrent import may also have added the very same task, which needs no retry.
	var collided []int // indexes into call.tasks
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		for _, i := range suspects {
			existing, ok, err := taskAt(v, items[i].ID)
			if err != nil {
				return err
			}
			if ok && !isSame(&proposed[i], &existing) {
				collided = append(collided, indexes[i])
			}
		}
		return nil
	})
	if err != nil || len(collided) == 0 {
		return err
	}

	// The part number is included in the command's request ID. With the same number, the retry
	// would get the recorded response of the first proposal. The new number is unused, because a
	// request has no more parts than tasks.
	retryPart := part + task.MaxImportTasks
	return s.importPart(ctx, call, retryPart, collided)
}

// prepare builds the command for a part. It looks up the tasks and their parents, both live and
// finished.
func (c *importCall) prepare(v *raftfsm.View, cmd *task.ImportTasks, indexes []int) error {
	// The command carries the ID counter and the import count of this view, so that the state machine
	// can tell whether the lookups below are out of date.
	cmd.Next, cmd.Imports = v.ImportMark()

	// Every round starts from the tasks of the request, with their original IDs.
	for i, index := range indexes {
		imported := &cmd.Tasks[i]
		*imported = c.tasks[index].ImportedTask

		// The enqueue time helps to recognize a task that was already imported. The state machine
		// would replace a future time with its own, so such a time is shifted here.
		imported.EnqueuedAt = shiftToPast(imported.EnqueuedAt, v.Now())
		if _, err := assignID(v, imported); err != nil {
			return err
		}
	}

	// Translate each task's references to other tasks.
	resolver := newParentResolver(v, maxParentResultBytes)
	for i, index := range indexes {
		imported := &cmd.Tasks[i]
		if err := c.prepareRelatives(resolver, imported, &c.tasks[index]); err != nil {
			return err
		}
		if warning := c.retentionWarning(v, imported); warning != "" {
			c.results[index].Warning = warning
		}
	}
	return nil
}

// retentionWarning returns a warning if a task is a dead letter that has outlived its queue's
// retention, or "" otherwise. The text does not name the task, so that clients can report it once
// for many.
func (c *importCall) retentionWarning(v *raftfsm.View, imported *task.ImportedTask) string {
	// The retention of a dead letter without a time starts with the import.
	if imported.State != task.DeadLetter || imported.DiedAt <= 0 {
		return ""
	}

	queue, _ := v.Queue(imported.Queue)
	retention := queue.Settings.DeadLetterRetention
	age := max(c.now, v.Now()) - imported.DiedAt
	if retention == 0 || age < retention {
		return ""
	}
	return fmt.Sprintf(
		"queue %q deletes imported dead letters that are older than its dead letter retention: to keep them, "+
			"raise dead_letter_retention_seconds (rowlock queue set --dead-letter-retention)",
		imported.Queue)
}

// prepareRelatives translates the IDs of a task's parents, and of the task that it retries, to
// their IDs in this cluster. imported is the task in the command, and original is the same task in
// the request.
func (c *importCall) prepareRelatives(
	resolver *parentResolver,
	imported *task.ImportedTask,
	original *message.ImportItem,
) (err error) {
	moved := imported.ID != original.ID
	if moved {
		keepKeys(imported, original.ID)
	}

	if imported.RetryOf != 0 {
		if imported.RetryOf, err = c.localID(resolver, imported.RetryOf, moved); err != nil {
			return err
		}
	}
	if imported.Predecessor != 0 {
		if imported.Predecessor, err = c.localID(resolver, imported.Predecessor, moved); err != nil {
			return err
		}
	}
	if err := c.prepareJournal(resolver, imported, moved); err != nil {
		return err
	}

	// An edge is a dependency on a parent. The translated edges go into a new slice, because the next
	// round needs the original ones. A settled edge is one that the task had already stopped waiting
	// for when it was exported, so it is dropped if its parent is not in this cluster.
	imported.Edges = nil
	imported.DependsOn = nil
	for _, edge := range original.Edges {
		settled := slices.Contains(original.Settled, edge.Parent)
		waitedFor := slices.Contains(original.DependsOn, edge.Parent)
		if edge.Parent, err = c.localID(resolver, edge.Parent, moved); err != nil {
			return err
		}
		found, err := resolver.importedParent(&imported.NewTask, edge.Parent)
		if err != nil {
			return err
		}
		if found || !settled {
			imported.Edges = append(imported.Edges, edge)
		}
		if waitedFor {
			imported.DependsOn = append(imported.DependsOn, edge.Parent)
		}
	}
	return nil
}

// localID returns the ID that a referenced task has, or would get, in this cluster. It returns 0 if
// unrelated tasks have all the candidate IDs.
//
// The request describes a task by listing it among its tasks or parents, with the enqueue time that
// identifies it. A task that is not described normally keeps its ID. moved says that the referring
// task was given another ID. The referring task then comes from another cluster, and so do its
// relatives, so a local task with the same ID is unrelated.
func (c *importCall) localID(resolver *parentResolver, id task.ID, moved bool) (task.ID, error) {
	enqueuedAt, described := c.enqueuedAt[id]
	if !described && !moved {
		return id, nil
	}

	relative := task.ImportedTask{ID: id, EnqueuedAt: -1} // matches no existing task
	if described {
		relative.EnqueuedAt = shiftToPast(enqueuedAt, resolver.Now())
	}
	assigned, err := assignID(resolver.View, &relative)
	if err != nil || !assigned {
		return 0, err
	}

	if relative.ID != id {
		c.originalIDs[relative.ID] = id
	}
	return relative.ID, nil
}

// fillResults sets the results of a part's tasks. It returns fault.ErrMixedUp if the items cannot
// belong to these tasks.
func (c *importCall) fillResults(
	indexes []int,
	proposed []task.ImportedTask,
	items []task.Item,
) error {
	if len(items) != len(indexes) {
		return fault.ErrMixedUp
	}
	for i, index := range indexes {
		if err := c.fillResult(index, &proposed[i], &items[i]); err != nil {
			return err
		}
	}
	return nil
}

// fillResult sets the result of the request's task with the given index.
func (c *importCall) fillResult(index int, proposed *task.ImportedTask, item *task.Item) error {
	original := &c.tasks[index]
	result := c.results[index]

	// After a collision, the result is filled a second time.
	result.NewId = ""
	result.Error = nil

	if item.ID != original.ID {
		if !original.ID.MayBe(item.ID) {
			return fault.ErrMixedUp
		}
		result.NewId = item.ID.String()
	}
	result.State = message.States[item.State]

	switch item.Code {
	case task.OK:
		if c.dryRun {
			result.State = pb.Task_unspecified
		}
	case task.QueueFull:
		result.Error = c.full.refusal(&original.NewTask)
	case task.UniqueTaken:
		holder := task.ID(item.Other)
		result.HolderId = holder.String()
		result.Error = fault.Part(&fault.Import{
			ID:     item.ID,
			Code:   item.Code,
			Holder: holder,
			Key:    original.UniqueKey,
			Until:  windowEnd(c.full.node, original.Queue, original.UniqueKey, holder),
		})
	case task.ParentMissing:
		missing := c.missingParents(proposed)
		result.MissingParentIds = missing
		result.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, Missing: missing})
	default:
		result.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, State: item.State})
	}

	if result.Error != nil {
		result.Warning = "" // it applies only to a task that is imported
	}
	return nil
}

// missingParents returns the original IDs of the task's parents that were not found.
func (c *importCall) missingParents(imported *task.ImportedTask) (ids []string) {
	for _, parent := range imported.Ended {
		if parent.State == task.None {
			originalID := cmp.Or(c.originalIDs[parent.ID], parent.ID)
			ids = append(ids, originalID.String())
		}
	}
	return ids
}
