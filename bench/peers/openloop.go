package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// maxInFlight bounds the concurrent calls. Tasks that it delays are still timed from when they were due.
	maxInFlight = 2048
	// maxBehind is how far the load may fall behind its schedule before the system counts as overloaded.
	maxBehind  = 5 * time.Second
	probeEvery = 5 * time.Millisecond
)

var errOverloaded = errors.New("the system does not sustain the rate")

// window is the interval from its start up to, but not including, its end.
type window struct{ start, end time.Time }

func (w window) length() time.Duration     { return w.end.Sub(w.start) }
func (w window) contains(t time.Time) bool { return !t.Before(w.start) && t.Before(w.end) }

// timings records when operations were due and when they ended. It is safe for concurrent use.
type timings struct {
	mu  sync.Mutex
	all []window
}

func (t *timings) add(due, ended time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = append(t.all, window{due, ended})
}

// dueIn returns the sorted latencies, in milliseconds, of the operations that were due in w, however late they ended.
func (t *timings) dueIn(w window) (latencies []float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, op := range t.all {
		if w.contains(op.start) {
			latencies = append(latencies, float64(op.length())/float64(time.Millisecond))
		}
	}
	slices.Sort(latencies)
	return latencies
}

// quantile returns the q-quantile of sorted values, by the nearest rank. There must be at least one value.
func quantile(sorted []float64, q float64) float64 {
	return sorted[max(int(math.Ceil(q*float64(len(sorted)))), 1)-1]
}

// schedule runs operations at fixed times, and times each from when it was due. A stall therefore counts for every operation that was due
// during it, and not only for the one that was in progress.
type schedule struct {
	sleepUntil func(time.Time)
	stop       <-chan struct{} // when it is closed, the operations that are already due still run
}

// nanosleepUntil avoids Go's timers, which round up to a millisecond in an idle process.
func nanosleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		span := syscall.NsecToTimespec(int64(left))
		_ = syscall.Nanosleep(&span, nil) // the loop resumes an interrupted sleep
	}
}

// await waits until due, and reports whether to run the operation.
func (s schedule) await(due time.Time) bool {
	select {
	case <-s.stop:
		return due.Before(time.Now())
	default:
		s.sleepUntil(due)
		return true
	}
}

// offer makes numbered calls as a Poisson process, without waiting for earlier calls, and returns when all have ended. It records when each
// call began in sent, and when it ended in acked.
func (s schedule) offer(ctx context.Context, rate float64, call func(context.Context, int) error, sent, acked *timings) error {
	type job struct {
		number int
		due    time.Time
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxInFlight)
	jobs := make(chan job)
	// Callers are reused, because growing a new stack for each call would take CPU time from the server.
	caller := func(j job) error {
		for more := true; more; j, more = <-jobs {
			if time.Since(j.due) > maxBehind {
				return errOverloaded
			}
			sent.add(j.due, time.Now())
			if err := call(ctx, j.number); err != nil {
				return err
			}
			acked.add(j.due, time.Now())
		}
		return nil
	}
	dispatch := func(j job) {
		select {
		case jobs <- j:
			return
		default:
		}
		if !group.TryGo(func() error { return caller(j) }) {
			select {
			case jobs <- j:
			case <-ctx.Done():
			}
		}
	}
	arrivals := rand.New(rand.NewPCG(1, 2)) // every system gets the same arrivals
	for j := (job{due: time.Now()}); ctx.Err() == nil && s.await(j.due); j.number++ {
		dispatch(j)
		j.due = j.due.Add(time.Duration(arrivals.ExpFloat64() / rate * float64(time.Second)))
	}
	close(jobs)
	return group.Wait()
}

// probe calls write every probeEvery. A slow write also counts for the writes that became due during it, which are then skipped.
func (s schedule) probe(write func() error, synced *timings) error {
	for due := time.Now(); s.await(due); {
		if err := write(); err != nil {
			return err
		}
		for ended := time.Now(); !due.After(ended); due = due.Add(probeEvery) {
			synced.add(due, ended)
		}
	}
	return nil
}

// probeDisk probes the time to overwrite and sync one block in dir.
func (s schedule) probeDisk(dir string, synced *timings) error {
	file, err := os.Create(filepath.Join(dir, "probe"))
	if err != nil {
		return err
	}
	defer file.Close()
	block := make([]byte, 4096)
	return s.probe(func() error {
		if _, err := file.WriteAt(block, 0); err != nil {
			return err
		}
		return syscall.Fdatasync(int(file.Fd()))
	}, synced)
}
