package exec_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// scriptPrelude lets scripts order their events. Its loops end with the test's directory.
const scriptPrelude = `
await() { until "$@"; do [ -e job ] || exit; sleep 0.01; done; }
gone() { ! grep -qs ') [^Z]' "/proc/$1/stat"; }
outlive() { await gone "$LEADER"; sleep 0.2; }
ready() { echo $BASHPID >pid; }
`

// scriptTest runs a bash script, the file "job", below the worker's /bin/sh.
type scriptTest struct {
	*testing.T
	config exec.Config
	log    bytes.Buffer
}

func newScriptTest(t *testing.T, command, script string) *scriptTest {
	t.Parallel()
	s := &scriptTest{T: t}
	s.config = exec.Config{
		Command:   "export LEADER=$$; " + command + " && true",
		Dir:       t.TempDir(),
		KillAfter: time.Minute,
		Logger:    slog.New(slog.NewTextHandler(&s.log, nil)),
	}
	s.write("job", scriptPrelude+script)
	return s
}

func (s *scriptTest) path(name string) string { return filepath.Join(s.config.Dir, name) }

func (s *scriptTest) write(name, text string) {
	if err := os.WriteFile(s.path(name), []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

// run runs an attempt, which must not use up the default KillAfter of newScriptTest.
func (s *scriptTest) run(ctx context.Context) worker.Outcome {
	config := s.config
	payload, err := json.Marshal(entry{"command": config.Command, "dir": config.Dir})
	if err != nil {
		s.Fatal(err)
	}
	if config.Crontab {
		config.Command = ""
	}

	start := time.Now()
	r := workertest.RunRaw(s.T, handler(s.T, config), exec.CrontabKind, payload, workertest.Context(ctx))
	if time.Since(start) >= time.Minute {
		s.Error("the worker waited until KillAfter")
	}
	return r.Outcome
}

// interrupt runs an attempt, and cancels it when the script has called ready.
func (s *scriptTest) interrupt(cause error) worker.Outcome {
	ctx, cancel := context.WithCancelCause(s.Context())
	go func() {
		for ctx.Err() == nil && len(readPIDs(s.path("pid"))) == 0 {
			<-time.After(time.Millisecond)
		}
		cancel(cause)
	}()
	return s.run(ctx)
}

// awaitGone waits for the end of the process that called ready.
func (s *scriptTest) awaitGone() { awaitGone(s.T, readPIDs(s.path("pid"))[0]) }

// expect checks the file "out", which counts as empty if it is missing.
func (s *scriptTest) expect(want string) {
	s.Helper()
	got, _ := os.ReadFile(s.path("out"))
	if string(got) != want {
		s.Errorf("the script wrote %q, want %q; log: %s", got, want, &s.log)
	}
}

const cleaningScript = `trap 'trap "" TERM; outlive; echo clean >out; exit' TERM; ready; await false`

func TestInterruptedScriptCleansUp(t *testing.T) {
	for name, command := range map[string]string{
		"plain":           "bash job",
		"timeout":         "timeout 100 bash job",
		"nested timeouts": "timeout 100 sh -c 'timeout 100 bash job && true'",
		"job control":     "bash -c 'set -m; bash job & wait'",
		"orphan":          "(sh -c 'timeout 100 bash job && true' &); sleep 100",
		"crontab":         "timeout 100 bash job",
	} {
		t.Run(name, func(t *testing.T) {
			s := newScriptTest(t, command, cleaningScript)
			s.config.Crontab = name == "crontab"
			s.interrupt(worker.ErrShutdown)
			s.expect("clean\n")
		})
	}
}

func TestExitCodeZeroAfterAnInterruption(t *testing.T) {
	for command, want := range map[string]worker.OutcomeKind{"exec bash job": worker.Completed, "bash job": worker.Released} {
		t.Run(command, func(t *testing.T) {
			s := newScriptTest(t, command, "trap 'exit 0' TERM; ready; await false")
			if got := s.interrupt(worker.ErrShutdown); got.Kind != want {
				t.Errorf("got the outcome %+v, want %v", got, want)
			}
		})
	}
}

func TestDaemonThatIsDetachedInTheLastLineSurvives(t *testing.T) {
	s := newScriptTest(t, "bash job", `setsid -w sh -c 'bash daemon >/dev/null 2>&1 </dev/null &'`)
	s.write("daemon", scriptPrelude+"ready; await test -e go; echo alive >out")
	s.run(t.Context())
	eventually.True(t, "the daemon has started", func() bool { return len(readPIDs(s.path("pid"))) > 0 })
	s.write("go", "")
	s.awaitGone()
	s.expect("alive\n")
}

func TestInterruptionKillsOtherGroups(t *testing.T) {
	s := newScriptTest(t, "timeout 100 bash job", "trap '' TERM; ready; await false")
	s.config.KillAfter = 50 * time.Millisecond
	s.interrupt(worker.ErrShutdown)
	s.awaitGone()
}

func TestInterruptionSparesOtherSessions(t *testing.T) {
	s := newScriptTest(t, "setsid bash job", "ready; await test -e go; echo alive >out")
	s.interrupt(worker.ErrShutdown)
	s.write("go", "")
	s.awaitGone()
	s.expect("alive\n")
}

func TestSuspensionRunsNoTrap(t *testing.T) {
	s := newScriptTest(t, "bash job", cleaningScript)
	s.interrupt(steps.ErrSuspended)
	s.awaitGone()
	s.expect("")
}

func TestReadersFinish(t *testing.T) {
	for name, script := range map[string]string{
		"in a pipeline":   "echo data | tee >(exec >out; outlive; cat) | cat; wait",
		"just forked":     "echo data > >(outlive; cat >out)",
		"after a failure": "exec > >(outlive; cat >out); echo data; exit 1",
		"own pipeline":    "echo data > >({ outlive; cat; } | gzip | gunzip >out)",
		"chained":         "exec > >(cat >out); exec > >(outlive; cat); echo data",
		"nested":          "echo data > >(outlive; cat > >(outlive; cat >out))",
		"named pipe":      "mkfifo p; { outlive; cat <&3 >out; } 3<p & echo data >p",
	} {
		t.Run(name, func(t *testing.T) {
			s := newScriptTest(t, "bash job", script)
			s.run(t.Context())
			s.expect("data\n")
		})
	}
}

// TestBackgroundJobsDieAtOnce runs each job alone, and beside a reader that ends only after it.
func TestBackgroundJobsDieAtOnce(t *testing.T) {
	const reader = `: > >(await gone "$(<pid)"; outlive; echo read >>out)`
	for name, job := range map[string]string{
		"watchdog":        "{ ready; sleep 100; kill $$; } &",
		"ticker":          "{ ready; while sleep 30; do echo tick; done; } &",
		"publisher":       "{ ready; sleep 100; echo published >>out; } & trap 'exit 1' EXIT",
		"pipeline":        "sleep 100 | { ready; read; echo published >>out; } &",
		"task's input":    "{ ready; sleep 100; } <&0 &",
		"own pipe":        "mkfifo p; { ready; read; } <>p &",
		"detached writer": "setsid sh -c 'echo; while [ -e job ]; do sleep 0.1; done' | { read; ready; cat; } &",
	} {
		script := job + "\nawait test -s pid\n"
		check := func(t *testing.T, script, want string) {
			s := newScriptTest(t, "bash job", script)
			outcome := s.run(t.Context())
			s.awaitGone()
			s.expect(want)
			if len(outcome.Result) > 0 || !strings.Contains(s.log.String(), "killed background") {
				t.Errorf("got the result %q and the log %q, want only a report", outcome.Result, &s.log)
			}
		}
		t.Run(name, func(t *testing.T) { check(t, script, "") })
		t.Run(name+" and reader", func(t *testing.T) { check(t, script+reader, "read\n") })
	}
}

func TestSlowReaderIsKilledAndReported(t *testing.T) {
	s := newScriptTest(t, "bash job", ": > >(ready; sleep 100); await test -s pid")
	s.config.KillAfter = 50 * time.Millisecond
	outcome := s.run(t.Context())
	s.awaitGone()
	if outcome.Kind != worker.Completed || !strings.Contains(s.log.String(), "killed background") {
		t.Errorf("got %v and the log %q, want a completed task and a report", outcome.Kind, &s.log)
	}
}
