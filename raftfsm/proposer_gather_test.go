package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/task"
)

// gatherTest drives a proposer in fake time.
type gatherTest struct {
	t   *testing.T
	p   *proposer
	log *fakeLog
}

// newGatherTest returns a proposer that has sealed the given number of entries with 32 proposals each. The last is still in flight.
func newGatherTest(t *testing.T, entries int) (gatherTest, fakeEntry) {
	p, log := testProposer(t, func(*proposer) {})
	g := gatherTest{t, p, log}
	for n := 1; ; n++ {
		p.setInFlight(0, false)
		g.submit(32)
		p.setInFlight(2, false)
		entry := take(t, log.entries)
		time.Sleep(maxGatherWait)
		if n == entries {
			return g, entry
		}
		entry.applied(t, p)
	}
}

// submit makes proposals, and lets the flusher run after each.
func (g gatherTest) submit(proposals int) {
	for range proposals {
		submit(g.p, []task.Command{beat()}, false)
		synctest.Wait()
	}
}

// expect checks the number of commands in the entry that has been sealed since the last call, and applies it. 0 means that there is none.
func (g gatherTest) expect(when string, want int) {
	g.t.Helper()
	synctest.Wait()
	got := 0
	if len(g.log.entries) > 0 {
		entry := <-g.log.entries
		_, commands, _ := task.ReadEntry(entry.data)
		got = len(commands)
		entry.applied(g.t, g.p)
	}
	if got != want {
		g.t.Errorf("%s: %d commands were sealed, want %d", when, got, want)
	}
}

func TestBusyLeaderGathersReturningCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, inFlight := newGatherTest(t, 4)
		g.submit(16)
		g.expect("while an entry is in flight", 0)

		inFlight.applied(t, g.p)
		wanted := (32 + 16) * 3 / 4
		g.submit(wanted - 16 - 1)
		g.expect("before enough callers have returned", 0)
		g.submit(1)
		g.expect("once they have", wanted)
	})
}

func TestGatheringEndsIfCallersStayAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, inFlight := newGatherTest(t, 4)
		inFlight.applied(t, g.p)
		g.submit(2)
		g.expect("at once", 0)
		time.Sleep(maxGatherWait)
		g.expect("after the longest wait", 2)

		time.Sleep(maxGatherWait)
		g.submit(1)
		g.expect("after a pause", 1)
	})
}

// TestWhatIsNeverGathered checks the proposals that are sealed at once, beside an entry in flight.
func TestWhatIsNeverGathered(t *testing.T) {
	large := enqueue("q", gatherBytes)
	for name, c := range map[string]struct {
		entries int
		distant bool
		command task.Command
		urgent  bool
	}{
		"after one stall":         {entries: 1, command: beat()},
		"between distant members": {entries: 4, command: beat(), distant: true},
		"a large request":         {entries: 4, command: large},
		"a worker's request":      {entries: 4, command: beat(), urgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, inFlight := newGatherTest(t, c.entries)
				g.p.setInFlight(2, c.distant)
				submit(g.p, []task.Command{c.command}, c.urgent)
				g.expect("at once", 1)
				inFlight.applied(t, g.p)
			})
		})
	}
}
