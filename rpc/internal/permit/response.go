package permit

import (
	"errors"

	"google.golang.org/protobuf/proto"
)

// A restricted caller is one whose request has a non-nil Permit, which lists its rights on queues.
// Every response to such a caller passes through Release, which does two things. It fails closed: a
// handler that authorized nothing, or ignored a denial, cannot respond. And it redacts: a caller
// may be allowed to see a task (Permit.View) but not its contents (Permit.Read), and Release
// removes those wherever they are nested in the response (contents.go).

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

	// Only the tasks that a caller may view but not read are redacted. A worker needs the contents
	// of the tasks that it runs.
	if p.Works || len(p.View.Patterns) == 0 || p.Read.coversAll(p.View.Patterns) {
		return nil
	}
	queues := p.Method.Patterns
	if p.queue != "" {
		queues = []string{p.queue}
	}
	p.redact(message.ProtoReflect(), p.Read.coversAll(queues))
	return nil
}

// RespondsAbout tells Release the queue of a response that does not name it. Otherwise its contents
// are removed unless the caller may read all queues on which the method is allowed.
func (p *Permit) RespondsAbout(queue string) {
	if p != nil {
		p.queue = queue
	}
}
