package sim_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/chaos"
	"github.com/rowlock/rowlock/test/sim"
)

var (
	span      = flag.Duration("for", 0, "run seeds until this much fake time has passed in all (default: the short run, or only -seed)")
	firstSeed = flag.Uint64("seed", 0, "the first seed; later runs increment it (default with -for: the time)")
)

// runLength is the time for which a run at full pace injects faults.
const runLength = 10 * time.Second

// shortSeeds is the short run. It leaves out the slowest pace, whose runs are long.
var shortSeeds = []uint64{1, 2}

// settings are what a seed chooses besides the faults.
type settings struct {
	pace         int
	heldLevel    uint32 // n0 holds the feature level here until it restarts in the second half of the run; 0 is none
	trailingLogs uint64 // with few entries, a member that was away needs a snapshot
	logKind      store.LogKind
}

func settingsOf(seed uint64) settings {
	random := rand.New(rand.NewPCG(seed, 0))
	s := settings{
		pace:         []int{100, 1, 10, 100}[seed%4],
		trailingLogs: []uint64{64, 2048}[random.IntN(2)],
		logKind:      []store.LogKind{store.LogBolt, store.DefaultLogKind, store.DefaultLogKind}[random.IntN(3)],
	}
	if random.IntN(3) == 0 {
		s.heldLevel = task.LevelFeatures + random.Uint32N(task.SupportedLevel-task.LevelFeatures)
	}
	return s
}

// TestSeeds runs the loads, faults and checks of test/chaos.
func TestSeeds(t *testing.T) {
	var total totals
	if *span == 0 {
		seeds := shortSeeds
		if *firstSeed != 0 {
			seeds = []uint64{*firstSeed}
		}
		for _, seed := range seeds {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { t.Parallel(); playSeed(t, seed, &total) })
		}
		return
	}
	if total.next = *firstSeed; total.next == 0 {
		total.next = uint64(time.Now().Unix())
	}
	var lanes sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		lanes.Go(func() {
			for seed, ok := total.nextSeed(); ok && !t.Failed(); seed, ok = total.nextSeed() {
				t.Run(fmt.Sprint(seed), func(t *testing.T) { playSeed(t, seed, &total) })
			}
		})
	}
	lanes.Wait()
	t.Log(total.summary())
}

func playSeed(t *testing.T, seed uint64, total *totals) {
	s := settingsOf(seed)
	run := chaos.Simulation{Seed: seed, Pace: s.pace, Length: time.Duration(s.pace) * runLength, LevelHeld: s.heldLevel > 0}
	var began time.Time
	configure := func(m *sim.Member, c *server.Config) {
		c.Node.SessionTTL, c.Node.Raft.TrailingLogs, c.Node.LogKind = run.SessionTTL(), s.trailingLogs, s.logKind
		if m.Name == "n0" && (began.IsZero() || time.Since(began) < run.Length/2) {
			c.Node.MaxFeatureLevel = s.heldLevel
		}
	}
	sim.Run(t, sim.Config{Seed: seed, Backups: true, Configure: configure}, func(t *testing.T, c *sim.Cluster) {
		c.Logf("settings: %+v", s)
		began, run.Archives, run.Logf = time.Now(), c.Destination, c.Logf
		report, err := run.Run(t.Context(), disrupted{c, c.Program("load")})
		if err == nil {
			err = c.VerifyBackups(t.Context())
		}
		if err != nil {
			t.Errorf("%v\nThe same faults again: make sim SIM_FLAGS='-seed %d'", err, seed)
		}
		t.Logf("%+v: %.0f s, %d operations", s, report.Seconds, report.Operations)
		total.add(report)
	})
}

// totals adds up the reports of a long run.
type totals struct {
	mu     sync.Mutex // guards the fields below
	next   uint64
	time   time.Duration
	counts map[string]int
}

func (a *totals) nextSeed() (seed uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next++
	return a.next - 1, a.time < *span
}

func (a *totals) add(r chaos.Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts == nil {
		a.counts = map[string]int{}
	}
	a.time += time.Duration(r.Seconds * float64(time.Second))
	a.counts["seeds"]++
	a.counts["operations checked for linearizability"] += r.Operations
	a.counts["changes of the leader"] += r.LeaderChanges
	for what, n := range r.Counts {
		a.counts[what] += n
	}
	for fault, n := range r.Faults {
		a.counts["faults"] += n
		a.counts["faults: "+fault] += n
	}
}

func (a *totals) summary() string {
	text := fmt.Sprintf("%s simulated\n", a.time.Round(time.Second))
	for _, what := range slices.Sorted(maps.Keys(a.counts)) {
		text += fmt.Sprintf("%8d %s\n", a.counts[what], what)
	}
	return text
}
