package client

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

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
