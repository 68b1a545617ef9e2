package diagnosis

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/task"
)

func TestFailureTaskBlamesWorkersForAllKindsOnlyIfOneIsConnected(t *testing.T) {
	waiting := &task.Task{Queue: "mail", Kind: "old_name", Failure: &task.FailedTask{}}
	for want, kinds := range map[string][]string{
		`doesn't take the kind "old_name"; it is kept until one does`:                      {"send", "new_name"},
		`doesn't name the kind "old_name"; workers for all kinds receive no failure tasks`: nil,
	} {
		sessions := []*task.Session{{Queues: []task.QueueWeight{{Queue: "mail"}}, Kinds: kinds}}
		e := explainer{View: &raftfsm.View{}, workers: workersOf(sessions, map[uint64]session.Pause{})}
		why := e.noWorkerReason(waiting.Work())
		if !strings.HasSuffix(why.Message, want) {
			t.Errorf("kinds %q: got %q, want it to end with %q", kinds, why.Message, want)
		}
	}
}
