package metrics_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestMetricsByKind(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		old := servertest.Start(t, rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 2 }))
		group := old.Grow(3)
		session := old.Session("q")
		end := func(l *pb.LeasedTask, o *pb.Outcome) {
			o.TaskId, o.Token = l.GetId(), l.GetToken()
			old.Must(old.Workers.Exchange(old.Ctx(), &pb.ExchangeRequest{SessionId: session, Outcomes: []*pb.Outcome{o}}))
		}
		completed := &pb.Outcome{Result: &pb.Outcome_Completed{}}

		old.Enqueue(&pb.NewTask{Queue: "q", Kind: "mail"})
		end(old.LeaseNext(session), &pb.Outcome{Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "no"}}})
		end(old.LeaseNext(session), &pb.Outcome{Result: &pb.Outcome_Crashed{Crashed: "killed"}})
		end(old.LeaseNext(session), &pb.Outcome{Result: &pb.Outcome_Released{Released: true}})
		l := old.LeaseNext(session)
		old.ExpectWrite(l, `"kind":"step","name":"a","error":"no","attempt":1`, `"failed"`)
		time.Sleep(3 * time.Second)
		end(l, completed)
		for _, kind := range []string{"", "third", "_other"} {
			old.Enqueue(&pb.NewTask{Queue: "q", Kind: kind})
			end(old.LeaseNext(session), completed)
		}

		const mailCompleted = "rowlock_kind_attempts_total mail completed q"
		got := rpctest.Series(t, old.Registry)
		for name, want := range map[string]float64{
			mailCompleted: 1,
			"rowlock_kind_attempts_total mail failed q":      2,
			"rowlock_kind_attempts_total mail crashed q":     1,
			"rowlock_kind_attempts_total mail other q":       1,
			"rowlock_kind_attempt_seconds mail q":            4,
			"rowlock_kind_attempts_total  completed q":       1,
			"rowlock_kind_attempts_total _other completed q": 2,
			"rowlock_queue_failed_attempts_total q":          2,
			"rowlock_queue_attempt_seconds q":                7,
		} {
			if got[name] != want {
				t.Errorf("%s is %v, want %v", name, got[name], want)
			}
		}
		old.ExpectCall("GET", "/metrics", "", `rowlock_kind_attempt_seconds_sum{kind="mail",queue="q"} 3`)

		time.Sleep(2 * time.Second)
		for _, m := range group {
			if _, ok := rpctest.Series(t, m.Registry)[mailCompleted]; !ok {
				t.Error("a member lacks the series before a failover")
			}
		}
		lead := old.HandOver(group)
		session = lead.Session("q")
		for range 2 {
			lead.Enqueue(&pb.NewTask{Queue: "q", Kind: "mail"})
			end(lead.LeaseNext(session), completed)
		}
		time.Sleep(2 * time.Second)
		if a, b := rpctest.Series(t, lead.Registry)[mailCompleted], rpctest.Series(t, old.Registry)[mailCompleted]; a != 2 || b != 1 {
			t.Errorf("the new leader exports %v and the old one %v, want 2 and 1", a, b)
		}
	})
}
