package permit

import (
	"cmp"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Redacted replaces text that the caller may not read.
const Redacted = "[redacted]"

// ErrUnchecked reports a bug in a handler.
var ErrUnchecked = errors.New("the response was withheld because its handler did not authorize the request")

// Release must succeed before a response is sent. It removes task contents that the caller may not
// read.
func (p *Permit) Release(response any) error {
	if p == nil {
		return nil
	}
	if denial := p.denial.Load(); denial != nil {
		return *denial
	}
	message, ok := response.(proto.Message)
	if !ok || !p.consulted.Load() {
		return ErrUnchecked
	}
	if len(p.View.Patterns) == 0 || p.Read.coversAll(p.View.Patterns) {
		return nil
	}
	return protorange.Range(message.ProtoReflect(), func(path protopath.Values) error {
		if m, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
			p.redact(m.Interface())
		}
		return nil
	})
}

// redact removes task contents from a message. It selects by message type, so that it also covers
// new methods that return those types. Error and progress messages count as contents, because a
// program's error message is the end of its output. So does the filter of an operation, which can
// quote payload values.
func (p *Permit) redact(message proto.Message) {
	switch m := message.(type) {
	case *pb.Task:
		if p.Reads(m.GetQueue()) {
			return
		}
		m.Payload = nil
		m.Result = nil
		m.Redacted = new(true)
		for _, e := range slices.Concat(m.GetErrors(), m.GetStepErrors()) {
			hideError(e)
		}
		hideError(m.GetFailingStep())
		if m.Failure != nil {
			hide(&m.Failure.Error)
		}
		RedactJournal(m.GetJournal())
		if m.Progress != nil {
			hide(&m.Progress.Message)
		}
	case *pb.WaitTaskResponse:
		if e := m.GetCheckpoint(); e != nil && !p.Reads(m.GetTask().GetQueue()) {
			RedactJournal(&pb.Journal{Entries: []*pb.JournalEntry{e}})
		}
	case *pb.Schedule:
		b := m.GetBatch()
		for _, templates := range [][]*pb.NewTask{
			{m.GetTask(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete()}, b.GetTasks(), m.GetWorkflow().GetTasks(),
		} {
			for _, t := range templates {
				if t != nil && !p.Reads(t.GetQueue()) {
					t.Payload = nil
					m.Redacted = new(true)
				}
			}
		}
	case *pb.DeadLetterGroup:
		if !p.Reads(m.GetQueue()) {
			hide(&m.ExampleError)
			m.ExampleSummary = nil
		}
	case *pb.Selection:
		if !p.Reads(cmp.Or(m.GetQueue(), AllQueues)) {
			hide(&m.Where)
		}
	}
}

// hideError redacts an error, which may be nil.
func hideError(e *pb.TaskError) {
	if e != nil {
		hide(&e.Message)
		e.Summary = nil
	}
}

func hide(text *string) {
	if *text != "" {
		*text = Redacted
	}
}
