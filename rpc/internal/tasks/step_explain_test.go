package tasks_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestExplainAdvisesTheSafeRepairFirst(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0]
		l := m.LeaseNext(m.Session("q"))
		following(m, l, failureOf("ship", pb.JournalWrite_never))
		following(m, l, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "sibling", Seconds: 3600})
		following(m, l, rpctest.StepOf("refund", nil))
		m.FailWith(l, strings.Repeat("unavailable ", 30)+"\n  at ship")
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", "…; a retry",
			`continued with \"refund\": use 'rowlock task retry `+id+`' to finish`, "only if that work undid no earlier step")
	})
}

func TestExplainTheRepairOfAChild(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0], m.Session("q")
		l := m.LeaseNext(session)
		child := following(m, l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "q", MaxAttempts: 1}})[0]
		suspendAll(m, l)
		m.FailWith(m.LeaseNext(session), "no truck")
		m.FailWith(m.LeaseNext(session), "no truck\n  at ship")
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", `no truck; 'rowlock task retry `+id+`' also retries child \"c\"`)
		retryOne(m, child.GetChildId())
		m.CompleteWith(m.LeaseNext(session), nil)
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", `child \"c\" has completed since`)
	})
}

func TestExplainAParentThatBlocksItsChild(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.ExpectCall("POST", "/v1/queues/q:limit", `{"keys": [{"fair_key": "acme", "max_running": 1}]}`, "")
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "acme"})[0], m.Session("q")
		l := m.LeaseNext(session)
		child := following(m, l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "q"}})[0].GetChildId()
		m.ExpectCall("GET", "/v1/tasks/"+child+":explain", "", "its parent, task "+id+", is running under that limit", "wait on the child's handle")
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", "its child, task "+child+", cannot start")

		suspendAll(m, l)
		if got := m.LeaseNext(session).GetId(); got != child {
			t.Errorf("got task %s after the parent's suspension, want its child %s", got, child)
		}
	})
}
