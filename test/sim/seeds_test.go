package sim_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/chaos"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/test/sim/swarm"
)

var (
	span      = flag.Duration("for", 0, "run seeds until this much fake time has passed in all (default: the short run, or only -seed)")
	budget    = flag.Duration("budget", 0, "run seeds until they have used this much CPU time")
	firstSeed = flag.Uint64("seed", 0, "the first seed; later runs increment it (default with -for or -budget: the time)")
	reportTo  = flag.String("report", "", "write the seed's report to this file; -for and -budget use it")
)

// Most seeds are runs of package swarm. Each multiple of chaosEvery runs all loads and faults of test/chaos instead, which costs several
// times as much.
const chaosEvery = 16

// runLength is the time for which a run of test/chaos at full pace injects faults.
const runLength = 5 * time.Second

// shortSeeds are the seeds that run by default. They were chosen to differ: one, three and five members, replaced clusters, a held
// feature level, both extra loads, and faults of links, members and workers. The last one runs test/chaos at full pace.
var shortSeeds = []uint64{1, 3, 5, 7, 9, 17, 20, 24, 5 * chaosEvery}

// settings are what a seed of test/chaos chooses besides the faults.
type settings struct {
	pace          int
	heldLevel     uint32 // n0 holds the feature level here until it restarts in the second half of the run; 0 is none
	trailingBytes uint64 // with a short log, a member that was away needs a snapshot
	logKind       store.LogKind
}

func settingsOf(seed uint64) settings {
	random := rand.New(rand.NewPCG(seed, 0))
	s := settings{
		pace:          []int{100, 1, 10, 100}[seed/chaosEvery%4],
		trailingBytes: []uint64{1, 256 << 10}[random.IntN(2)],
		logKind:       []store.LogKind{store.LogBolt, store.DefaultLogKind, store.DefaultLogKind}[random.IntN(3)],
	}
	if random.IntN(3) == 0 {
		s.heldLevel = task.MinLevel
	}
	return s
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulations allocate quickly, but their heaps are small
	m.Run()
}

// TestSeeds runs the loads, faults and checks that seeds choose.
func TestSeeds(t *testing.T) {
	t.Parallel()
	seeds := shortSeeds
	switch {
	case *span > 0 || *budget > 0:
		playForLong(t)
		return
	case *firstSeed != 0:
		seeds = []uint64{*firstSeed}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { playSeed(t, seed) })
	}
}

func playSeed(t *testing.T, seed uint64) {
	var report chaos.Report
	defer func() {
		if t.Failed() {
			t.Log(again(seed))
		}
	}()
	if seed%chaosEvery == 0 {
		report = playChaos(t, seed)
	} else {
		played := swarm.Run(t, seed)
		report = chaos.Report{Seconds: played.Seconds, Counts: played.Counts}
	}
	if *reportTo != "" {
		saveReport(t, report)
	}
}

func playChaos(t *testing.T, seed uint64) (report chaos.Report) {
	s := settingsOf(seed)
	run := chaos.Simulation{Seed: seed, Pace: s.pace, Length: time.Duration(s.pace) * runLength, LevelHeld: s.heldLevel > 0}
	var began time.Time
	configure := func(m *sim.Member, c *server.Config) {
		c.Node.SessionTTL, c.Node.Raft.TrailingBytes, c.Node.LogKind = run.SessionTTL(), s.trailingBytes, s.logKind
		if m.Name == "n0" && (began.IsZero() || time.Since(began) < run.Length/2) {
			c.Node.MaxFeatureLevel = s.heldLevel
		}
	}
	sim.Run(t, sim.Config{Seed: seed, Backups: true, Configure: configure}, func(t *testing.T, c *sim.Cluster) {
		c.Logf("settings: %+v", s)
		began, run.Archives, run.Log, run.Logf = time.Now(), c.Destination, c.Log, c.Logf
		var err error
		report, err = run.Run(t.Context(), disrupted{c, c.Program("load")})
		if err == nil {
			err = c.VerifyBackups(t.Context())
		}
		if err != nil {
			t.Error(err)
		}
		t.Logf("%+v: %.0f s, %d operations", s, report.Seconds, report.Operations)
	})
	return report
}

func again(seed uint64) string {
	return fmt.Sprintf("The same faults again: make sim SIM_FLAGS='-seed %d'", seed)
}
