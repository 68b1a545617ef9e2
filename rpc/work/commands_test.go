package work

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

func TestEveryEnqueueGetsCompanions(t *testing.T) {
	commands.Check(t, commands.Enqueues, func(c task.Command) bool { return len(enqueuedBy(c)) == 2 })
}
