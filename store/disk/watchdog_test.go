package disk

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdog(t *testing.T) {
	for name, c := range map[string]struct {
		takes time.Duration
		want  int
	}{
		"quick":         {time.Second, 0},
		"almost hung":   {7900 * time.Millisecond, 0},
		"hung":          {8100 * time.Millisecond, 1},
		"hung for long": {time.Minute, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var hung []string
				w := NewWatchdog(0, func(op string, d time.Duration) {
					if d != DefaultHungAfter {
						t.Errorf("reported duration is %v, want %v", d, DefaultHungAfter)
					}
					hung = append(hung, op)
				})
				stop := w.Start("slow")
				w.Start("quick")()
				time.Sleep(c.takes) // synctest's fake clock
				stop()
				synctest.Wait()
				if len(hung) != c.want {
					t.Errorf("reported %v, want %d reports", hung, c.want)
				}
			})
		})
	}
}

// TestWatchdogSeesProgress checks that a long operation is not reported as hung while it reports progress, but is once it stops.
func TestWatchdogSeesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told atomic.Int32
		run := NewWatchdog(0, func(string, time.Duration) { told.Add(1) }).Watch("slow")
		for range 10 {
			time.Sleep(6500 * time.Millisecond)
			run.Progress()
		}
		if synctest.Wait(); told.Load() != 0 {
			t.Error("an operation that makes progress was reported as hung")
		}
		time.Sleep(10 * time.Second)
		run.Stop()
		if synctest.Wait(); told.Load() != 1 {
			t.Errorf("%d reports for a stalled operation, want 1", told.Load())
		}
	})
}

// TestNoWatchdog checks that a nil watchdog and one without a callback time nothing, and still run the work.
func TestNoWatchdog(t *testing.T) {
	for name, w := range map[string]*Watchdog{"nil": nil, "no callback": NewWatchdog(0, nil)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				run := w.Watch("op")
				if run != nil {
					t.Errorf("Watch = %+v, want nil", run)
				}
				time.Sleep(2 * DefaultHungAfter)
				run.Progress()
				if err := run.Compute(func() error { return io.EOF }); !errors.Is(err, io.EOF) {
					t.Errorf("Compute = %v, want the function's error", err)
				}
				run.Stop()
			})
		})
	}
}
