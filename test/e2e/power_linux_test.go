//go:build system

package e2e

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestPowerLoss simulates power failures under load, which discard all unsynced writes. Every acknowledged change must survive.
func TestPowerLoss(t *testing.T) {
	rounds := 8
	if suite.Long() {
		rounds = 40
	}
	d := disktest.New(t, 512<<20)
	n := serve(t, d.Dir, nil, "--min-free", "16MiB")
	c := connect(t, n)
	l := startLoad(t, c, newLedger(), 8, 4)
	for round := range rounds {
		pause(t.Context(), time.Duration(300+rand.IntN(1500))*time.Millisecond)
		d.CutPower(t)
		// The server must exit. Otherwise it would acknowledge writes that are on no disk.
		if code, err := n.Wait(limited(t)); err != nil || code == 0 {
			t.Errorf("the server did not fail with its disk: exit code %d, error %v", code, err)
		}
		kill(t, n.Process)
		d.Remount(t)
		n = serve(t, d.Dir, n, "--min-free", "16MiB")
		l.checkRecent(t, c)
		if t.Failed() {
			t.Fatalf("in round %d\n%s", round, n.Stderr)
		}
	}
	l.end()
	l.checkAll(t, c)
	checkNoDuplicates(t, c)
	accepted, completed := l.counts()
	t.Logf("%d enqueues and %d completions were acknowledged in %d rounds", accepted, completed, rounds)
	if accepted < 10*rounds || completed < 10*rounds {
		t.Error("too few operations for a meaningful test")
	}
	stop(t, n.Process)
}
