package exec

import (
	"testing"
	"time"
)

// TestKilledBeforeTheWorkerEnds checks that, by default, a program that ignores SIGTERM is killed within the 5 s for which a stopping
// worker waits.
func TestKilledBeforeTheWorkerEnds(t *testing.T) {
	if longest := defaultKill + drainTime; longest >= 5*time.Second {
		t.Errorf("by default a program may take %s to end", longest)
	}
}
