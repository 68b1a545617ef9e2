package work

import (
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

// viewOutcomes returns a session's counts. The last error comes from its task, so it is omitted
// once the task no longer has it.
func viewOutcomes(p *permit.Permit, v *raftfsm.View, session uint64) *pb.WorkerOutcomes {
	o := v.SessionOutcomes(session)
	out := &pb.WorkerOutcomes{Completed: o.Completed, Failed: o.Failed, Since: message.Timestamp(o.Since)}
	if o.LastFailed == 0 {
		return out
	}
	t, err := v.PeekTask(o.LastFailed)
	if err != nil || t.ID == 0 || !p.Views(t.Queue) { // one unreadable task must not fail the list
		return out
	}
	out.LastFailedTaskId = t.ID.String()
	out.LastFailedQueue = t.Queue
	for _, e := range t.Errors {
		if e.At != o.LastFailedAt {
			continue
		}
		out.LastError = message.ViewError(&e)
		out.LastError.Message = filter.ErrorSummary(e.Message)
		out.LastError.Summary = nil
	}
	return out
}
