package watch

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// pollBytes is the amount of task data after which a response of PollTasks ends.
	pollBytes = 2 << 20
	// pollBatch limits the waits that are checked under the state machine's lock.
	pollBatch = 64
)

// PollTasks returns the status of each of many waits, without waiting.
func (s *Service) PollTasks(ctx context.Context, req *pb.PollTasksRequest) (*pb.PollTasksResponse, error) {
	waits := req.GetWaits()
	if len(waits) > message.MaxIDs {
		return nil, fault.OverLimit("waits", len(waits), "items", message.MaxIDs, "send several requests")
	}

	poll := &poll{scope: permit.From(ctx).Scope()}
	for batch := range slices.Chunk(waits, pollBatch) {
		// The first read is linearizable, so the later ones reflect every earlier write too.
		stale := len(poll.statuses) > 0
		err := s.node.Read(ctx, stale, func(view *raftfsm.View) error {
			for _, wait := range batch {
				if poll.size > pollBytes {
					break
				}
				poll.statuses = append(poll.statuses, poll.check(view, wait))
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return &pb.PollTasksResponse{Statuses: poll.statuses}, nil
}

// poll is a PollTasks request in progress.
type poll struct {
	scope    []string // the caller's queue patterns; nil means all queues
	statuses []*pb.TaskWaitStatus
	size     int // of the tasks and checkpoints in statuses, including omitted payloads
}

// check returns the status of a wait. The status is empty whenever WaitTask would fail, so it does
// not reveal whether an inaccessible task exists.
func (p *poll) check(view *raftfsm.View, wait *pb.TaskWait) *pb.TaskWaitStatus {
	id, err := task.ParseID(wait.GetId())
	if err != nil || checkCheckpoint(wait.GetCheckpoint(), wait.GetAfter()) != nil {
		return &pb.TaskWaitStatus{}
	}

	var saved *task.JournalEntry
	if wait.GetCheckpoint() != "" {
		if saved, err = view.SavedCheckpoint(id, wait.GetCheckpoint(), wait.GetAfter()); err != nil {
			return &pb.TaskWaitStatus{}
		}
	}

	// A wait that continues is answered from memory.
	state := view.LiveState(id)
	continues := state != task.None && !hasEnded(state) && saved == nil
	if continues && p.covers(view.LiveQueue(id)) {
		return &pb.TaskWaitStatus{State: message.States[state]}
	}

	found, exists, err := view.Task(id)
	if err != nil || !exists || !p.covers(found.Queue) {
		return &pb.TaskWaitStatus{}
	}
	response := &pb.WaitTaskResponse{
		Task:     message.ViewTask(&found, wait.GetOmitPayload()),
		Done:     true,
		Position: view.WatchPosition().String(),
	}
	if saved != nil {
		response.Checkpoint = message.ViewEntry(saved)
	}
	p.size += max(proto.Size(response), len(found.Payload)+len(found.Result))
	return &pb.TaskWaitStatus{State: message.States[found.State], Response: response}
}

// covers reports whether the caller may wait for the tasks of a queue.
func (p *poll) covers(queue string) bool { return p.scope == nil || task.MatchAnyQueue(p.scope, queue) }
