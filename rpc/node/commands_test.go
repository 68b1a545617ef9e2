package node

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/commands"
)

func TestEveryCommandIsOwnedByItsTraits(t *testing.T) {
	commands.Check(t, commands.Owned, func(c task.Command) bool { return ownerField(c) != nil })
	commands.Check(t, commands.Enqueues, enqueues)
}
