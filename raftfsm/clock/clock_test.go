package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/task"
)

// TestClockFollowsAgreedTime steps the agreed time, and checks that the leader's clock follows forward at once, but never goes backward.
func TestClockFollowsAgreedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		step := time.Duration(0) // offset of the agreed time
		c := New(func() time.Time { return time.Now().Add(step) })
		c.Start(0)
		if o := c.Offset(); o != 0 {
			t.Fatalf("offset %s at the start", o)
		}
		last := c.Now()
		run := func(d time.Duration) {
			t.Helper()
			for range 100 {
				time.Sleep(d / 100)
				now := c.Now()
				passed := time.Duration(now-last) * time.Microsecond
				if passed < d/100*89/100 || passed > d/100*111/100 {
					t.Fatalf("the clock advanced by %s in %s", passed, d/100)
				}
				last = now
			}
		}
		for _, s := range []time.Duration{-time.Minute, time.Hour, -time.Hour} {
			if step += s; s > 0 {
				time.Sleep(time.Millisecond)
				if last = c.Now(); c.Offset() != 0 {
					t.Fatalf("offset %s after a step of %s, want 0", c.Offset(), s)
				}
				run(time.Hour)
				if _, jump := c.Stamp(); jump != last-time.Hour.Microseconds() {
					t.Fatalf("got the jump %d at %d, want an hour earlier", jump, last)
				}
				continue
			}
			run(5 * time.Second)
			if o := c.Offset().Abs(); o > s.Abs() || o < s.Abs()-time.Second {
				t.Fatalf("offset %s after a step of %s", o, s)
			}
			run(11 * s.Abs())
			if o := c.Offset().Abs(); o > time.Millisecond {
				t.Fatalf("offset %s long after a step of %s", o, s)
			}
		}
	})
}

// TestClockStart checks that the clock starts at the later of the state time and the agreed time.
func TestClockStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(time.Now)
		ahead := time.Now().Add(time.Hour).UnixMicro()
		c.Start(ahead)
		if now, jump := c.Stamp(); now != ahead || jump != 0 {
			t.Fatalf("%d with the jump %d, want the state's %d and no jump", now, jump, ahead)
		}
		time.Sleep(time.Second)
		if now := c.Now(); now <= ahead {
			t.Fatal("the clock did not advance")
		}
		c.Start(task.Time(0)) // the state time has been set back
		if now, jump := c.Stamp(); jump != now {
			t.Fatalf("got the jump %d, want %d", jump, now)
		}
		if o := c.Offset(); o != 0 {
			t.Fatalf("offset %s after the second start, want 0", o)
		}
	})
}
