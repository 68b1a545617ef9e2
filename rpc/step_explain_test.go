package rpc

import (
	"strings"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestExplainAdvisesTheSafeRepairFirst(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id := m.enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0]
		l := m.leaseNext(m.session("q"))
		m.following(l, failureOf("ship", pb.JournalWrite_never))
		m.following(l, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "sibling", Seconds: 3600})
		m.following(l, stepOf("refund", nil))
		m.failWith(l, strings.Repeat("unavailable ", 30)+"\n  at ship")
		m.expectCall("GET", "/v1/tasks/"+id+":explain", "", "…; a retry",
			`continued with \"refund\": use 'rowlock task retry `+id+`' to finish`, "only if that work undid no earlier step")
	})
}

func TestExplainTheRepairOfAChild(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id, session := m.enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0], m.session("q")
		l := m.leaseNext(session)
		child := m.following(l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "q", MaxAttempts: 1}})[0]
		m.suspendAll(l)
		m.failWith(m.leaseNext(session), "no truck")
		m.failWith(m.leaseNext(session), "no truck\n  at ship")
		m.expectCall("GET", "/v1/tasks/"+id+":explain", "", `no truck; 'rowlock task retry `+id+`' also retries child \"c\"`)
		m.retryOne(child.GetChildId())
		m.completeWith(m.leaseNext(session), nil)
		m.expectCall("GET", "/v1/tasks/"+id+":explain", "", `child \"c\" has completed since`)
	})
}
