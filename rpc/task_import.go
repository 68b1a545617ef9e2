package rpc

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

// maxImportRounds limits how often a part of an import is proposed when the state changes after it
// was prepared, usually because of concurrent imports.
const maxImportRounds = 32

// ImportTasks imports exported tasks. It sorts them by ID, so that parents precede their children,
// and splits them into individually idempotent parts. The parts are proposed sequentially, because
// preparing each depends on the result of the previous one.
func (s *taskService) ImportTasks(ctx context.Context, req *pb.ImportTasksRequest) (*pb.ImportTasksResponse, error) {
	call, err := s.newImport(req)
	if err != nil {
		return nil, err
	}
	if err := s.advanceTimeFor(ctx, call); err != nil {
		return nil, err
	}
	for part, rest := 0, call.order; len(rest) > 0; part++ {
		n := call.nextPart(rest)
		if err := s.importPart(ctx, call, part, rest[:n]); err != nil {
			return nil, err
		}
		rest = rest[n:]
	}
	return &pb.ImportTasksResponse{Results: call.results}, nil
}

// advanceTimeFor commits an empty command if an imported ID seems to be ahead of the clock. The
// state time of an idle cluster is that of its last entry.
func (s *taskService) advanceTimeFor(ctx context.Context, c *importCall) error {
	ahead := false
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		ahead = slices.ContainsFunc(c.order, func(i int) bool { return v.IsAhead(c.tasks[i].ID) })
		return nil
	})
	if err != nil || !ahead {
		return err
	}
	_, err = node.Submit(node.Noted(ctx), s.node, []task.Command{&task.AdvanceCounters{}}, false)
	return err
}

// importCall is a validated ImportTasks request.
type importCall struct {
	request     string
	replace     bool
	dryRun      bool
	tasks       []message.ImportItem
	results     []*pb.ImportResult
	order       []int                 // indexes of the tasks to propose, sorted by ID
	enqueuedAt  map[task.ID]task.Time // by original ID; 0 if unknown
	originalIDs map[task.ID]task.ID   // maps a renumbered parent's local ID to its ID in the import
	full        fullQueues
	now         task.Time
}

func (s *taskService) newImport(req *pb.ImportTasksRequest) (*importCall, error) {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	c := &importCall{request: req.GetRequestId(), dryRun: req.GetDryRun(), enqueuedAt: map[task.ID]task.Time{}, originalIDs: map[task.ID]task.ID{}, full: fullQueues{node: s.node}}
	c.now = s.now().UnixMicro()
	switch req.GetOnConflict() {
	case pb.ImportTasksRequest_unspecified, pb.ImportTasksRequest_skip:
	case pb.ImportTasksRequest_replace:
		c.replace = true
	default:
		return nil, fault.Invalid("on_conflict %d is unknown: skip or replace", int32(req.GetOnConflict()))
	}
	in := req.GetTasks()
	switch {
	case len(in) == 0:
		return nil, fault.Invalid("tasks is required: at least one task")
	case len(in) > task.MaxImportTasks:
		return nil, fault.OverLimit("tasks", len(in), "tasks", task.MaxImportTasks, fault.SplitRequest)
	}
	c.tasks, c.results = make([]message.ImportItem, len(in)), make([]*pb.ImportResult, len(in))
	for i, p := range req.GetParents() {
		id, err := message.TaskID(fmt.Sprintf("parents[%d].id", i), p.GetId())
		if err != nil {
			return nil, err
		}
		if c.enqueuedAt[id], err = message.Moment(fmt.Sprintf("parents[%d].", i), "enqueued_at", p.GetEnqueuedAt()); err != nil {
			return nil, err
		}
	}
	size := 0
	for i, t := range in {
		if err := s.limits.ImportedTask(&c.tasks[i], t); err != nil {
			return nil, message.InTask(err, i, len(in))
		}
		c.results[i] = &pb.ImportResult{Id: c.tasks[i].ID.String()}
		c.enqueuedAt[c.tasks[i].ID] = c.tasks[i].EnqueuedAt
		if refusal := c.tasks[i].Refusal; refusal != nil {
			c.results[i].Error = fault.Part(refusal)
			continue
		}
		size += message.ImportSize(&c.tasks[i].ImportedTask)
		if c.tasks[i].State.Finished() && !req.GetRerun() {
			c.results[i].Error = fault.Part(&fault.Import{Code: fault.ErrWasFinished, State: c.tasks[i].State, ID: c.tasks[i].ID})
			continue
		}
		message.Resume(&c.tasks[i].ImportedTask)
		c.order = append(c.order, i)
	}
	if size > s.limits.BatchBytes {
		return nil, fault.OverLimit("tasks", size, "bytes", s.limits.BatchBytes, fault.SplitRequest)
	}
	slices.SortStableFunc(c.order, func(a, b int) int { return cmp.Compare(c.tasks[a].ID, c.tasks[b].ID) })
	return c, nil
}

// nextPart returns how many of the tasks fit in the next part.
func (c *importCall) nextPart(indexes []int) int {
	size := 0
	for i, p := range indexes {
		size += message.ImportSize(&c.tasks[p].ImportedTask)
		if i > 0 && size > message.PartBytes {
			return i
		}
	}
	return len(indexes)
}

// importPart prepares and proposes a part, and repeats both if the state changed in between.
func (s *taskService) importPart(ctx context.Context, c *importCall, part int, indexes []int) error {
	cmd := &task.ImportTasks{Replace: c.replace, Tasks: make([]task.ImportedTask, len(indexes))}
	for range maxImportRounds {
		var dry []task.Item
		var reserve *task.AdvanceCounters
		err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
			if err := c.prepare(v, cmd, indexes); err != nil {
				return err
			}
			if c.dryRun {
				dry = v.CheckImport(cmd)
			} else {
				reserve = v.Reserve(cmd.Tasks)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if c.dryRun {
			return c.fillResults(indexes, cmd.Tasks, dry)
		}
		if reserve != nil { // reserve the IDs first, so that a concurrent enqueue cannot take them
			if _, err := node.Submit(node.Noted(ctx), s.node, []task.Command{reserve}, false); err != nil {
				return err
			}
			continue
		}
		results, err := node.Submit(ctx, s.node, []task.Command{node.Once(message.RequestPart(c.request, part), cmd)}, false)
		if err != nil {
			return err
		}
		if results[0].Code == task.ResolveAgain {
			continue
		}
		if err := results[0].Code.Err(); err != nil {
			return err
		}
		if err := c.fillResults(indexes, cmd.Tasks, results[0].Items); err != nil {
			return err
		}
		return s.retryCollisions(ctx, c, part, indexes, cmd.Tasks, results[0].Items)
	}
	return fault.Unavailable("resolve_again", "the import conflicted with concurrent imports %d times: try again", maxImportRounds)
}

// retryCollisions imports tasks again whose IDs were taken after the part was prepared, by a
// concurrent import of unrelated tasks from another cluster.
func (s *taskService) retryCollisions(ctx context.Context, c *importCall, part int, indexes []int, proposed []task.ImportedTask, items []task.Item) error {
	suspect := func(i int) bool {
		return items[i].Code == task.TaskExists && (proposed[i].Found == task.None || proposed[i].ID != items[i].ID)
	}
	found := false
	for i := range items {
		found = found || suspect(i)
	}
	if !found {
		return nil
	}
	var again []int
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		for i, p := range indexes {
			if !suspect(i) {
				continue
			}
			there, ok, err := taskAt(v, items[i].ID)
			if err != nil {
				return err
			}
			if ok && !isSame(&proposed[i], &there) {
				again = append(again, p)
			}
		}
		return nil
	})
	if err != nil || len(again) == 0 {
		return err
	}
	return s.importPart(ctx, c, part+task.MaxImportTasks, again) // an unused part number, because a request has no more parts than tasks
}

// prepare builds the command for a part. It looks up the tasks and their parents, both live and
// finished.
func (c *importCall) prepare(v *raftfsm.View, cmd *task.ImportTasks, indexes []int) error {
	cmd.Next, cmd.Imports = v.ImportMark()
	for i, p := range indexes {
		t := &cmd.Tasks[i]
		*t = c.tasks[p].ImportedTask
		t.EnqueuedAt = shiftToPast(t.EnqueuedAt, v.Now())
		if _, err := assignID(v, t); err != nil {
			return err
		}
	}
	k := newParentResolver(v, maxParentResultBytes)
	for i, p := range indexes {
		if err := c.prepareRelatives(k, &cmd.Tasks[i], &c.tasks[p]); err != nil {
			return err
		}
		c.results[p].Warning = c.retentionWarning(v, &cmd.Tasks[i])
	}
	return nil
}

// retentionWarning returns a warning if t is a dead letter that has outlived its queue's retention,
// or "" otherwise. The text does not name the task, so that clients can report it once for many.
func (c *importCall) retentionWarning(v *raftfsm.View, t *task.ImportedTask) string {
	if t.State != task.DeadLetter || t.DiedAt <= 0 { // without a time, its retention starts now
		return ""
	}
	queue, _ := v.Queue(t.Queue)
	retention := queue.Settings.DeadLetterRetention
	age := max(c.now, v.Now()) - t.DiedAt
	if retention == 0 || age < retention {
		return ""
	}
	return fmt.Sprintf("queue %q deletes imported dead letters that are older than its dead letter retention: to keep them, "+
		"raise dead_letter_retention_seconds (rowlock queue set --dead-letter-retention)", t.Queue)
}

// prepareRelatives translates the IDs of a task's parents, and of the task that it retries, to
// their IDs in this cluster.
func (c *importCall) prepareRelatives(k *parentResolver, t *task.ImportedTask, item *message.ImportItem) (err error) {
	moved := t.ID != item.ID
	if moved {
		keepKeys(t, item.ID)
	}
	if t.RetryOf != 0 {
		if t.RetryOf, err = c.localID(k, t.RetryOf, moved); err != nil {
			return err
		}
	}
	if err := c.prepareJournal(k, t, moved); err != nil {
		return err
	}
	t.Edges = nil
	for _, e := range item.Edges {
		settled := slices.Contains(item.Settled, e.Parent)
		if e.Parent, err = c.localID(k, e.Parent, moved); err != nil {
			return err
		}
		there, err := k.importedParent(&t.NewTask, e.Parent)
		if err != nil {
			return err
		}
		if there || !settled {
			t.Edges = append(t.Edges, e)
		}
	}
	return nil
}

// localID returns the ID that a referenced task has, or would get, in this cluster. A task that the
// import does not describe normally keeps its ID. If the referring task was moved to another ID, it
// comes from another cluster, and so do its relatives. A local task with the same ID is then
// unrelated.
func (c *importCall) localID(k *parentResolver, id task.ID, moved bool) (task.ID, error) {
	at, known := c.enqueuedAt[id]
	if !known && !moved {
		return id, nil
	}
	t := task.ImportedTask{ID: id, EnqueuedAt: -1} // matches no existing task
	if known {
		t.EnqueuedAt = shiftToPast(at, k.Now())
	}
	if ok, err := assignID(k.View, &t); err != nil || !ok {
		return 0, err
	}
	if t.ID != id {
		c.originalIDs[t.ID] = id
	}
	return t.ID, nil
}

// fillResults sets the results of a part's tasks.
func (c *importCall) fillResults(indexes []int, proposed []task.ImportedTask, items []task.Item) error {
	if len(items) != len(indexes) {
		return fault.ErrMixedUp
	}
	for i, p := range indexes {
		item := &items[i]
		r := c.results[p]
		own := c.tasks[p].ID
		r.NewId, r.Error = "", nil
		if item.ID != own {
			if !own.MayBe(item.ID) {
				return fault.ErrMixedUp
			}
			r.NewId = item.ID.String()
		}
		r.State = message.States[item.State]
		switch item.Code {
		case task.OK:
			if c.dryRun {
				r.State = pb.Task_unspecified
			}
		case task.QueueFull:
			r.Error = c.full.refusal(&c.tasks[p].NewTask)
		case task.UniqueTaken:
			holder, key := task.ID(item.Other), c.tasks[p].UniqueKey
			until := windowEnd(c.full.node, c.tasks[p].Queue, key, holder)
			r.HolderId, r.Error = holder.String(), fault.Part(&fault.Import{ID: item.ID, Code: item.Code, Holder: holder, Key: key, Until: until})
		case task.ParentMissing:
			r.MissingParentIds = c.missingParents(&proposed[i])
			r.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, Missing: r.MissingParentIds})
		default:
			r.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, State: item.State})
		}
		if r.Error != nil {
			r.Warning = ""
		}
	}
	return nil
}

// missingParents returns the original IDs of the task's parents that were not found.
func (c *importCall) missingParents(t *task.ImportedTask) (ids []string) {
	for _, o := range t.Ended {
		if o.State == task.None {
			ids = append(ids, cmp.Or(c.originalIDs[o.ID], o.ID).String())
		}
	}
	return ids
}
