package logarchive

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// TestLinkFollowsTimeRewind checks that an archive does not claim to cover the time that a rewind has undone.
func TestLinkFollowsTimeRewind(t *testing.T) {
	var l Link
	for _, x := range []struct {
		command  task.Command
		at, want task.Time
	}{{&task.Tick{}, 900, 900}, {&task.Tick{}, 0, 900}, {&task.StepRewindTime{}, 100, 100}, {&task.Tick{}, 101, 101}} {
		l.advance(Entry{Type: raft.LogCommand, Data: task.AppendCommand(task.AppendHeader(nil, task.Header{Time: x.at}), x.command)})
		if l.StateTime != x.want {
			t.Errorf("after a %T at %d, the state time is %d, want %d", x.command, x.at, l.StateTime, x.want)
		}
	}
}
