package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestFirstFailedAttemptHasAMinute plays scripts in which a duration lets time pass, and + and - expect a healthy and an unhealthy
// schedule. A worker that does not lease is busy.
func TestFirstFailedAttemptHasAMinute(t *testing.T) {
	for name, test := range map[string]struct {
		backoff  float64
		deadline float64
		script   string
	}{
		"a long first attempt": {backoff: 3600, script: "start 5m fail + 55s + 10s -"},
		"busy workers":         {backoff: 20, script: "start fail 5m + start 35s + 10s -"},
		"a long backoff":       {backoff: 70, script: "start fail 65s - 1m - start -"},
		"a 429":                {backoff: 1, script: "start fail 2s start snooze 90s + 1m + start 55s + 10s -"},
		"a hold":               {backoff: 1, script: "start fail 2s start hold 90s + 1m + start 55s + 10s -"},
		"a second failure":     {backoff: 1, script: "start fail 5m start + fail - 5m -"},
		"no worker":            {backoff: 1, script: "start fail disconnect 50s + 20s -"},
		"a deadline":           {backoff: 1, deadline: 200, script: "start fail 190s + 20s -"},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := servertest.Start(t, rpctest.WithTTL(time.Hour))
				put := rpctest.Daily("job")
				put.Task = &pb.NewTask{Queue: "job", TimeoutSeconds: 3600, Backoff: &pb.Backoff{DelaysSeconds: []float64{test.backoff}}}
				put.DeadlineSeconds = test.deadline
				m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
				j := &rpctest.FatedJob{Member: m, Name: "job"}
				j.Do("connect trigger")
				for i, action := range strings.Fields(test.script) {
					switch d, err := time.ParseDuration(action); {
					case err == nil:
						time.Sleep(d)
					case action == "+" || action == "-":
						if h := m.Health("job"); h.GetUnhealthy() != (action == "-") {
							t.Fatalf("action %d of %q: got %s: %s", i, test.script, h.GetVerdict(), h.GetReason())
						}
					case action == "fail":
						m.FailWith(j.Lease, "connection reset")
					case action == "snooze" || action == "hold":
						snooze := &pb.SnoozeRequest{TaskId: j.Lease.GetId(), Token: j.Lease.GetToken(), DelaySeconds: 120}
						if action == "hold" {
							snooze.HoldKey = &pb.KeyHold{}
						}
						m.Must(m.Workers.Snooze(m.Ctx(), snooze))
					default:
						j.Do(action)
					}
				}
			})
		})
	}
}
