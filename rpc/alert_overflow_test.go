package rpc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestNewFailuresAreReportedBeyondTheLimits fills an alert's causes and then its groups. The leader restarts at each stage.
func TestNewFailuresAreReportedBeyondTheLimits(t *testing.T) {
	pager, chat, dir := rpctest.NewHook(t), rpctest.NewHook(t), t.TempDir()
	rpctest.Simulate(t, func(t *testing.T) {
		m := startIn(t, dir, rpctest.WithTTL(time.Hour))
		restart := func() {
			m.Stop()
			m = startIn(t, dir, rpctest.WithTTL(time.Hour))
		}
		sessions, queues := map[string]uint64{"sync": m.Session("sync"), "pay": m.Session("pay")}, map[string]string{}
		fail := func(name, queue, text string) {
			m.PutManual(name, &pb.NewTask{Queue: queue})
			m.Trigger(name)
			m.Kill(m.LeaseNext(sessions[queue]), text)
			queues[name] = queue
		}
		open := map[string]bool{}
		expect := func(step string, triggers int, says ...string) {
			t.Helper()
			m.AwaitAlerts()
			got, text := 0, chat.Texts()
			for _, e := range pager.Events() {
				action, key, _ := strings.Cut(e, " ")
				if delete(open, key); action == "trigger" {
					got, open[key] = got+1, true
				}
			}
			missing := slices.ContainsFunc(says, func(part string) bool { return !strings.Contains(text, part) })
			if got != triggers || missing || len(says) == 0 && text != "" {
				t.Fatalf("%s: got %d triggers and the text %q, want %d and %q", step, got, text, triggers, says)
			}
		}
		for i := range 55 {
			fail(fmt.Sprint("customer-", 100+i), "sync", fmt.Sprintf("account %d has revoked the access", i))
		}
		for format, url := range map[string]string{"pagerduty": pager.URL + "?routing_key=k", "slack": chat.URL} {
			put := &pb.PutAlertRequest{Name: format, Schedules: []string{"*"}, Format: format, Url: url, OmitOutput: new(false)}
			m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		}
		expect("an outage", 51, "sync: 5 more causes with the same error")
		restart()
		expect("the next leader", 0)
		fail("payroll", "pay", "the bank is closed")
		expect("another queue", 1, "pay: 1 more cause", "schedule payroll", "the bank is closed")
		fail("customer-200", "sync", "account 200 has revoked the access")
		expect("a group grows", 0)
		restart()
		time.Sleep(10 * time.Minute)
		expect("ten minutes later", 1, "sync: 6 more causes", "The newest: schedule customer-200")

		for i := range 25 {
			fail(fmt.Sprint("job-", 100+i), "sync", "error "+string(rune('a'+i)))
		}
		expect("more errors than groups", 24, "2 more causes, which exceed")
		fail("audit", "pay", "the ledger is locked")
		expect("the summary is rate-limited", 0)
		restart()
		time.Sleep(rpctest.ResolveDelay)
		before := open["pagerduty/omitted"]
		expect("a new summary", 1, "3 more causes, which exceed", "The newest: schedule audit", "the ledger is locked")
		if !before || open["pagerduty/omitted"] || len(open) != 76 {
			t.Errorf("got the incidents %v, want 76, with a new one for the summary", open)
		}
		restart()
		time.Sleep(rpctest.ResolveDelay)
		expect("nothing is new", 0)

		recovered := func(matches func(name string) bool) {
			for name, queue := range queues {
				if matches(name) {
					m.Trigger(name)
					m.CompleteWith(m.LeaseNext(sessions[queue]), nil)
					delete(queues, name)
				}
			}
			time.Sleep(rpctest.ResolveDelay + 30*time.Second)
		}
		recovered(func(name string) bool { return strings.HasPrefix(name, "customer-1") })
		expect("there is room again", 0, "no longer fires")
		recovered(func(string) bool { return true })
		expect("all have recovered", 0, "is over")
		if len(open) > 0 {
			t.Errorf("the incidents %v are still open", open)
		}
	})
}
