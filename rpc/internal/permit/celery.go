package permit

import (
	"strings"

	"github.com/rowlock/rowlock/task"
)

// The Celery transport (sdk/celery) sends as tasks what other clients do with calls: it stops
// workers, revokes tasks and records their failures. A worker cannot tell who has enqueued a task,
// so the server reserves those tasks for the producer role.
const (
	celeryBus        = "celery-bus" // the queue of control commands, after an optional prefix
	celeryRevoked    = "celery.revoked"
	celeryDeadLetter = "celery.dead_letter"
)

// celeryControl names the part of a new task by which it acts on Celery's workers or on other
// tasks, or returns "" if it has none.
func celeryControl(t *task.NewTask) string {
	switch {
	case t.Kind == celeryRevoked, t.Kind == celeryDeadLetter:
		return "the kind " + t.Kind
	case t.Queue == celeryBus, strings.HasSuffix(t.Queue, "."+celeryBus):
		return "Celery's control messages"
	}
	return ""
}
