package tasks_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// answeredDraft returns a dead letter, or a cancelled task, that received the signal "paid" after its step "draft".
func answeredDraft(m *rpctest.Member, cancelled bool) string {
	id := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0]
	l := m.LeaseNext(m.Session("q"))
	following(m, l, rpctest.StepOf("draft", nil))
	m.Must(m.Steps().SignalTask(m.Ctx(), &pb.SignalTaskRequest{TaskId: id, Name: "paid"}))
	m.FailWith(l, "no")
	if cancelled {
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{id}}))
	}
	return id
}

func TestRetryFromStepAsksAboutLaterSignals(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		t.Run(fmt.Sprint("cancelled ", cancelled), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				id := answeredDraft(m, cancelled)
				for _, only := range []bool{false, true} {
					_, err := m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "draft", Only: only})
					if text := fmt.Sprint(err); !strings.Contains(text, `after "draft" ("paid")`) || !strings.Contains(text, "--signals keep") {
						t.Errorf("only %v: got %v, want a refusal that names the signal and the option", only, err)
					}
				}
				wantEntries(m, id, 2)

				// A payment's webhook is never sent again.
				req := &pb.RetryFromStepRequest{TaskId: id, Name: "draft", Signals: pb.RetryFromStepRequest_keep}
				kept, err := m.Steps().RetryFromStep(m.Ctx(), req)
				m.Check(err)
				wantEntries(m, kept.GetTaskId(), 1)
			})
		})
	}
}

func TestRetryFromStepDiscardsLaterSignals(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		t.Run(fmt.Sprint("cancelled ", cancelled), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				req := &pb.RetryFromStepRequest{TaskId: answeredDraft(m, cancelled), Name: "draft", Signals: pb.RetryFromStepRequest_discard}
				out, err := m.Steps().RetryFromStep(m.Ctx(), req)
				m.Check(err)
				wantEntries(m, out.GetTaskId(), 0)
			})
		})
	}
}

func wantEntries(m *rpctest.Member, id string, want int) {
	m.T.Helper()
	if entries, _ := listSteps(m, id); len(entries) != want {
		m.T.Errorf("task %s has the entries %v, want %d", id, entries, want)
	}
}
