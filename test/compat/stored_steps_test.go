//go:build system

package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
)

func TestStoredTasksResume(t *testing.T) {
	t.Parallel()
	testTasksResume(t, releases[len(releases)-1:])
}

func TestTasksOfEarlierReleasesResume(t *testing.T) {
	t.Parallel()
	testTasksResume(t, releases[:len(releases)-1])
}

// testTasksResume runs order.sh, the handler that a release suspended in a wait for a signal, a sleep and a wait for children.
// Each task must complete without running a recorded step again.
func testTasksResume(t *testing.T, selected []release) {
	for _, r := range selected {
		if !r.suspended {
			continue
		}
		for _, from := range append(slices.Clone(r.directories), "full.backup", "archive") {
			t.Run(r.version+"/"+from, func(t *testing.T) {
				t.Parallel()
				s, data := unpack(t, r), from
				if !slices.Contains(r.directories, from) {
					data = s.restore(from)
				}
				s.resumeTasks(data)
			})
		}
	}
}

func (s *stored) resumeTasks(data string) {
	s.portScripts()
	s.traceSteps()
	server := s.serve(data)
	if data == "restored" {
		s.command("cluster", "resume")
	}
	if s.mailboxes {
		s.resumeCarts()
	}
	if s.saga {
		s.resumeSaga()
	}
	if s.races {
		s.resumeRace()
	}
	if s.repaired {
		s.resumeRefund()
	}
	if s.clockIDs {
		s.checkNewID()
	}
	if s.holds {
		s.resumeHeldKey()
	}
	if s.failures {
		s.resumeInvites()
	}
	if s.enqueuer {
		s.checkEnqueuer()
	}
	if s.begunFirst {
		s.resumeBegunWork()
	}
	if s.breaker {
		s.closeBreaker()
	}
	if s.failedBatch {
		s.resumeFailedBatch()
	}
	ids := s.idsByKind("orders")
	worker := s.work("orders", "sh order.sh")
	s.command("task", "signal", ids["signal"], "approval", "--payload", `"yes"`)
	if got, want := s.result(ids["signal"]), `42 "yes"`; got != want {
		s.t.Errorf("result after the signal: got %q, want %q", got, want)
	}
	for _, p := range []*process.Process{worker, server.Process} {
		if err := p.Kill(); err != nil {
			s.t.Fatal(err)
		}
	}

	// The sleep, the delay of the unfinished child, the backoff of the failed step and the hold on a kind all last 9000 hours.
	s.setClock(s.now.Add(9001 * time.Hour))
	s.serve(data)
	s.work("orders", "sh order.sh")
	s.work("later", `echo '"late"'`)
	s.result(ids["sleep"])
	if got := s.result(ids["parent"]); !strings.Contains(got, "child done") || !strings.Contains(got, "late") {
		s.t.Errorf("result of the parent: got %q, want the results of both children", got)
	}
	if s.races {
		s.resumeFailingStep()
	}
	if s.holds {
		s.resumeHeldKind()
	}
	if s.breaker {
		s.checkGaveUp()
	}

	// A new task runs each step once, which also shows that the trace works.
	s.result(strings.TrimSpace(string(s.command("enqueue", "orders", "--kind", "new"))))
	if got, want := string(readFile(s.t, s.path("steps.log"))), "new echo\nnew seq\n"; got != want {
		s.t.Errorf("steps that ran: got %q, want %q", got, want)
	}
}

// resumeCarts runs cart.sh for a task with two stored messages, and for a task in the middle of its compensation.
func (s *stored) resumeCarts() {
	ids := s.idsByKind("carts")
	defer s.work("carts", "sh cart.sh").Kill()
	s.command("task", "signal", ids["open"], "go")
	if got, want := s.result(ids["open"]), `"item-1" "item-2"`; got != want {
		s.t.Errorf("result of the open cart: got %q, want %q", got, want)
	}
	s.command("task", "signal", ids["leaving"], "release")
	s.await("the other cart is cancelled", func() bool {
		return strings.Contains(string(s.command("task", "list", "--queue", "carts", "--state", "cancelled")), ids["leaving"])
	})
	if got := string(s.command("task", "steps", ids["leaving"])); !strings.Contains(got, "undo") {
		s.t.Errorf("steps of the cancelled cart: got %s, want the step undo", got)
	}
}

// resumeSaga runs saga.sh for a task that has handled a failed step. The script must replay that failure and the steps around it.
func (s *stored) resumeSaga() {
	id := s.idsByKind("sagas")["saga"]
	var stored, resumed []any
	s.decode(s.command("task", "steps", id, "-o", "json"), &stored)
	defer s.work("sagas", "sh saga.sh").Kill()
	s.command("task", "signal", id, "paid", "--payload", "120")
	if got, want := s.result(id), "seat-12 120"; got != want {
		s.t.Errorf("result of the saga: got %q, want %q", got, want)
	}
	s.decode(s.command("task", "steps", id, "-o", "json"), &resumed)
	if len(stored) != 4 || len(resumed) != 4 {
		s.t.Fatalf("journal of the saga: got %v, then %v, want three steps and a wait", stored, resumed)
	}
	s.checkSubset("steps of the saga", stored[:3], resumed[:3]) // a step that ran again would have other times
}

// resumeRefund runs refund.sh, which must get the recorded answer of its patch, and the result that an operator supplied for a step that
// always fails.
func (s *stored) resumeRefund() {
	id := s.idsByKind("refunds")["refund"]
	defer s.work("refunds", "sh refund.sh").Kill()
	s.command("task", "signal", id, "go")
	if got, want := s.result(id), "true by-hand"; got != want {
		s.t.Errorf("result of the refund: got %q, want %q", got, want)
	}
}

// checkNewID checks that a new task's ID is above that of the last stored task. IDs have a fixed length, so they compare as text.
func (s *stored) checkNewID() {
	last := s.firstTask("lost", "pending")
	if got := strings.TrimSpace(string(s.command("enqueue", "new"))); got <= last {
		s.t.Errorf("ID of a new task: got %s, want one above %s", got, last)
	}
}

// resumeRace runs flaky.sh for a task that waits for a signal after its race. The script must get the recorded winner.
func (s *stored) resumeRace() {
	id := s.idsByKind("races")["waiting"]
	defer s.work("races", "SHIP=1 sh flaky.sh").Kill()
	s.command("task", "signal", id, "go")
	if got, want := s.result(id), "near"; got != want {
		s.t.Errorf("result of the race: got %q, want %q", got, want)
	}
}

// resumeFailingStep runs flaky.sh after the backoff of a step that has used one of its two attempts. The step fails again, which must
// fail the task. A step that had lost its count would wait for another attempt.
func (s *stored) resumeFailingStep() {
	id := s.idsByKind("races")["failing"]
	type failure struct {
		Step    string `json:"step"`
		Attempt int    `json:"step_attempt"`
	}
	var t struct {
		Failing failure `json:"failing_step"`
		Errors  []any   `json:"errors"`
	}
	s.decode(s.command("task", "get", id, "-o", "json"), &t)
	if want := (failure{"ship", 1}); t.Failing != want || len(t.Errors) > 0 {
		s.t.Errorf("failing step: got %+v and the task's errors %v, want %+v and none", t.Failing, t.Errors, want)
	}
	defer s.work("races", "SHIP= sh flaky.sh").Kill()
	s.await("the step's last attempt fails the task", func() bool {
		s.decode(s.command("task", "get", id, "-o", "json"), &t)
		return len(t.Errors) > 0
	})
}

func (s *stored) idsByKind(queue string) map[string]string {
	ids := map[string]string{}
	var tasks []struct {
		ID   string `json:"id"`
		Kind string `json:"kind"`
	}
	s.decode(s.command("task", "list", "--queue", queue, "-o", "json"), &tasks)
	for _, t := range tasks {
		ids[t.Kind] = t.ID
	}
	return ids
}

// resumeBegunWork checks that a task that a signal has woken is still first in its queue. The
// listings cover the queue's settings.
func (s *stored) resumeBegunWork() {
	handler := `echo "$ROWLOCK_KIND" >>'` + s.path("shares") + `'`
	s.command("worker", "--queues", "shares", "--concurrency", "1", "--max-tasks", "3", "--exec", handler)
	const want = "begun\nnew\nnew\n"
	if got := string(readFile(s.t, s.path("shares"))); got != want {
		s.t.Errorf("order of the tasks: got %q, want %q", got, want)
	}
}

// portScripts replaces 'step run' in the stored scripts with 'step exec', as a user does who upgrades.
func (s *stored) portScripts() {
	s.t.Helper()
	scripts, err := filepath.Glob(s.path("*.sh"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, script := range scripts {
		ported := strings.ReplaceAll(string(readFile(s.t, script)), " step run ", " step exec ")
		if err := os.WriteFile(script, []byte(ported), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
}

// traceSteps wraps the programs that the handlers run as steps, so that each run appends a line to steps.log.
func (s *stored) traceSteps() {
	s.t.Helper()
	if err := os.Mkdir(s.path("traced"), 0o700); err != nil {
		s.t.Fatal(err)
	}
	for _, name := range []string{"echo", "seq"} {
		program, err := exec.LookPath(name)
		if err != nil {
			s.t.Fatal(err)
		}
		script := "#!/bin/sh\necho \"$ROWLOCK_KIND " + name + "\" >>steps.log\nexec " + program + " \"$@\"\n"
		if err := os.WriteFile(filepath.Join(s.path("traced"), name), []byte(script), 0o700); err != nil {
			s.t.Fatal(err)
		}
	}
}

// work starts a worker in the directory of the stored data.
func (s *stored) work(queue, command string) *process.Process {
	s.t.Helper()
	env := append(slices.Clone(s.env), "R="+binary, "PATH="+s.path("traced")+string(os.PathListSeparator)+os.Getenv("PATH"))
	w, err := process.Start(binary, process.Options{Args: []string{"worker", "--queues", queue, "--exec", command}, Env: env, Dir: s.dir})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if err := w.Kill(); err != nil {
			s.t.Error(err)
		}
		if s.t.Failed() {
			s.t.Logf("worker log:\n%s", w.Stderr)
		}
	})
	return w
}

// result waits until a task has completed, and returns the output of its handler.
func (s *stored) result(id string) string {
	s.t.Helper()
	s.command("task", "wait", id)
	var t struct {
		Result []byte `json:"result_base64"`
	}
	s.decode(s.command("task", "get", id, "-o", "json"), &t)
	return strings.TrimSpace(string(t.Result))
}
