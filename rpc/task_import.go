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

// maxImportRounds is how often a part of an import is proposed when the state that it was prepared with has changed meanwhile: by
// imports of others, mostly.
const maxImportRounds = 32

// ImportTasks puts tasks back. The call is cut into parts by ascending ID, so that a parent comes before its children, and each part
// is idempotent by itself. They are proposed one after another: each is prepared with what the one before has done.
func (s *taskService) ImportTasks(ctx context.Context, req *pb.ImportTasksRequest) (*pb.ImportTasksResponse, error) {
	call, err := s.newImport(req)
	if err != nil {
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

// importCall is a checked ImportTasks call.
type importCall struct {
	request string
	replace bool
	dryRun  bool
	tasks   []message.ImportItem
	results []*pb.ImportResult
	order   []int                 // places of the tasks that are proposed, by ID
	times   map[task.ID]task.Time // when tasks of the import were enqueued; 0: unknown
	named   map[task.ID]task.ID   // what the import calls parents that have other IDs here
	full    fullQueues
	now     task.Time
}

func (s *taskService) newImport(req *pb.ImportTasksRequest) (*importCall, error) {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	c := &importCall{request: req.GetRequestId(), dryRun: req.GetDryRun(), times: map[task.ID]task.Time{}, named: map[task.ID]task.ID{}, full: fullQueues{node: s.node}}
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
		if c.times[id], err = message.Moment(fmt.Sprintf("parents[%d].", i), "enqueued_at", p.GetEnqueuedAt()); err != nil {
			return nil, err
		}
	}
	size := 0
	for i, t := range in {
		if err := s.limits.ImportedTask(&c.tasks[i], t); err != nil {
			return nil, message.InTask(err, i, len(in))
		}
		c.results[i] = &pb.ImportResult{Id: c.tasks[i].ID.String()}
		c.times[c.tasks[i].ID] = c.tasks[i].EnqueuedAt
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

// NextPart returns how many of the tasks make the next part.
func (c *importCall) nextPart(places []int) int {
	size := 0
	for i, p := range places {
		size += message.ImportSize(&c.tasks[p].ImportedTask)
		if i > 0 && size > message.PartBytes {
			return i
		}
	}
	return len(places)
}

// importPart proposes a part until the state is the one that it was prepared with.
func (s *taskService) importPart(ctx context.Context, c *importCall, part int, places []int) error {
	cmd := &task.ImportTasks{Replace: c.replace, Tasks: make([]task.ImportedTask, len(places))}
	for range maxImportRounds {
		var dry []task.Item
		var reserve *task.AdvanceCounters
		err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
			if err := c.prepare(v, cmd, places); err != nil {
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
			return c.answer(places, cmd.Tasks, dry)
		}
		if reserve != nil { // before somebody enqueues a task that gets one of the IDs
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
		if err := c.answer(places, cmd.Tasks, results[0].Items); err != nil {
			return err
		}
		return s.importOvertaken(ctx, c, part, places, cmd.Tasks, results[0].Items)
	}
	return fault.Unavailable("resolve_again", "the import conflicted with concurrent imports %d times: try again", maxImportRounds)
}

// importOvertaken puts back the tasks of a part whose IDs another import has given to others, of a third cluster, since the part was
// prepared.
func (s *taskService) importOvertaken(ctx context.Context, c *importCall, part int, places []int, asked []task.ImportedTask, items []task.Item) error {
	suspect := func(i int) bool {
		return items[i].Code == task.TaskExists && (asked[i].Found == task.None || asked[i].ID != items[i].ID)
	}
	some := false
	for i := range items {
		some = some || suspect(i)
	}
	if !some {
		return nil
	}
	var again []int
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		for i, p := range places {
			if !suspect(i) {
				continue
			}
			there, ok, err := taskAt(v, items[i].ID)
			if err != nil {
				return err
			}
			if ok && !isSame(&asked[i], &there) {
				again = append(again, p)
			}
		}
		return nil
	})
	if err != nil || len(again) == 0 {
		return err
	}
	return s.importPart(ctx, c, part+task.MaxImportTasks, again) // a call has fewer parts than tasks
}

// prepare looks for the tasks of a part and their parents, in memory and in the history.
func (c *importCall) prepare(v *raftfsm.View, cmd *task.ImportTasks, places []int) error {
	cmd.Next, cmd.Imports = v.ImportMark()
	for i, p := range places {
		t := &cmd.Tasks[i]
		*t = c.tasks[p].ImportedTask
		t.EnqueuedAt = notAhead(t.EnqueuedAt, v.Now())
		if _, err := assignID(v, t); err != nil {
			return err
		}
	}
	k := newKinReader(v, maxCarried)
	for i, p := range places {
		if err := c.prepareKin(k, &cmd.Tasks[i], &c.tasks[p]); err != nil {
			return err
		}
	}
	return nil
}

// prepareKin has a task name its parents, and the task that it retries, by the IDs that they have here.
func (c *importCall) prepareKin(k *kinReader, t *task.ImportedTask, item *message.ImportItem) (err error) {
	moved := t.ID != item.ID
	if t.RetryOf != 0 {
		if t.RetryOf, err = c.kin(k, t.RetryOf, moved); err != nil {
			return err
		}
	}
	if err := c.prepareJournal(k, t, moved); err != nil {
		return err
	}
	t.Edges = nil
	for _, e := range item.Edges {
		settled := slices.Contains(item.Settled, e.Parent)
		if e.Parent, err = c.kin(k, e.Parent, moved); err != nil {
			return err
		}
		there, err := k.formerParent(&t.NewTask, e.Parent)
		if err != nil {
			return err
		}
		if there || !settled {
			t.Edges = append(t.Edges, e)
		}
	}
	return nil
}

// kin is the ID that a task has here, or would have, which another of the import names. One that isn't of the import is looked for by its
// ID alone; not so for a task whose own ID another has: it is of another cluster, and so are its parents.
func (c *importCall) kin(k *kinReader, id task.ID, moved bool) (task.ID, error) {
	at, known := c.times[id]
	if !known && !moved {
		return id, nil
	}
	t := task.ImportedTask{ID: id, EnqueuedAt: -1} // it was never enqueued
	if known {
		t.EnqueuedAt = notAhead(at, k.Now())
	}
	if ok, err := assignID(k.View, &t); err != nil || !ok {
		return 0, err
	}
	if t.ID != id {
		c.named[t.ID] = id
	}
	return t.ID, nil
}

// answer fills in what became of the tasks of a part.
func (c *importCall) answer(places []int, asked []task.ImportedTask, items []task.Item) error {
	if len(items) != len(places) {
		return fault.ErrMixedUp
	}
	for i, p := range places {
		item, r, own := &items[i], c.results[p], c.tasks[p].ID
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
			r.Error = c.full.refusal(c.tasks[p].Queue)
		case task.UniqueTaken:
			r.HolderId = task.ID(item.Other).String()
			r.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, Holder: task.ID(item.Other), Key: c.tasks[p].UniqueKey})
		case task.ParentMissing:
			r.MissingParentIds = c.missingParents(&asked[i])
			r.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, Missing: r.MissingParentIds})
		default:
			r.Error = fault.Part(&fault.Import{ID: item.ID, Code: item.Code, State: item.State})
		}
	}
	return nil
}

// missingParents are the parents of a task that were found nowhere, as the import calls them.
func (c *importCall) missingParents(t *task.ImportedTask) (ids []string) {
	for _, o := range t.Ended {
		if o.State == task.None {
			ids = append(ids, cmp.Or(c.named[o.ID], o.ID).String())
		}
	}
	return ids
}
