package setaside

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/commands"
)

func TestEveryCommandIsReplayedByItsTraits(t *testing.T) {
	e := Evidence{Index: 1, Before: task.Counters{NextID: 1}}
	commands.Check(t, commands.ShowsCounter, e.usesResult)
	commands.Check(t, commands.ReplayCreates, onlyCreates)
}
