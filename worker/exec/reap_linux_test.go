package exec_test

import (
	"fmt"
	"os"
	osexec "os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestOrphansAreReaped makes the test process a subreaper, which unlike process 1 needs no privileges. It affects the whole process, so it
// does not run in parallel.
func TestOrphansAreReaped(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) }()
	defer exec.ReapOrphans(time.Hour)()
	h := handler(t, exec.Config{Command: "(sleep 100 & echo $!); exit 7"})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 10 {
				r := workertest.RunRaw(t, h, "job", nil)
				orphan, ok := strings.CutPrefix(fmt.Sprint(r.Err), "exit status 7: ")
				if !ok {
					t.Errorf("got %v, want exit status 7", r.Err)
					return
				}
				if err := osexec.CommandContext(t.Context(), "true").Run(); err != nil {
					t.Errorf("a child of other code: got %v, want its exit status", err)
				}
				if !reaped(orphan) {
					t.Errorf("process %s is still there, want it reaped", orphan)
					return
				}
			}
		})
	}
	wg.Wait()
}

func reaped(pid string) bool {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); <-time.After(time.Millisecond) {
		if _, err := os.Stat("/proc/" + pid); err != nil {
			return true
		}
	}
	return false
}
