package node

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

func TestEveryCommandIsOwnedByItsTraits(t *testing.T) {
	commands.Check(t, commands.Owned, func(c task.Command) bool { return ownerField(c) != nil })
	commands.Check(t, commands.Enqueues, enqueues)
}
