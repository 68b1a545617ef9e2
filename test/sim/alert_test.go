package sim_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// TestSchedulesNotifyForTheirCausesOnly plays all fates side by side on generated schedules, while the cluster fails over and restarts.
// The webhook and the metric must report exactly the fates that are causes. With -for, it repeats that for as long.
func TestSchedulesNotifyForTheirCausesOnly(t *testing.T) {
	t.Parallel()
	seed := cmp.Or(*firstSeed, 1)
	labelAll := func(_ *sim.Member, c *server.Config) { c.API.MetricQueues = 2 * len(fates) }
	sim.Run(t, sim.Config{Seed: seed, Configure: labelAll}, func(t *testing.T, c *sim.Cluster) {
		app, random, began := c.Program("app"), rand.New(rand.NewPCG(seed, 0)), time.Now()
		seen := &reports{}
		url := c.Program("pager").Serve(func(_ http.ResponseWriter, r *http.Request) {
			var event struct {
				Action  string `json:"event_action"`
				Key     string `json:"dedup_key"`
				Payload struct{ Summary string }
			}
			json.NewDecoder(r.Body).Decode(&event)
			c.Logf("%s %s: %s", event.Action, event.Key, event.Payload.Summary)
			seen.add(path.Base(event.Key), event.Action, event.Payload.Summary)
		})
		put := &rowlockv1.PutAlertRequest{Name: "cron", Schedules: []string{"*"}, Format: "pagerduty", Url: url + "?routing_key=k"}
		if _, err := rowlockv1.NewAlertServiceClient(app.Conn()).PutAlert(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		for round := 0; !t.Failed() && (round == 0 || time.Since(began) < *span); round++ {
			playFates(t, c, app, seen, random, round)
		}
	})
}

// reports records what was said about each schedule.
type reports struct {
	mu      sync.Mutex
	reasons map[[2]string]string // by schedule and channel
	last    map[string]string    // by schedule, the last event at the webhook
}

func (r *reports) add(schedule, channel, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reasons == nil {
		r.reasons, r.last = map[[2]string]string{}, map[string]string{}
	}
	r.reasons[[2]string{schedule, channel}] = reason
	if channel == "trigger" || channel == "resolve" {
		r.last[schedule] = channel
	}
}

var alertingSeries = regexp.MustCompile(`(?m)^rowlock_schedule_alerting\{schedule="(.*)"\} 1$`)

// observe records the verdicts, and scrapes the leader.
func (r *reports) observe(t *testing.T, c *sim.Cluster, app *sim.Program) {
	t.Helper()
	for s, err := range app.Schedules().Unhealthy(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		r.add(s.Name, "verdict", s.Health.Reason)
	}
	response, err := app.HTTP.Get(c.Leader().URL + "/metrics")
	if err != nil {
		return // a connection from before a restart
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	for _, series := range alertingSeries.FindAllSubmatch(text, -1) {
		r.add(string(series[1]), "metric", "")
	}
}

// disruptions each make the cluster unavailable for less than 15 seconds.
var disruptions = []func(c *sim.Cluster){
	func(c *sim.Cluster) { // a failover
		old := c.Leader()
		old.Kill()
		c.Leader()
		old.Start()
	},
	func(c *sim.Cluster) { // a rolling restart
		for _, m := range c.Members {
			_ = m.Stop()
			m.Start()
			c.AwaitVoters(len(c.Members))
		}
	},
	func(c *sim.Cluster) { // a power cut
		for _, m := range c.Members {
			m.Kill()
		}
		for _, m := range c.Members {
			m.Start()
		}
	},
}

func playFates(t *testing.T, c *sim.Cluster, app *sim.Program, seen *reports, random *rand.Rand, round int) {
	t.Helper()
	var jobs []*job
	var playing sync.WaitGroup
	for _, f := range fates {
		j, wait := startJob(t, app, fmt.Sprintf("%s-%d", f.name, round), f, random), time.Duration(5+random.IntN(25))*time.Second
		jobs = append(jobs, j)
		playing.Go(func() {
			end := time.Now().Add(fateLength)
			j.sleep(wait)
			j.play(j)
			j.sleep(time.Until(end))
			j.trigger() // its success ends any problem
		})
	}
	// A member that restarts measures waits from its start, so restarts come before or after the first minute of the fates' waits.
	const step = 15 * time.Second
	failover, restart := 1+random.IntN(16), []int{0, 10, 12, 14}[random.IntN(4)]
	for i := range int((fateLength + 3*time.Minute) / step) {
		next := time.Now().Add(step)
		switch i {
		case restart:
			disruptions[1+random.IntN(2)](c)
		case failover:
			disruptions[0](c)
		}
		c.Await("the next observation", func() bool { return !time.Now().Before(next) })
		seen.observe(t, c, app)
	}
	playing.Wait()
	seen.mu.Lock()
	defer seen.mu.Unlock()
	for _, j := range jobs {
		about := fmt.Sprintf("%s (every %s, %s)", j.name, j.every, j.overlap)
		for _, channel := range []string{"trigger", "metric", "verdict"} {
			// A success can end a problem between two verdicts.
			if reason, got := seen.reasons[[2]string{j.name, channel}]; got != j.pages && (got || channel != "verdict") {
				t.Errorf("%s: %s: got %t, want %t: %s", about, channel, got, j.pages, strings.TrimSpace(reason))
			}
		}
		if seen.last[j.name] == "trigger" {
			t.Errorf("%s: the incident is still open", about)
		}
		j.check(app.Schedules().Delete(t.Context(), j.name))
		j.stopWorker()
		_, err := app.Queues().Purge(t.Context(), j.queue)
		j.check(err)
	}
	t.Logf("round %d ended at %s", round, time.Now().Format(time.DateTime))
}
