package node

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// A request that names a task by its unique key looks the key up, and then proceeds as if it had
// named the ID. Only the key's queue is authorized here. The task is authorized when it is read or
// changed, because it may have moved to another queue.

// FindTask returns the ID of the task that ref names.
func FindTask(ctx context.Context, n Reader, ref message.TaskRef, stale bool) (task.ID, error) {
	return findTask(ctx, n, ref, stale, nil)
}

// findTask implements FindTask. If request is not nil and has been applied, the result is the task
// that it changed.
func findTask(ctx context.Context, n Reader, ref message.TaskRef, stale bool, request *task.Request) (id task.ID, err error) {
	if !ref.ByKey() {
		return ref.ID, nil
	}
	if err := permit.From(ctx).Queue(ref.Queue); err != nil {
		return 0, err
	}
	err = n.Read(ctx, stale, func(v *raftfsm.View) error {
		if request != nil {
			if items := v.RecordedItems(request); len(items) == 1 {
				id = items[0].ID
			}
		}
		if id == 0 {
			id = v.KeyHolder(ref.Queue, ref.UniqueKey)
			return nil
		}
		t, found, err := v.Task(id)
		if found && t.UniqueKey != ref.UniqueKey {
			return fault.ErrMixedUp
		}
		return err
	})
	if err == nil && id == 0 {
		err = message.NoHolder(ref.Queue, ref.UniqueKey)
	}
	return id, err
}

// maxLookups limits how often a request follows a unique key from one task to the next.
const maxLookups = 8

// ChangeTask proposes a command for the task that ref names, and returns its result. A retry of a
// request that took effect gets the recorded result, whichever task holds the key by then.
func ChangeTask(ctx context.Context, n Writer, ref message.TaskRef, requestID string, command func(task.ID) task.Command) (task.Item, error) {
	var request *task.Request
	if ref.ByKey() && requestID != "" {
		request = &task.Request{ID: requestID}
		if err := Scope(ctx, n, request); err != nil {
			return task.Item{}, err
		}
	}
	var item task.Item
	for lookups := range maxLookups {
		id, err := findTask(ctx, n, ref, false, request)
		if err != nil || (lookups > 0 && id == item.ID) {
			return item, err
		}
		res, err := Propose(ctx, n, Once(requestID, command(id)), false)
		if err != nil {
			return task.Item{}, err
		}
		if len(res.Items) != 1 || res.Items[0].ID != id {
			return task.Item{}, fault.ErrMixedUp
		}
		item = res.Items[0]
		if item.Code != task.NotLive { // otherwise, another task may have replaced it since the lookup
			return item, nil //nolint:nilerr // the caller reports the code
		}
	}
	return task.Item{}, fault.Unavailable("resolve_again", "the unique key keeps passing to new tasks: retry the request")
}
