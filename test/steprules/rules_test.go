//go:build sdks

package steprules

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the generator")
	seeds     = flag.Uint64("seeds", 12, "the number of generated handlers for each runtime")
)

func TestRules(t *testing.T) {
	scenarios, site := loadScenarios(t), newSite(t)
	var runtimes sync.WaitGroup
	slots := make(chan struct{}, runtimesAtOnce)
	for _, name := range runtimeNames {
		slots <- struct{}{}
		runtimes.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) { site.runtime(t, name).test(t, scenarios) })
		})
	}
	runtimes.Wait()
}

// test runs the scenarios and the generated handlers. They mostly wait, so more run at once than t.Parallel would allow.
func (r *runtime) test(t *testing.T, scenarios []scenario) {
	var running sync.WaitGroup
	slots := map[bool]chan struct{}{false: make(chan struct{}, runsAtOnce), true: make(chan struct{}, runsAtOnce)}
	start := func(name string, idles bool, play func(*testing.T) error) {
		running.Go(func() {
			slots[idles] <- struct{}{} // such as while a killed worker's session expires
			defer func() { <-slots[idles] }()
			t.Run(name, func(t *testing.T) { tolerateStalls(t, play) })
		})
	}
	for _, s := range scenarios {
		if s.appliesTo(r) {
			start(s.Name, s.kills() || s.Timeout > 0, func(t *testing.T) error { return s.play(t, r) })
		}
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		start(fmt.Sprintf("seed-%d", seed), generate(seed).kills(), func(t *testing.T) error { return playSeed(t, r, seed) })
	}
	running.Wait()
}

// errStall marks an outcome that the rules allow if the machine stalls: a failure stands because a replay was too slow, an attempt times
// out before its step's timeout is recorded, or a timer fires before a short step ends.
var errStall = errors.New("wrong, unless the machine has stalled")

// tolerateStalls plays a run up to three times while it ends with errStall. Any other violation fails at once.
func tolerateStalls(t *testing.T, play func(*testing.T) error) {
	err := play(t)
	for try := 1; try < 3 && errors.Is(err, errStall); try++ {
		t.Logf("playing again: %v", err)
		err = play(t)
	}
	if err != nil {
		t.Error(err)
	}
}

// verdict adds the violations of the invariants to a run's error, and describes the run.
func (r *run) verdict(handler []op, err error) error {
	text := r.ledger.text()
	for _, v := range violations(handler, text) {
		if !strings.HasPrefix(v, notRetried) {
			err = fmt.Errorf("%s\n%v", v, err) //nolint:errorlint // the run is not played again
		} else if err == nil {
			err = fmt.Errorf("%w: %s", errStall, v)
		}
	}
	if err == nil {
		return nil
	}
	var lines strings.Builder
	for n, e := range parse(text[:min(len(text), 20_000)]) {
		fmt.Fprintf(&lines, "\n%4d %s %s %s %s", n+1, e.actor, e.kind, e.label, e.value)
	}
	return fmt.Errorf("%w\nledger:%s", err, &lines)
}
