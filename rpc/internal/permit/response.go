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

// A restricted caller is one whose request has a non-nil Permit, which lists its rights on queues.
// Every response to such a caller passes through Release, which does two things. It fails closed: a
// handler that authorized nothing, or ignored a denial, cannot respond. And it redacts: a caller
// may be allowed to see a task (Permit.View) but not its contents (Permit.Read), and Release
// removes those wherever they are nested in the response.

// Redacted replaces text that the caller may not read.
const Redacted = "[redacted]"

// ErrUnchecked reports a bug in a handler.
var ErrUnchecked = errors.New(
	"the response was withheld because its handler did not authorize the request")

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
	handlerChecked := p.consulted.Load()
	if !ok || !handlerChecked {
		return ErrUnchecked
	}

	// Only the tasks that a caller may view but not read are redacted. A caller that may view none,
	// such as a worker, gets its responses unchanged.
	if len(p.View.Patterns) == 0 || p.Read.coversAll(p.View.Patterns) {
		return nil
	}
	return protorange.Range(message.ProtoReflect(), func(path protopath.Values) error {
		visited := path.Index(-1).Value
		if m, ok := visited.Interface().(protoreflect.Message); ok {
			p.redact(m.Interface())
		}
		return nil
	})
}

// redact removes task contents from a message. It selects by message type, so that it also covers
// new methods that return those types. Error and progress messages count as contents, because a
// program's error message is the end of its output. So does the filter (Selection.Where) of a bulk
// operation, which can quote payload values.
func (p *Permit) redact(message proto.Message) {
	switch m := message.(type) {
	case *pb.Task:
		if !p.Reads(m.GetQueue()) {
			redactTask(m)
		}
	case *pb.WaitTaskResponse:
		checkpoint := m.GetCheckpoint()
		if checkpoint != nil && !p.Reads(m.GetTask().GetQueue()) {
			RedactJournal(&pb.Journal{Entries: []*pb.JournalEntry{checkpoint}})
		}
	case *pb.Schedule:
		p.redactSchedule(m)
	case *pb.DeadLetterGroup:
		if !p.Reads(m.GetQueue()) {
			hide(&m.ExampleError)
			m.ExampleSummary = nil
		}
	case *pb.Selection:
		queue := cmp.Or(m.GetQueue(), AllQueues)
		if !p.Reads(queue) {
			hide(&m.Where)
		}
	}
}

// redactTask removes all contents of a task.
func redactTask(t *pb.Task) {
	t.Payload = nil
	t.Result = nil
	t.Redacted = new(true)

	for _, e := range slices.Concat(t.GetErrors(), t.GetStepErrors()) {
		hideError(e)
	}
	hideError(t.GetFailingStep())
	if t.Failure != nil {
		hide(&t.Failure.Error)
	}

	RedactJournal(t.GetJournal())
	if t.Progress != nil {
		hide(&t.Progress.Message)
	}
}

// redactSchedule removes the payloads that the caller may not read from the templates of a
// schedule. Each template has its own queue.
func (p *Permit) redactSchedule(schedule *pb.Schedule) {
	redact := func(templates ...*pb.NewTask) {
		for _, template := range templates {
			if template != nil && !p.Reads(template.GetQueue()) {
				template.Payload = nil
				schedule.Redacted = new(true)
			}
		}
	}

	batch := schedule.GetBatch()
	redact(schedule.GetTask())
	redact(batch.GetOnSuccess(), batch.GetOnDeath(), batch.GetOnComplete())
	redact(batch.GetTasks()...)
	redact(schedule.GetWorkflow().GetTasks()...)
}

// hideError redacts an error, which may be nil.
func hideError(e *pb.TaskError) {
	if e != nil {
		hide(&e.Message)
		e.Summary = nil
	}
}

// hide replaces a text with Redacted, unless it is empty.
func hide(text *string) {
	if *text != "" {
		*text = Redacted
	}
}
