package setaside

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

func TestEveryCommandIsReplayedByItsTraits(t *testing.T) {
	e := Evidence{Index: 1, Before: task.Counters{NextID: 1}}
	commands.Check(t, commands.ShowsCounter, e.usesResult)
	commands.Check(t, commands.ReplayCreates, onlyCreates)
}
