package store

import (
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// ioBuckets returns histogram buckets from 0.1 ms, an fsync on a fast disk, to 13 s, a hung disk.
func ioBuckets() []float64 { return prometheus.ExponentialBuckets(0.0001, 2, 18) }

// registered is a set of collectors that close unregisters.
type registered struct {
	registerer prometheus.Registerer
	collectors []prometheus.Collector
}

func register(r prometheus.Registerer, cs ...prometheus.Collector) (registered, error) {
	done := registered{registerer: r}
	if r == nil {
		return done, nil
	}
	for _, c := range cs {
		if err := r.Register(c); err != nil {
			done.close()
			return registered{}, err
		}
		done.collectors = append(done.collectors, c)
	}
	return done, nil
}

func (r registered) close() {
	for _, c := range r.collectors {
		r.registerer.Unregister(c)
	}
}

func gauge(name, help string, value func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
}

// fileSize returns the size of a file as a gauge value, or 0 if it cannot be determined.
func fileSize(path string) float64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return float64(info.Size())
}

// stateMetrics holds the metrics of the state file.
type stateMetrics struct {
	registered
	seconds prometheus.Histogram
	bytes   prometheus.Counter
}

func newStateMetrics(r prometheus.Registerer, s *Store) (*stateMetrics, error) {
	m := &stateMetrics{
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "rowlock_checkpoint_seconds", Help: "Time to write a checkpoint to the state file, fsync included.", Buckets: ioBuckets(),
		}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rowlock_checkpoint_bytes_total", Help: "Bytes of records in the checkpoints written.",
		}),
	}
	var err error
	m.registered, err = register(r, m.seconds, m.bytes,
		gauge("rowlock_state_file_bytes", "Size of the state file.", func() float64 { return fileSize(s.dir.State()) }),
		gauge("rowlock_state_free_bytes", "Bytes of free pages in the state file.", func() float64 { return float64(s.Stats().FreeAlloc) }),
	)
	return m, err
}

func (m *stateMetrics) committed(d time.Duration, cp *task.Checkpoint) {
	m.seconds.Observe(d.Seconds())
	m.bytes.Add(float64(cp.Bytes))
}

// Stats returns bbolt's statistics for the state file, or the zero value after Close.
func (s *Store) Stats() bbolt.Stats {
	h, err := s.use()
	if err != nil {
		return bbolt.Stats{}
	}
	defer h.release()
	return h.db.Stats()
}

// logMetrics holds the metrics of the log.
type logMetrics struct {
	registered
	seconds *prometheus.HistogramVec
	bytes   prometheus.Counter
}

func newLogMetrics(r prometheus.Registerer, l *LogStore) (*logMetrics, error) {
	m := &logMetrics{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rowlock_log_store_seconds", Help: "Time of writes to the Raft log, fsync included: `store_logs`, `delete_range`, `set`.", Buckets: ioBuckets(),
		}, []string{"operation"}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rowlock_log_store_bytes_total", Help: "Bytes of entries written to the Raft log.",
		}),
	}
	var err error
	m.registered, err = register(r, m.seconds, m.bytes,
		gauge("rowlock_log_file_bytes", "Size of the Raft log's file.", func() float64 { return float64(l.FileBytes()) }),
		gauge("rowlock_log_free_bytes", "Bytes of free pages in the Raft log's file.", func() float64 { return float64(l.FreeBytes()) }),
		gauge("rowlock_log_entries_bytes", "Bytes of entries in the Raft log.", func() float64 { return float64(l.Bytes()) }),
	)
	return m, err
}

// busyTimer accumulates the duration of operations that do not overlap.
type busyTimer struct {
	mu    sync.Mutex // guards the fields below
	total time.Duration
	since time.Time // start of the current operation, or zero if there is none
}

func (u *busyTimer) begin(now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.since = now
}

func (u *busyTimer) end(now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.total += now.Sub(u.since)
	u.since = time.Time{}
}

// until returns the total duration at time now. It includes the current operation, so a hung write
// is visible before it ends.
func (u *busyTimer) until(now time.Time) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.since.IsZero() {
		return u.total
	}
	return u.total + now.Sub(u.since)
}
