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
						t.Errorf("told %v", d)
					}
					hung = append(hung, op)
				})
				stop := w.Start("slow")
				w.Start("quick")()
				time.Sleep(c.takes) // the bubble's clock
				stop()
				synctest.Wait()
				if len(hung) != c.want {
					t.Errorf("told of %v, want %d", hung, c.want)
				}
			})
		})
	}
}

// TestWatchdogSeesProgress: much work is no hanging disk, and a disk may hang in the middle of it.
func TestWatchdogSeesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told atomic.Int32
		run := NewWatchdog(0, func(string, time.Duration) { told.Add(1) }).Watch("slow")
		for range 10 {
			time.Sleep(6500 * time.Millisecond)
			run.Progress()
		}
		if synctest.Wait(); told.Load() != 0 {
			t.Error("an operation that goes on counts as hung")
		}
		time.Sleep(10 * time.Second)
		run.Stop()
		if synctest.Wait(); told.Load() != 1 {
			t.Errorf("told %d times of one that stands still", told.Load())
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
