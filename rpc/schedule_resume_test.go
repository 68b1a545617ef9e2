package rpc

import (
	"strings"
	"testing"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestHistorySaysThatARunWasReplaced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		m.putManual("s", &pb.NewTask{Queue: "q", Kind: "old"})
		m.trigger("s")
		m.putManual("s", &pb.NewTask{Queue: "q", Kind: "new"})
		worker := hello("q").GetWorker()
		worker.Kinds = []string{"new"}
		session, err := m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: worker})
		m.check(err)
		m.trigger("s")
		expect := func(says ...string) {
			t.Helper()
			history, err := m.schedules().ListScheduleHistory(m.ctx(), &pb.ListScheduleHistoryRequest{Name: "s"})
			m.check(err)
			for _, text := range says {
				if ticks := history.GetTicks(); ticks[0].GetOutcome() != "fired" || !strings.Contains(ticks[0].GetMessage(), text) || ticks[1].GetMessage() != "" {
					t.Errorf("got the history %v, want %q in the last tick only", ticks, text)
				}
			}
		}
		const replaced = "replaced a waiting run: its kind or payload was outdated"
		expect(replaced)
		m.kill(m.leaseNext(session.GetSessionId()), "boom")
		expect(replaced, "boom")

		m.trigger("s")
		m.completeWith(m.leaseNext(session.GetSessionId()), nil)
		m.hasHealth("s", "ok", "succeeded")
	})
}
