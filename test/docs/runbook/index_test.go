//go:build system

package runbook

import (
	"path/filepath"
	"strings"
	"testing"
)

// procedures lists the runbook headings of the system that Rowlock replaces (an API server, a scheduler, PostgreSQL and Redis). Each has
// the page that covers it and a text that the page must contain.
var procedures = []struct{ heading, page, says string }{
	{"PostgreSQL Vacuum", "disk-full.md", "$ rowlock vacuum --all"},
	{"Index Maintenance", "disk-full.md", "There are no indexes to rebuild"},
	{"Log Rotation", "logs.md", "| Rotation |"},
	{"Backup Schedule", "backup.md", "Set `--backup-to` and `--archive-to`"},
	{"Key Metrics to Monitor", "alerts.md", "| alert | meaning | first command |"},
	{"Setting Up Alerts", "alerts.md", "rowlock.rules.yaml"},
	{"Vertical Scaling", "capacity.md", "## Bigger members"},
	{"Horizontal Scaling", "capacity.md", "$ kubectl scale deployment rowlock-worker"},
	{"Handling Failed Tasks", "dead-letters.md", "$ rowlock dlq retry"},
	{"Recovering from Worker Node Failures", "stuck-tasks.md", "$ rowlock stuck reset"},
	{"Handling Database Connection Issues", "connect.md", "$ rowlock doctor --client-only"},
	{"Complete System Restore", "restore.md", "## Restore into a new cluster"},
	{"Data Recovery", "data-recovery.md", "$ rowlock backup extract"},
	{"Credential Rotation", "security.md", "## Rotate a credential"},
	{"Security Auditing", "security.md", "## Audit"},
	{"Database Optimization", "capacity.md", "| fsync takes over 5 ms"},
	{"Worker Optimization", "capacity.md", "Set `--concurrency`"},
}

// TestRunbookIndex checks that a page covers each procedure, and that the index lists every page.
func TestRunbookIndex(t *testing.T) {
	dir := filepath.Join("..", "..", "..", "docs", "runbook")
	for _, p := range procedures {
		if !strings.Contains(read(t, filepath.Join(dir, p.page)), p.says) {
			t.Errorf("%s: %s doesn't say %q", p.heading, p.page, p.says)
		}
	}
	index := read(t, filepath.Join(dir, "README.md"))
	files, err := filepath.Glob(filepath.Join(dir, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if name := filepath.Base(file); name != "README.md" && !strings.Contains(index, "("+name+")") {
			t.Errorf("README.md doesn't name %s", name)
		}
	}
}
