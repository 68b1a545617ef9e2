package permit

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

// The permit covers every queue, so only a command that collect does not know is denied.
func TestEveryCommandIsAuthorizedByItsTraits(t *testing.T) {
	all := Right{Patterns: []string{AllQueues}}
	p := Permit{Method: all, View: all, Read: all, Produce: all}
	commands.Check(t, commands.ForTeams, func(c task.Command) bool { return p.collect(&references{}, c) == nil })
}
