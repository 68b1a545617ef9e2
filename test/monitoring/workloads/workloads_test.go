//go:build system

package workloads

import (
	"context"
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/test/sim"
)

const (
	// At restartAt, the server is killed and started again.
	restartAt = 37
	// doctorEvery is the number of minutes between two runs of the doctor.
	doctorEvery = 5
)

// The default covers the longest backoff, which is an hour, and the longest healthy task, which takes two.
var minutes = flag.Int("minutes", 150, "how long the workloads run, in fake time; at least 40")

func TestBrokenAndHealthyWorkloads(t *testing.T) {
	series := scrapes{}
	sim.Run(t, sim.Config{Members: 1, Configure: fewTimers}, func(t *testing.T, c *sim.Cluster) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		member, app := c.Members[0], startWorkloads(ctx, t, c)
		for minute, began := 0, time.Now(); minute <= *minutes; minute++ {
			time.Sleep(time.Until(began.Add(time.Duration(minute) * time.Minute))) // fixed wait: in fake time
			series.add(t, minute, app.HTTP, member.URL+"/metrics")
			if minute%doctorEvery == 0 {
				checkDoctor(t, minute, examine(ctx, c, app))
			}
			if minute == restartAt {
				time.Sleep(20 * time.Second) // fixed wait: in fake time
				member.Kill()
				member.Start()
			}
		}
	})
	t.Run("rules", func(t *testing.T) { checkRules(t, series) })
}

// fewTimers makes an hour of fake time cheap.
func fewTimers(_ *sim.Member, c *server.Config) {
	raft := &c.Node.Raft
	raft.HeartbeatTimeout, raft.ElectionTimeout, raft.LeaderLeaseTimeout = 5*time.Second, 5*time.Second, 5*time.Second
	c.Node.Checkpoints.Interval = 30 * time.Second
	c.Node.ChecksumInterval = 10 * time.Minute
	c.Node.SessionTTL = 2 * time.Minute
}

// startWorkloads starts each workload with a worker of its own, and returns the producer.
func startWorkloads(ctx context.Context, t *testing.T, c *sim.Cluster) *sim.Program {
	earlier := c.Program("yesterday")
	for _, w := range workloads {
		if w.before != nil {
			w.before(&queue{t: t, ctx: ctx, name: w.queue, app: earlier})
		}
	}
	time.Sleep(time.Minute) // fixed wait: in fake time
	earlier.Kill()
	c.Members[0].Kill() // a day passes at no cost
	time.Sleep(day)     // fixed wait: in fake time
	c.Members[0].Start()
	c.AwaitVoters(1)
	time.Sleep(5 * time.Minute) // fixed wait: yesterday's sessions expire
	app := c.Program("app")
	for _, w := range workloads {
		w.start(&queue{t: t, ctx: ctx, name: w.queue, app: app})
	}
	return app
}

func examine(ctx context.Context, c *sim.Cluster, from *sim.Program) []doctor.Finding {
	d := doctor.Doctor{Addrs: c.Addrs(), Dial: from.Dial, ClientOnly: true, Own: "simulated", Now: time.Now}
	d.Examine(ctx)
	return d.Findings
}

// checkDoctor checks that each broken queue is named by the time that its alert fires, and that no healthy queue is named.
func checkDoctor(t *testing.T, minute int, findings []doctor.Finding) {
	for _, f := range findings {
		if f.Grade == doctor.Bad || f.Grade == doctor.Unknown {
			t.Errorf("minute %d: got %+v, want at most warnings", minute, f)
		}
	}
	for _, w := range workloads {
		var found []string
		for _, f := range findings {
			if f.Check == w.subject() && f.Subject == w.queue {
				found = append(found, f.Found)
			}
		}
		named := slices.ContainsFunc(found, func(text string) bool { return strings.HasPrefix(text, w.finding+":") })
		if w.alert == "" && len(found) > 0 || w.alert != "" && minute >= w.from && !named {
			t.Errorf("minute %d, queue %s: the doctor found %q, want %q", minute, w.queue, found, w.finding)
		}
		if minute == *minutes && len(found) > 0 {
			t.Logf("%s: %q", w.queue, found)
		}
	}
}

func TestDoctorCountsPausedSchedules(t *testing.T) {
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		q := &queue{t: t, ctx: t.Context(), app: c.Program("app")}
		for _, name := range []string{"a", "b", "c"} {
			_, err := q.app.Schedules().Put(q.ctx, name, "0 3 * * *", client.Raw("job", nil))
			if q.check(err); name != "b" {
				q.check(q.app.Schedules().Pause(q.ctx, name))
			}
		}
		want := doctor.Finding{Grade: doctor.Good, Check: "schedule", Subject: "all", Found: "2 schedules paused: rowlock schedule list --paused"}
		if got := examine(q.ctx, c, q.app); !slices.Contains(got, want) {
			t.Errorf("got %+v, want %+v among them", got, want)
		}
	})
}
