package raftfsm

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

const month = 30 * 24 * time.Hour

// wrongClocks holds the offsets of the clocks of members n1 to n3.
type wrongClocks [3]atomic.Int64

func (w *wrongClocks) of(nodeID string) *atomic.Int64 { return &w[nodeID[1]-'1'] }

func (w *wrongClocks) configure(c *Config) {
	offset := w.of(c.NodeID)
	c.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
}

func (w *wrongClocks) setAll(offset time.Duration) {
	for i := range w {
		w[i].Store(int64(offset))
	}
}

// lead returns how far the state time of a new entry is ahead of the real time, in hours.
func (g *testCluster) lead() time.Duration {
	g.mustApply(&task.Tick{})
	return time.Until(time.UnixMicro(g.leader().Status().StateTime)).Round(time.Hour)
}

// TestOneWrongClockDoesNotMoveTime gives the leader a wrong clock, and then elects that member again.
func TestOneWrongClockDoesNotMoveTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var clocks wrongClocks
		g := newCluster(t, 3, clocks.configure)
		for _, offset := range []time.Duration{month, -month} {
			clocks.setAll(0)
			bad := g.leader()
			clocks.of(bad.identity.NodeID).Store(int64(offset))
			g.successor(bad)
			if c := bad.Status().Condition; !strings.Contains(c.Degraded, "its clock is 720h") {
				t.Errorf("got the condition %+v, want one that names the clock", c)
			}
			propose(t, g.transfer(bad).Node, &task.Tick{})
			g.successor(bad)
			if lead, own := g.lead(), time.Until(bad.Now()).Round(time.Hour); lead != 0 || own != 0 {
				t.Fatalf("with a clock off by %s, the state time is off by %s and the member's time by %s, want 0", offset, lead, own)
			}
		}
	})
}

// TestRewindTimeSurvivesLeaderChange advances all clocks, corrects them, and changes the leader during the rewind.
func TestRewindTimeSurvivesLeaderChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var clocks wrongClocks
		g := newCluster(t, 3, clocks.configure)
		for _, m := range g.running() {
			eventually.True(t, "the agreed time", m.clockMonitor.agreement.Known)
		}
		clocks.setAll(month)
		if lead := g.lead(); lead != month {
			t.Errorf("the first entry after the jump is %s ahead, want %s", lead, month)
		}
		eventually.True(t, "the time follows the majority", func() bool { return g.lead() == month })
		g.mustApply(putSchedule("s", "@every 1s", time.Now().Add(month), task.SchedulePolicy{Overlap: task.OverlapAllow, Grace: 60 * usecond}))
		delayed := enqueue("delayed", 10_000)
		for i := range delayed.Tasks {
			delayed.Tasks[i].Delay = 7200 * usecond
		}
		last := g.mustApply(delayed).Items[9999].ID

		clocks.setAll(0)
		eventually.True(t, "the leader reports the lead", func() bool {
			l, err := g.leader().TimeLead()
			return err == nil && l.Ahead && strings.Contains(g.leader().Status().Degraded, "the cluster's time is 7")
		})
		for _, m := range g.running() { // a next leader with readings from before the correction would advance the time again
			eventually.True(t, "each member has the corrected time", func() bool { return time.Until(m.Now()) < time.Hour })
		}
		old := g.leader()
		old.proposer.pause(time.Second) // the next entry has both commands, and no step follows it
		refused := make(chan error, 1)
		old.Submit([]task.Command{&task.RewindTime{To: time.Now().UnixMicro()}}, true, func([]task.Result, error) { old.proposer.pause(0) })
		old.Submit([]task.Command{enqueue("q", 1)}, true, func(_ []task.Result, err error) { refused <- err })
		old.proposer.resume()
		if err := take(t, refused); !errors.Is(err, ErrOverloaded) {
			t.Errorf("an enqueue during the rewind returned %v, want %v", err, ErrOverloaded)
		}
		next := g.transfer(nil)
		old.proposer.resume()
		eventually.True(t, "a tick at the real time", func() bool {
			ticks := fired(next, "s")
			return len(ticks) > 0 && ticks[len(ticks)-1].Nominal <= time.Now().UnixMicro()
		})
		next.Inspect(func(state task.View) {
			if v, _ := state.Task(last); time.Until(time.UnixMicro(v.RunAt)).Round(time.Hour) != 2*time.Hour {
				t.Errorf("the last task runs at %s, want in 2 hours", time.UnixMicro(v.RunAt))
			}
		})
		g.mustApply(&task.DeleteSchedule{Name: "s"})
		g.transfer(nil)
		if lead := g.lead(); lead != 0 {
			t.Errorf("the state time is %s ahead after the rewind, want 0", lead)
		}
		g.converge()
	})
}
