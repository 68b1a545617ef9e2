package main

import (
	"path/filepath"
	"sync"
	"testing"
)

func TestWorkerOutlivesARotatedToken(t *testing.T) {
	t.Parallel()
	bootstrap := filepath.Join(t.TempDir(), "bootstrap")
	own := filepath.Join(t.TempDir(), "token")
	mustRun(t, "", "token", "new", "--out", bootstrap)
	s := started(t, "dev", "--bootstrap-token-file", bootstrap)
	defer s.stop()
	admin := "--token-file=" + bootstrap
	mustRun(t, s.API, "token", "create", "app", "--role=worker", "--out", own, admin)

	var working sync.WaitGroup
	t.Cleanup(working.Wait)
	working.Go(func() {
		if code, _, stderr := run(t, s.API, "worker", "--queues=mail", "--exec=true", "--max-tasks=2", "--token-file", own); code != 0 {
			t.Errorf("the worker exited with code %d: %s", code, stderr)
		}
	})
	mustRun(t, s.API, "enqueue", "mail", "--wait", admin)
	mustRun(t, s.API, "token", "rotate", "app", "--overlap=0", "--out", own, admin)
	mustRun(t, s.API, "enqueue", "mail", "--delay=500ms", "--wait", admin) // after the server has ended the old token's stream
	working.Wait()
}
