package schedules_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestHistorySaysThatARunWasReplaced(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		m.PutManual("s", &pb.NewTask{Queue: "q", Kind: "old"})
		m.Trigger("s")
		m.PutManual("s", &pb.NewTask{Queue: "q", Kind: "new"})
		worker := rpctest.Hello("q").GetWorker()
		worker.Kinds = []string{"new"}
		session, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: worker})
		m.Check(err)
		m.Trigger("s")
		expect := func(says ...string) {
			t.Helper()
			history, err := m.Schedules().ListScheduleHistory(m.Ctx(), &pb.ListScheduleHistoryRequest{Name: "s"})
			m.Check(err)
			for _, text := range says {
				if ticks := history.GetTicks(); ticks[0].GetOutcome() != "fired" || !strings.Contains(ticks[0].GetMessage(), text) || ticks[1].GetMessage() != "" {
					t.Errorf("got the history %v, want %q in the last tick only", ticks, text)
				}
			}
		}
		const replaced = "replaced a waiting run: its kind or payload was outdated"
		expect(replaced)
		m.Kill(m.LeaseNext(session.GetSessionId()), "boom")
		expect(replaced, "boom")

		m.Trigger("s")
		m.CompleteWith(m.LeaseNext(session.GetSessionId()), nil)
		m.HasHealth("s", "ok", "succeeded")
	})
}
