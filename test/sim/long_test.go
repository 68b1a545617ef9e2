package sim_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/test/chaos"
	"github.com/rowlock/rowlock/test/sim/swarm"
)

// branchSpan is the value of -for from which a run must reach each of swarm.Branches.
const branchSpan = 4 * time.Hour

// playForLong runs one seed per core until the time of -for has been simulated, the CPU time of -budget is used, or a seed has failed.
func playForLong(t *testing.T) {
	total := totals{next: cmp.Or(*firstSeed, uint64(time.Now().Unix())), counts: map[string]int{}}
	var lanes sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		lanes.Go(func() {
			for seed, ok := total.nextSeed(); ok && !t.Failed(); seed, ok = total.nextSeed() {
				report, cpu, err := playInProcess(t, seed)
				if err != nil {
					t.Errorf("seed %d: %v\n%s", seed, err, again(seed))
					return
				}
				t.Logf("seed %d passed; %s simulated", seed, total.add(report, cpu).Round(time.Second))
			}
		})
	}
	lanes.Wait()
	if t.Failed() {
		return
	}
	t.Log(total.summary())
	for _, branch := range swarm.Branches() {
		if *span >= branchSpan && total.counts[branch] == 0 {
			t.Errorf("no seed has reached this branch: %s", branch)
		}
	}
}

// playInProcess runs a seed in its own process, so that a panic of a server names its seed too.
func playInProcess(t *testing.T, seed uint64) (report chaos.Report, cpu time.Duration, err error) {
	file := filepath.Join(t.TempDir(), "report.json")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSeeds$", "-seed="+strconv.FormatUint(seed, 10), "-report="+file)
	child.Env = append(os.Environ(), "GOMAXPROCS=1") // a bubble rarely keeps more than one core busy
	if output, err := child.CombinedOutput(); err != nil {
		return report, 0, fmt.Errorf("%w\n%s", err, output)
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &report)
	}
	return report, child.ProcessState.UserTime() + child.ProcessState.SystemTime(), err
}

func saveReport(t *testing.T, report chaos.Report) {
	text, err := json.Marshal(report)
	if err == nil {
		err = os.WriteFile(*reportTo, text, 0o600)
	}
	if err != nil {
		t.Error(err)
	}
}

// totals adds up the reports of a long run.
type totals struct {
	mu     sync.Mutex // guards the fields below
	next   uint64
	time   time.Duration // fake
	cpu    time.Duration
	counts map[string]int
}

func (a *totals) nextSeed() (seed uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next++
	return a.next - 1, (*span == 0 || a.time < *span) && (*budget == 0 || a.cpu < *budget)
}

// add returns the time that has been simulated so far.
func (a *totals) add(r chaos.Report, cpu time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.time += time.Duration(r.Seconds * float64(time.Second))
	a.cpu += cpu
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
	return a.time
}

func (a *totals) summary() string {
	text := fmt.Sprintf("%s simulated in %s of CPU time\n", a.time.Round(time.Second), a.cpu.Round(time.Second))
	for _, what := range slices.Sorted(maps.Keys(a.counts)) {
		text += fmt.Sprintf("%8d %s\n", a.counts[what], what)
	}
	return text
}
