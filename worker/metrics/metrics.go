// Package metrics exports a Worker's metrics to Prometheus. It is a separate package so that
// programs that do not use Prometheus do not link it.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// The servers export queue metrics. This package covers what they cannot observe: handler duration,
// and tasks waiting for a handler.
package metrics

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/worker"
)

// Register adds the metrics of a Worker to a registry. Call it once, before the Worker runs.
func Register(r prometheus.Registerer, w *worker.Worker) error {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "rowlock_worker_attempt_seconds",
		Help:    "Handler duration by outcome: `completed`, `failed`, `snoozed`, `suspended` or `released` (given back unfinished).",
		Buckets: []float64{.005, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300, 900, 3600},
	}, []string{"outcome"})
	for _, kind := range []worker.OutcomeKind{worker.Completed, worker.Failed, worker.Snoozed, worker.Suspended, worker.Released} {
		seconds.WithLabelValues(kind.String())
	}
	if err := errors.Join(r.Register(seconds), r.Register(newStats(w))); err != nil {
		return err
	}
	w.Use(func(next worker.HandlerFunc) worker.HandlerFunc {
		return func(ctx context.Context, t *worker.RawTask) error {
			begin := time.Now()
			kind := worker.Failed // the outcome if the handler panics
			defer func() { seconds.WithLabelValues(kind.String()).Observe(time.Since(begin).Seconds()) }()
			err := next(ctx, t)
			kind = worker.OutcomeOf(ctx, t, err).Kind
			if kind == worker.FailedForGood {
				kind = worker.Failed
			}
			return err
		}
	})
	return nil
}

// stats collects the counts that a Worker keeps.
type stats struct {
	worker                               *worker.Worker
	tasks, refused, lost, streams, stuck *prometheus.Desc
	paused                               *prometheus.Desc
}

func newStats(w *worker.Worker) *stats {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &stats{
		worker: w,
		tasks: desc("rowlock_worker_tasks", "Tasks held by the worker: `running`, `waiting` for a handler, "+
			"or `unacknowledged` (finished, but not yet confirmed by the servers).", "state"),
		refused: desc("rowlock_worker_refused_outcomes_total", "Outcomes rejected because the lease was already lost."),
		lost: desc("rowlock_worker_lost_leases_total", "Leases that were revoked, "+
			"or that the worker abandoned because no server responded."),
		stuck:   desc("rowlock_worker_stuck_handlers", "Handlers that are still running 5 s after their timeout."),
		paused:  desc("rowlock_worker_paused", "1 while the worker has paused leasing because its endpoint is failing or responds with 429."),
		streams: desc("rowlock_worker_connects_total", "Connections established to a server."),
	}
}

func (s *stats) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{s.tasks, s.refused, s.lost, s.streams, s.stuck, s.paused} {
		ch <- d
	}
}

func (s *stats) Collect(ch chan<- prometheus.Metric) {
	v := s.worker.Stats()
	for state, n := range map[string]int{"running": v.Running, "waiting": v.Waiting, "unacknowledged": v.Unacknowledged} {
		ch <- prometheus.MustNewConstMetric(s.tasks, prometheus.GaugeValue, float64(n), state)
	}
	ch <- prometheus.MustNewConstMetric(s.stuck, prometheus.GaugeValue, float64(v.Stuck))
	paused := 0.0
	if v.Paused {
		paused = 1
	}
	ch <- prometheus.MustNewConstMetric(s.paused, prometheus.GaugeValue, paused)
	for d, n := range map[*prometheus.Desc]uint64{s.refused: v.Refused, s.lost: v.Lost, s.streams: v.Connects} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n))
	}
}
