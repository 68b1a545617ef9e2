package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestImportBelowItsFeatureLevel checks that an import works, and limits late runs, during a rolling upgrade.
func TestImportBelowItsFeatureLevel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := started(t, "server", "--node-id", "a", "--bootstrap-expect", "1", "--data-dir", filepath.Join(dir, "data"), "--max-feature-level", "7")
	defer server.stop()
	crontab := filepath.Join(dir, "jobs")
	if err := os.WriteFile(crontab, []byte("0 3 * * * ./sync\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := run(t, server.API, "schedule", "put", "first", "q", "--cron", "@yearly"); code != 0 { // waits for the level to rise
		t.Fatal(stderr)
	}
	if code, _, stderr := run(t, server.API, "schedule", "import", crontab, "--apply"); code != 0 || !strings.Contains(stderr, "below feature level 8") {
		t.Fatalf("got exit code %d and %q, want 0 and a warning", code, stderr)
	}
	if _, stdout, _ := run(t, server.API, "schedule", "export"); !strings.Contains(stdout, `"ttl_seconds": 60`) || !strings.Contains(stdout, `"overlap": "allow"`) {
		t.Errorf("got %s, want the settings of version 0.5", stdout)
	}
}
