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

// busyRuns limits the runs of one runtime, and idleRuns those that wait for a long timeout. Even the former mostly wait, so more run at once
// than t.Parallel would allow.
const busyRuns, idleRuns = 8, 16

func TestRules(t *testing.T) {
	scenarios, site := loadScenarios(t), newSite(t)
	var runtimes sync.WaitGroup
	for _, name := range runtimeNames {
		runtimes.Go(func() { t.Run(name, func(t *testing.T) { site.runtime(t, name).test(t, scenarios) }) })
	}
	runtimes.Wait()
}

// test plays each scenario and each generated handler once.
func (r *runtime) test(t *testing.T, scenarios []scenario) {
	var running sync.WaitGroup
	slots := map[bool]chan struct{}{false: make(chan struct{}, busyRuns), true: make(chan struct{}, idleRuns)}
	start := func(name string, kills, idles bool, play func(*testing.T, *runtime) error) {
		running.Go(func() {
			slots[kills || idles] <- struct{}{}
			defer func() { <-slots[kills || idles] }()
			t.Run(name, func(t *testing.T) {
				r.isolate(t, kills, func(t *testing.T, r *runtime) {
					if err := play(t, r); err != nil {
						t.Error(err)
					}
				})
			})
		})
	}
	for _, s := range scenarios {
		if s.appliesTo(r) {
			start(s.Name, s.kills(), s.Idles, s.play)
		}
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		kills := generate(seed).kills() && !r.simulated
		start(fmt.Sprintf("seed-%d", seed), kills, false, func(t *testing.T, r *runtime) error { return playSeed(t, r, seed) })
	}
	running.Wait()
}

// verdict adds the violations of the invariants to a run's error, and describes the run.
func (r *run) verdict(handler []op, err error) error {
	text := r.ledger.text()
	for _, v := range violations(handler, text) {
		err = errors.Join(errors.New(v), err)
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
