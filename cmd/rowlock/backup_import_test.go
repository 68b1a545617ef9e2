package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportWarnsOfExpiredDeadLetters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := started(t, "server", "--node-id", "a", "--bootstrap-expect", "1", "--data-dir", filepath.Join(dir, "data"))
	defer server.stop()
	if code, _, stderr := run(t, server.API, "queue", "set", "mail", "--dead-letter-retention", "7d"); code != 0 {
		t.Fatal(stderr)
	}
	const lines = `{"id":"0000000000001","queue":"mail","state":"dead_letter","finished_at":"2020-01-01T00:00:00Z"}
{"id":"0000000000002","queue":"mail","state":"dead_letter","finished_at":"2020-01-01T00:00:00Z"}
{"id":"0000000000003","queue":"mail","state":"pending"}
`
	file := filepath.Join(dir, "tasks.jsonl")
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--dry-run", "--on-conflict=fail"} {
		code, stdout, stderr := run(t, server.API, "backup", "import", file, "--yes", "-o", "json", flag)
		if code != 0 || strings.Count(stderr, `warning: 2 tasks: queue "mail"`) != 1 || !strings.Contains(stderr, "--dead-letter-retention") {
			t.Errorf("%s: got exit code %d and %q, want 0 and one warning that names the setting", flag, code, stderr)
		}
		if strings.Count(stdout, `"warning":`) != 2 {
			t.Errorf("%s: got %s, want two results with a warning", flag, stdout)
		}
	}
}
