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
)

// playForLong runs one seed per core until the time of -for has been simulated, or a seed has failed.
func playForLong(t *testing.T) {
	total := totals{next: cmp.Or(*firstSeed, uint64(time.Now().Unix())), counts: map[string]int{}}
	var lanes sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		lanes.Go(func() {
			for seed, ok := total.nextSeed(); ok && !t.Failed(); seed, ok = total.nextSeed() {
				report, err := playInProcess(t, seed)
				if err != nil {
					t.Errorf("seed %d: %v\n%s", seed, err, again(seed))
					return
				}
				t.Logf("seed %d passed; %s simulated", seed, total.add(report).Round(time.Second))
			}
		})
	}
	lanes.Wait()
	t.Log(total.summary())
}

// playInProcess runs a seed in its own process, so that a panic of a server names its seed too.
func playInProcess(t *testing.T, seed uint64) (report chaos.Report, err error) {
	file := filepath.Join(t.TempDir(), "report.json")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSeeds$", "-seed="+strconv.FormatUint(seed, 10), "-report="+file)
	child.Env = append(os.Environ(), "GOMAXPROCS=1") // a bubble rarely keeps more than one core busy
	if output, err := child.CombinedOutput(); err != nil {
		return report, fmt.Errorf("%w\n%s", err, output)
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &report)
	}
	return report, err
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
	time   time.Duration
	counts map[string]int
}

func (a *totals) nextSeed() (seed uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next++
	return a.next - 1, a.time < *span
}

// add returns the time that has been simulated so far.
func (a *totals) add(r chaos.Report) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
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
	return a.time
}

func (a *totals) summary() string {
	text := fmt.Sprintf("%s simulated\n", a.time.Round(time.Second))
	for _, what := range slices.Sorted(maps.Keys(a.counts)) {
		text += fmt.Sprintf("%8d %s\n", a.counts[what], what)
	}
	return text
}
