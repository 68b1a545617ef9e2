package client

import (
	"fmt"
	"regexp"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// sizeRefusal matches the messages with which the servers refuse large values.
var sizeRefusal = regexp.MustCompile(`: store (the data|large inputs) elsewhere|^the request (body )?is too large \(`)

// withSizeAdvice adds a link to a server's message about a large value. The remedy is a codec, of
// which the servers know nothing.
func withSizeAdvice(message string) string {
	if !sizeRefusal.MatchString(message) {
		return message
	}
	return message + "; see " + largevalue.Guide
}

func tooLarge(n int) error {
	return refuse("a task of %d bytes is too large for a request: store its payload elsewhere; see %s", n, largevalue.Guide)
}

// checkTaskSizes rejects a workflow, batch or schedule with a task that fits in no request. It must
// run after the codec, which may shrink the payloads.
func checkTaskSizes(request any) error {
	var tasks []*rowlockv1.NewTask
	switch r := request.(type) {
	case *rowlockv1.EnqueueGraphRequest:
		tasks = r.GetTasks()
	case *rowlockv1.CreateBatchRequest:
		tasks = []*rowlockv1.NewTask{r.GetOnSuccess(), r.GetOnDeath(), r.GetOnComplete()}
	case *rowlockv1.PutScheduleRequest:
		tasks = scheduleTasks(r)
	}
	for _, t := range tasks {
		n := proto.Size(t)
		switch {
		case n <= maxTaskBytes:
		case t.GetRef() != "":
			return fmt.Errorf("task %q: %w", t.GetRef(), tooLarge(n))
		default:
			return tooLarge(n)
		}
	}
	return nil
}
