package sim_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// incidentLog is a PagerDuty service.
type incidentLog struct {
	mu     sync.Mutex
	open   map[string]string // by key, the latest summary
	opened int
}

func (l *incidentLog) receive(_ http.ResponseWriter, r *http.Request) {
	var event struct {
		Action  string `json:"event_action"`
		Key     string `json:"dedup_key"`
		Payload struct{ Summary string }
	}
	json.NewDecoder(r.Body).Decode(&event)
	l.mu.Lock()
	defer l.mu.Unlock()
	if event.Action == "resolve" {
		delete(l.open, event.Key)
		return
	}
	if l.open[event.Key] == "" {
		l.opened++
	}
	l.open[event.Key] = event.Payload.Summary
}

// state returns the summaries of the open incidents, and the number of incidents so far.
func (l *incidentLog) state() (summaries string, opened int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Values(l.open)), "\n"), l.opened
}

// TestFailureIsReportedDuringASharedOutage has a schedule for each of 3,000 customers. All fail with the same error, an unrelated schedule
// fails meanwhile, and then they recover in two waves. The cluster is disrupted at each stage. The short mode has 200 customers.
func TestFailureIsReportedDuringASharedOutage(t *testing.T) {
	const named = 50
	customers := 3000
	if !suite.Long() {
		customers = 200
	}
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		app, pager := c.Program("app"), &incidentLog{open: map[string]string{}}
		url := c.Program("pager").Serve(pager.receive)
		put := &rowlockv1.PutAlertRequest{Name: "cron", Schedules: []string{"*"}, Format: "pagerduty", Url: url + "?routing_key=k", OmitOutput: new(false)}
		if _, err := rowlockv1.NewAlertServiceClient(app.Conn()).PutAlert(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		var repaired atomic.Bool
		app.Work(worker.Config{Concurrency: 100, Queues: map[string]int{"sync": 1, "pay": 1}}, "job", func(_ context.Context, task *worker.RawTask) error {
			switch {
			case repaired.Load():
				return nil
			case task.Queue == "pay":
				return worker.Permanent(errors.New("the bank is closed"))
			}
			return worker.Permanent(fmt.Errorf("request %d: the provider is down", task.Token))
		})
		run := func(queue string, names ...string) {
			var calls errgroup.Group
			calls.SetLimit(200)
			for _, name := range names {
				calls.Go(func() error {
					_, err := app.Schedules().Put(t.Context(), name, "0 0 29 2 *", client.Raw("job", []byte(`{}`)),
						client.StartingAt(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)), client.TaskOptions(client.Queue(queue)))
					if err == nil {
						_, err = app.Schedules().Trigger(t.Context(), name)
					}
					return err
				})
			}
			if err := calls.Wait(); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(after time.Duration, incidents int, says string) {
			t.Helper()
			time.Sleep(after)
			if got, opened := pager.state(); opened != incidents || !strings.Contains(got, says) || says == "" && got != "" {
				t.Fatalf("got %d incidents, want %d and %q; the open ones are:\n%s", opened, incidents, says, got)
			}
		}
		var names []string
		for i := range customers {
			names = append(names, fmt.Sprint("customer-", i))
		}
		run("sync", names[:customers/2]...)
		disruptions[0](c)
		run("sync", names[customers/2:]...)
		expect(time.Minute, named+1, "more causes with the same error")

		run("pay", "payroll")
		disruptions[0](c)
		expect(3*alert.LookEvery, named+2, "the bank is closed")
		disruptions[2](c)
		expect(10*time.Minute, named+2, fmt.Sprint("sync: ", customers-named, " more causes"))

		repaired.Store(true)
		run("sync", names[:customers/2]...)
		disruptions[1](c)
		expect(alert.ResolveDelay+time.Minute, named+2, "schedule payroll")
		run("sync", names[customers/2:]...)
		run("pay", "payroll")
		disruptions[0](c)
		expect(alert.ResolveDelay+time.Minute, named+2, "")
	})
}
