package permit

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file defines the contents of tasks: their data, and all text that a handler or an endpoint
// wrote. It selects by message type, so that it also covers new methods that return those types.
//
// Invariant: each text field that a viewer can receive is either removed here, or listed as visible
// in TestEveryTextFieldIsClassified. Sentences that quote contents get them through Quote.

// Redacted replaces text that the caller may not read.
const Redacted = "[redacted]"

// Quote returns text for a sentence, or Redacted unless it is readable or empty.
func Quote(text string, readable bool) string {
	if readable || text == "" {
		return text
	}
	return Redacted
}

// redact removes the contents that the caller may not read from a message and all messages in it.
// readable applies until a message names its own queues.
func (p *Permit) redact(message protoreflect.Message, readable bool) {
	if queues, named := queuesOf(message.Interface()); named {
		readable = p.Read.coversAll(queues)
	}
	if schedule, ok := message.Interface().(*pb.Schedule); ok {
		p.markRedacted(schedule)
	}
	if !readable {
		removeContents(message.Interface())
	}

	for field, value := range message.Range {
		switch {
		case field.IsMap() && field.MapValue().Message() != nil:
			for _, element := range value.Map().Range {
				p.redact(element.Message(), readable)
			}
		case field.IsMap() || field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				p.redact(value.List().Get(i).Message(), readable)
			}
		default:
			p.redact(value.Message(), readable)
		}
	}
}

// queuesOf returns the queues to which the contents of a message belong, if it names them.
func queuesOf(message proto.Message) (queues []string, named bool) {
	switch m := message.(type) {
	case *pb.Task:
		queues = append(queues, m.GetQueue())
	case *pb.NewTask:
		queues = append(queues, m.GetQueue())
	case *pb.GetTaskResponse:
		queues = append(queues, m.GetTask().GetQueue())
	case *pb.WaitTaskResponse:
		queues = append(queues, m.GetTask().GetQueue())
	case *pb.Queue:
		queues = append(queues, m.GetName())
	case *pb.DeadLetterGroup:
		queues = append(queues, m.GetQueue())
	case *pb.Selection:
		queues = append(queues, cmp.Or(m.GetQueue(), AllQueues))
	case *pb.Operation:
		queues = append(queues, cmp.Or(m.GetSelection().GetQueue(), AllQueues))
	case *pb.WorkerOutcomes:
		queues = append(queues, m.GetLastFailedQueue())
	case *pb.Worker:
		for _, served := range m.GetInfo().GetQueues() {
			queues = append(queues, served.GetQueue())
		}
	default:
		return nil, false
	}
	return queues, true
}

// removeContents removes the contents from the fields of one message.
func removeContents(message proto.Message) {
	switch m := message.(type) {
	case *pb.Task:
		m.Payload = nil
		m.Result = nil
		m.Redacted = new(true)
	case *pb.NewTask:
		m.Payload = nil
		m.PayloadJson = nil
	case *pb.GetTaskResponse:
		m.PayloadJson = nil
		m.ResultJson = nil
	case *pb.WaitTaskResponse:
		m.PayloadJson = nil
		m.ResultJson = nil
		m.CheckpointJson = nil
	case *pb.ListStepsResponse:
		m.Redacted = new(true)
	case *pb.JournalEntry:
		m.Value = nil
		m.ValueTypes = nil
		m.ErrorDetail = nil
		m.ValueOmitted = m.GetValueBytes() > 0
		hide(&m.Error)
	case *pb.TaskError:
		hide(&m.Message)
		m.Summary = nil
	case *pb.FailedTask:
		hide(&m.Error)
	case *pb.Progress:
		hide(&m.Message)
	case *pb.DeadLetterGroup:
		hide(&m.ExampleError)
		m.ExampleSummary = nil
	case *pb.Breaker:
		hide(&m.LastError)
	case *pb.Hold:
		if m.GetTaskId() != "" { // otherwise an operator wrote the reason
			hide(&m.Reason)
		}
	case *pb.Worker:
		hide(&m.PausedReason)
	case *pb.Selection: // a filter can quote payload values
		hide(&m.Where)
	case *pb.Operation:
		if m.Cause != nil {
			hide(m.Cause)
		}
	}
}

// markRedacted marks a schedule that will lack a payload. Each template has its own queue. It also
// removes the digests, with which the caller could confirm a guess of the payload.
func (p *Permit) markRedacted(schedule *pb.Schedule) {
	batch := schedule.GetBatch()
	single := []*pb.NewTask{schedule.GetTask(), batch.GetOnSuccess(), batch.GetOnDeath(), batch.GetOnComplete()}
	for _, template := range slices.Concat(single, batch.GetTasks(), schedule.GetWorkflow().GetTasks()) {
		if template != nil && !p.Reads(template.GetQueue()) {
			schedule.Redacted = new(true)
			schedule.Etag = nil
			if schedule.GetDeclared() != nil {
				schedule.Declared.Fields = nil
			}
		}
	}
}

func hide(text *string) { *text = Quote(*text, false) }
