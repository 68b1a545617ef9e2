package swarm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

const (
	scheduleQueue = "scheduled"
	tickInterval  = 2 * time.Second
	// resumeTime is how long a schedule may take to start a new run after the end of an outage or a deploy.
	resumeTime = 10 * tickInterval
	// outageAttempts is the least number of attempts that an outage fails. The built-in backoff of the last one is longer than resumeTime.
	outageAttempts = 7

	// The payloads of the schedules' tasks tell the handler what to do.
	needsDatabase, oldArguments, newArguments = "needs the database", "old arguments", "new arguments"
)

// schedule has only default settings, besides its overlap policy. A deploy changes its task from old to current.
type schedule struct {
	name         string
	overlap      client.Overlap
	old, current client.Args
}

func allSchedules() []schedule {
	query, current := client.Raw(kind, []byte(needsDatabase)), client.Raw(kind, []byte(newArguments))
	return []schedule{
		{"skip", client.OverlapSkip, query, query},
		{"queue-one", client.OverlapQueueOne, query, query},
		{"renamed", client.OverlapSkip, client.Raw("old-name", []byte(newArguments)), current},
		{"changed", client.OverlapSkip, client.Raw(kind, []byte(oldArguments)), current},
	}
}

// application runs the schedules. Its database is down, and its worker is newer than its stored schedules, until after the last fault.
type application struct {
	*sim.Program
	repairing atomic.Bool // the database comes back for a schedule after its next long backoff has begun
	repaired  sync.Map    // the names of those schedules
	succeeded sync.Map    // by schedule, the nominal time of its last successful run
}

func (r *run) startSchedules() {
	r.app.Program = r.Program("application")
	r.app.StartWorker(worker.Config{Queues: map[string]int{scheduleQueue: 1}, Concurrency: 4}, kind, r.runScheduled)
	r.putSchedules(func(s schedule) client.Args { return s.old })
}

func (r *run) putSchedules(argsOf func(schedule) client.Args) {
	for _, s := range allSchedules() {
		r.await("the schedule "+s.name+" to be stored", func() error {
			_, err := r.app.Schedules().Put(r.ctx, s.name, "@every "+tickInterval.String(), argsOf(s),
				client.OnOverlap(s.overlap), client.TaskOptions(client.Queue(scheduleQueue)))
			return err
		})
	}
}

func (r *run) runScheduled(_ context.Context, t *worker.RawTask) error {
	_, repaired := r.app.repaired.Load(t.Schedule)
	switch payload := string(t.Payload); {
	case payload == oldArguments:
		t.Unreached("no such argument")
		return worker.Snooze(5 * time.Second) // a held level may not record the reason, so the run must come again
	case payload == needsDatabase && !repaired && !r.holding.Load(): // at a held level, no tick would end the backoff
		if r.app.repairing.Load() && t.Attempt >= outageAttempts {
			r.app.repaired.Store(t.Schedule, nil)
		}
		return errors.New("the database is down")
	}
	r.app.succeeded.Store(t.Schedule, t.NominalAt)
	return nil
}

// checkSchedules ends the application's outage and completes its deploy. Every schedule must then start a new run, which also shows that
// its earlier runs have left the queue.
func (r *run) checkSchedules() {
	r.putSchedules(func(s schedule) client.Args { return s.old }) // a replaced cluster has lost them
	r.app.repairing.Store(true)
	r.await("the outage of the database to end", func() error {
		for _, name := range []string{"skip", "queue-one"} {
			if _, repaired := r.app.repaired.Load(name); !repaired {
				return fmt.Errorf("the schedule %s has made no further attempt", name)
			}
		}
		return nil
	})
	r.putSchedules(func(s schedule) client.Args { return s.current })
	r.Logf("the outage and the deploy have ended")
	ended := time.Now()
	r.awaitWithin(resumeTime, "every schedule to run", func() error {
		for _, s := range allSchedules() {
			if tick, ok := r.app.succeeded.Load(s.name); !ok || !tick.(time.Time).After(ended) {
				return fmt.Errorf("the schedule %s has started no new run", s.name)
			}
		}
		return nil
	})
	r.await("a list of the dead letters", func() error {
		dead, err := r.list(scheduleQueue, pb.Task_dead_letter)
		for _, t := range dead {
			if t.GetReason() != "poison" {
				r.violation("a run has become a dead letter in an outage of minutes: {%v}", t)
			}
		}
		return err
	})
}
