//go:build system

package runbook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

// awaitSettled waits until all members of a new cluster are healthy and at the highest feature level, and creates the admin's token.
const awaitSettled = `
export ROWLOCK_TOKEN_FILE=bootstrap.token
await sh -c 'rowlock cluster members -o json | jq -e "length == 3 and all(.[]; .healthy)"'
for addr in rowlock-0.rowlock-members:7300 rowlock-1.rowlock-members:7300 rowlock-2.rowlock-members:7300; do
  await sh -c "rowlock cluster status --addr $addr -o json | jq -e '.feature_level == .supported_level and .leader_id != null'"
done
bash -ec "$CREATE_ADMIN"
rowlock quota set 'mail*' --max-payloads 1GiB
archived`

// binary is the path of rowlock. tools is the directory with rowlock and jq, which is on the pages' PATH.
var binary, tools string

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "jq" {
		os.Exit(jq(os.Args[1:]))
	}
	if filepath.Base(os.Args[0]) == "files-with" {
		os.Exit(filesWith(os.Args[1], os.Args[2:]))
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "rowlock-runbook-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	tools = dir
	if binary, err = process.Build(context.Background(), dir, "faultinject"); err == nil {
		var self string
		if self, err = os.Executable(); err == nil {
			err = errors.Join(os.Symlink(self, filepath.Join(dir, "jq")), os.Symlink(self, filepath.Join(dir, "files-with")))
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// pages parses the runbook's pages and returns them by name.
func pages(t *testing.T) map[string]*Page {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("..", "..", "..", "docs", "runbook", "*.md"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	all := map[string]*Page{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimSuffix(filepath.Base(file), ".md")
		if all[name], err = Parse(string(text)); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	return all
}

// restorePage uses most of the deployment: TLS, tokens, backups and the log archive. Each page starts three members, so the others run only
// before a release.
const restorePage = "restore"

func TestRestorePage(t *testing.T) {
	t.Parallel()
	execute(t, pages(t)[restorePage], "current")
}

func TestOtherRunbookPages(t *testing.T) {
	for name, page := range pages(t) {
		if name == restorePage || len(page.Steps) == 0 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			version := "current"
			if name == "roll-back" { // it begins before an upgrade
				version = "last"
			}
			execute(t, page, version)
		})
	}
}

// execute executes a page of the runbook, and stops at its first mismatch.
func execute(t *testing.T, page *Page, version string) {
	t.Helper()
	s := newShell(t, newDeployment(t, version))
	if err := s.setup(awaitSettled); err != nil {
		t.Fatal(err)
	}
	for i := range page.Steps {
		step := &page.Steps[i]
		if step.Setup != "" {
			if err := s.setup(step.Setup); err != nil {
				t.Fatalf("line %d: %v", step.Line, err)
			}
			continue
		}
		for k := range step.Commands {
			if err := s.command(&step.Commands[k]); err != nil {
				t.Fatalf("line %d: %s: %v", step.Commands[k].Line, step.Commands[k].Text, err)
			}
		}
		for _, check := range step.Checks {
			if err := s.check(check); err != nil {
				t.Fatalf("the block of line %d: %v", step.Line, err)
			}
		}
	}
}
