//go:build linux

package exec_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

type entry = map[string]string

// runEntry returns the outcome of a crontab entry, and its output followed by its error.
func runEntry(t *testing.T, e entry) (worker.OutcomeKind, string) {
	t.Helper()
	payload, err := json.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	var output taskOutput
	r := workertest.RunRaw(t, handler(t, exec.Config{Crontab: true}), exec.CrontabKind, payload, workertest.Task(output.attach))
	return r.Kind, fmt.Sprint(output.text.String(), r.Err)
}

func TestCrontabEntriesRunAsUnderCron(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("SHELL", "/bin/zsh")
	for _, row := range []struct {
		entry entry
		kind  worker.OutcomeKind
		want  string
	}{
		{entry{"command": "cat; pwd; echo $SHELL"}, worker.Completed, home + "\n/bin/sh\n<nil>"},
		{entry{"command": "pwd", "dir": "/"}, worker.Completed, "/\n<nil>"},
		{entry{"command": "pwd", "dir": home + "/gone"}, worker.Failed, "the command's working directory"},
		{entry{"command": "echo busy; exit 75"}, worker.Failed, "busy\nexit status 75: busy"},
		{entry{"command": "echo ran", "user": "no-such-user"}, worker.Failed, "the entry must run as no-such-user"},
		{entry{"image": "tidy"}, worker.FailedForGood, "the payload is not a crontab entry"},
	} {
		if kind, got := runEntry(t, row.entry); kind != row.kind || !strings.HasPrefix(got, row.want) {
			t.Errorf("%v: got %v %q, want %v %q", row.entry, kind, got, row.kind, row.want)
		}
	}
}

// TestCrontabUserIsNeverIgnored checks that root switches to the entry's user, and that any other user refuses the entry.
func TestCrontabUserIsNeverIgnored(t *testing.T) {
	t.Setenv("SECRET", "of the worker")
	nobody, err := user.Lookup("nobody")
	if err != nil {
		t.Fatal(err)
	}
	name, want := "nobody", fmt.Sprintf("%s %s nobody .\n<nil>", nobody.Uid, nobody.Gid)
	if os.Geteuid() != 0 {
		name, want = "root", "the entry must run as root"
	}
	_, got := runEntry(t, entry{"command": `echo $(id -u) $(id -G) $LOGNAME $SECRET. >/dev/stderr`, "user": name})
	if !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCrontabBackgroundProcessKeepsRunning(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	kind, got := runEntry(t, entry{"dir": dir, "command": `(while [ -d "$PWD" ] && [ ! -e go ]; do sleep 0.01; done; seq 100000 && : >done) &`})
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil || kind != worker.Completed {
		t.Fatalf("got %v %q, %v, want a completed task", kind, got, err)
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(time.Millisecond) {
		if _, err := os.Stat(filepath.Join(dir, "done")); err == nil {
			return
		}
	}
	t.Error("the background process did not finish, want it to outlive the task and write to its standard output")
}
