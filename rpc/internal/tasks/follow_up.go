package tasks

import (
	"context"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// callerLeases finds the leases in one request that make new work a follow-up. Viewers can see a
// fencing token, so it proves nothing: as for any other use of a lease, the caller must be allowed
// to run the task. The quotas check that the lease is still held.
type callerLeases struct {
	node   node.Inspector
	caller *access.Principal

	last    task.ID // consecutive tasks usually have the same lease
	allowed bool    // whether the caller may run last
}

func leasesOfCaller(ctx context.Context, n node.Inspector) *callerLeases {
	return &callerLeases{node: n, caller: access.From(ctx)}
}

// usable returns a lease, or the zero value if it is missing, malformed or not the caller's to use.
func (c *callerLeases) usable(by *pb.BatchMember) task.LeaseRef {
	id, err := task.ParseID(by.GetTaskId())
	if err != nil {
		return task.LeaseRef{}
	}
	if id != c.last {
		c.last = id
		c.allowed = c.mayRun(id)
	}
	if !c.allowed {
		return task.LeaseRef{}
	}
	return task.LeaseRef{ID: id, Token: by.GetToken()}
}

func (c *callerLeases) mayRun(id task.ID) bool {
	if c.caller.Everywhere(access.Work) {
		return true
	}
	var queue string
	c.node.Inspect(func(state task.View) { queue = state.LiveQueue(id) })
	return queue != "" && c.caller.On(access.Work, queue)
}

// markTasks marks the follow-ups among converted tasks that are in the order of the request.
func (c *callerLeases) markTasks(tasks []task.NewTask, in []*pb.NewTask) {
	for i, t := range in {
		tasks[i].Follow(c.usable(t.GetAddedBy()))
	}
}

// markGraph is markTasks for the tasks of a graph, which have been reordered.
func (c *callerLeases) markGraph(tasks []task.NewTask, in []*pb.NewTask) {
	byRef := map[string]task.LeaseRef{}
	for _, t := range in {
		if by := t.GetAddedBy(); by != nil {
			byRef[t.GetRef()] = c.usable(by)
		}
	}
	for i := range tasks {
		tasks[i].Follow(byRef[tasks[i].Ref])
	}
}
