//go:build system

package stepdeploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

const (
	// workerQueues makes the test binary a Go worker for these queues.
	workerQueues = "STEP_DEPLOY_QUEUES"
	// stopped is the line of a ledger that says that its order waits to be killed.
	stopped = "stopped"
)

// A journey names the version of the handler in each leg of an order: up to its stop, from there to the pickup, and after that.
const (
	deploy     = "old-new-new"
	rollback   = "new-old-old"
	oldAndBack = "old-new-old"
	newAndBack = "new-old-new"
	legs       = 3
)

func TestMain(m *testing.M) {
	if queues := os.Getenv(workerQueues); queues != "" {
		fmt.Fprintln(os.Stderr, work(queues))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestDocumentedChangesRepeatNoRecordedStep(t *testing.T) {
	binary, err := process.Build(t.Context(), t.TempDir())
	check(t, err)
	t.Run("go", func(t *testing.T) {
		s := newSite(t, binary, []string{deploy, rollback, oldAndBack, newAndBack})
		changes := map[string][]string{"add": points, "remove": points, "rename": points, "retype": points}
		s.play(changes, func(string) (string, []string) { return os.Args[0], nil })
	})
	// Each command of a script is a process, so scripts get several changes at once, and only the journeys that go both ways.
	t.Run("shell", func(t *testing.T) {
		s := newSite(t, binary, []string{oldAndBack, newAndBack})
		script, err := os.ReadFile("testdata/order.sh")
		check(t, err)
		for _, program := range []string{"order", "reserve", "fraud-check", "charge", "pack", "ship", "notify"} {
			check(t, os.WriteFile(filepath.Join(s.dir, program), append([]byte("#!/bin/sh\n"), script...), 0o700))
		}
		check(t, os.Symlink(binary, filepath.Join(s.dir, "rowlock")))
		charging := []string{"inside charge", "after charge"}
		changes := map[string][]string{"add.remove.rename": points, "retype": charging}
		if !suite.Long() {
			changes["add.remove.rename"] = charging
		}
		s.play(changes, func(queues string) (string, []string) {
			return binary, []string{"worker", "--queues", queues, "--exec", "exec ./order"}
		})
	})
}

func TestGuideShowsTheDeployedScript(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		check(t, err)
		return string(text)
	}
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	const source = "testdata/order.sh"
	examples := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(read("../../../docs/guides/changing-steps.md"), -1)
	if len(examples) != 2 {
		t.Fatalf("got %d examples, want 2", len(examples))
	}
	for _, example := range examples {
		if !strings.Contains(words(read(source)), words(example[1])) {
			t.Errorf("%s lacks this example of the guide:\n%s", source, example[1])
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a server with one queue for each journey.
type site struct {
	*client.Client
	t        *testing.T
	dir      string
	addr     string
	journeys []string
}

// command returns the program and the arguments of a worker.
type command func(queues string) (string, []string)

func newSite(t *testing.T, binary string, journeys []string) *site {
	s := &site{t: t, dir: t.TempDir(), journeys: journeys}
	node, err := process.StartNode(t.Context(), binary, nil, "dev", "--data-dir", filepath.Join(s.dir, "data"))
	check(t, err)
	t.Cleanup(func() { node.Kill() })
	s.addr = node.API
	s.Client, err = client.New(client.Config{Addrs: []string{s.addr}})
	check(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// run is one order.
type run struct {
	id, changes, journey, stop string
	want                       model
}

func versionOf(journey string, leg int) string { return strings.Split(journey, "-")[leg] }

// end returns the point at which a leg ends, or "" if the order completes.
func (r *run) end(leg int) string {
	switch {
	case leg == 0:
		return r.stop
	case leg == 1 && slices.Index(points, r.stop) < slices.Index(points, "pickup"):
		return "pickup"
	}
	return ""
}

// predict runs the model, and reports whether the first version of the handler has the order's stop.
func (r *run) predict() bool {
	r.want.answers = map[string]bool{}
	for leg := range legs {
		changes := ""
		if versionOf(r.journey, leg) == "new" {
			changes = r.changes
		}
		if !r.want.run(changes, r.end(leg)) {
			return leg > 0
		}
	}
	return true
}

// play deploys each set of changes to orders that have stopped at the given points.
func (s *site) play(changes map[string][]string, worker command) {
	var runs []*run
	for change, stops := range changes {
		for _, journey := range s.journeys {
			for _, stop := range stops {
				if r := (&run{changes: change, journey: journey, stop: stop}); r.predict() {
					receipt, err := s.Enqueue(s.t.Context(), client.Raw(change, []byte(stop)), client.Queue(journey), client.MaxAttempts(1))
					check(s.t, err)
					r.id, runs = receipt.ID, append(runs, r)
				}
			}
		}
	}
	for leg := range legs {
		s.playLeg(leg, runs, worker)
		s.evictWorkers()
	}
	for _, r := range runs {
		if err := s.verify(r); err != nil {
			s.t.Errorf("%s, %s, stopped at %q: %v", r.changes, r.journey, r.stop, err)
		}
	}
}

// playLeg runs an old and a new worker side by side until all orders have finished a leg, and kills them.
func (s *site) playLeg(leg int, runs []*run, worker command) {
	stops, slots := "", 8
	if leg == 0 { // a stopped order keeps its slot, and a script reads this pipe, so that it does not outlive the leg
		stops, slots = filepath.Join(s.dir, "stops"), len(runs)
		check(s.t, syscall.Mkfifo(stops, 0o600))
		pipe, err := os.OpenFile(stops, os.O_RDWR, 0)
		check(s.t, err)
		defer pipe.Close()
	}
	for _, version := range []string{"old", "new"} {
		served := slices.DeleteFunc(slices.Clone(s.journeys), func(journey string) bool { return versionOf(journey, leg) != version })
		queues := strings.Join(served, ",")
		program, args := worker(queues)
		p, err := process.Start(program, process.Options{Args: args, Dir: s.dir, Env: []string{
			"ROWLOCK_ADDR=" + s.addr, workerQueues + "=" + queues, "VERSION=" + version, "STOPS=" + stops, "LEDGERS=" + s.dir,
			"PATH=" + s.dir + ":" + os.Getenv("PATH"), "TMPDIR=" + s.dir, "ROWLOCK_CONCURRENCY=" + strconv.Itoa(slots),
			"GOGC=off", "GOMAXPROCS=1", // a step command then starts with a third less CPU time
		}})
		check(s.t, err)
		defer p.Kill()
	}
	for left := slices.Clone(runs); len(left) > 0; {
		cluster.Eventually(s.t, fmt.Sprintf("order %s finishes leg %d", left[0].id, leg+1), func(ctx context.Context) (bool, error) {
			before, live := len(left), map[string]string{} // the reasons, by task
			for task, err := range s.List(ctx, client.Query{PageSize: 1000}) {
				check(s.t, err)
				if !task.State.Ended() {
					live[task.ID] = task.Reason
				}
			}
			left = slices.DeleteFunc(left, func(r *run) bool {
				reason, isLive := live[r.id]
				return !isLive || s.advance(r, leg, reason)
			})
			return len(left) < before, nil
		})
	}
}

// evictWorkers requeues the tasks of the killed workers, without waiting for their sessions to expire.
func (s *site) evictWorkers() {
	workers, err := s.Workers(s.t.Context())
	check(s.t, err)
	for _, w := range workers {
		_, err := s.EvictWorker(s.t.Context(), strconv.FormatUint(w.SessionID, 10))
		check(s.t, err)
	}
}

// advance ends an order's sleep or wait unless the leg ends there. It reports whether the leg has ended.
func (s *site) advance(r *run, leg int, reason string) bool {
	var err error
	switch waitsAt := map[string]string{"sleeping": "cooling-off", "waiting_for_signal": "pickup"}[reason]; {
	case leg == 0 && strings.Contains(s.ledger(r), stopped), waitsAt != "" && waitsAt == r.end(leg):
		return true
	case waitsAt == "cooling-off":
		err = s.Reschedule(s.t.Context(), r.id, client.Schedule{})
	case waitsAt == "pickup":
		_, err = s.Signal(s.t.Context(), r.id, "pickup", "van")
	}
	check(s.t, err)
	return false
}

func (s *site) ledger(r *run) string {
	text, _ := os.ReadFile(filepath.Join(s.dir, r.id)) // it is missing until the first line
	return string(text)
}

// verify compares an order with the model, and checks what the guide promises.
func (s *site) verify(r *run) error {
	task, err := s.Get(s.t.Context(), r.id)
	if err != nil {
		return err
	}
	if task.State != client.Completed {
		return fmt.Errorf("the task is %s, want completed: %v", task.State, task.Errors)
	}
	var calls []string
	for line := range strings.Lines(strings.Replace(s.ledger(r), stopped+"\n", "", 1)) {
		name, _, _ := strings.Cut(line, " ")
		want := fmt.Sprintf("%s %s/%s", name, r.id, roleOf(name))
		if name == "notify" {
			want += " ch_1"
		}
		if calls = append(calls, name); strings.TrimSpace(line) != want {
			err = errors.Join(err, fmt.Errorf("got the effect %q, want %q", line, want))
		}
	}
	if !slices.Equal(calls, r.want.calls) || !slices.Equal(task.MissedSteps, r.want.missed) {
		return fmt.Errorf("got the effects %q and the missed steps %q, want %q and %q", calls, task.MissedSteps, r.want.calls, r.want.missed)
	}
	return errors.Join(err, r.checkRepeats(calls, task.MissedSteps))
}

func roleOf(step string) string {
	if step == "payment" || step == "charge-v2" {
		return "charge"
	}
	return step
}

// checkRepeats requires that an effect repeats only if its step was killed, or within the guide's limit: an old worker charges again
// after the new step, which is then reported as missed.
func (r *run) checkRepeats(calls, missed []string) error {
	counts := map[string]int{}
	for _, name := range calls {
		counts[roleOf(name)]++
	}
	if role, killed := strings.CutPrefix(r.stop, "inside "); killed {
		counts[role]--
	}
	if r.journey != deploy && slices.ContainsFunc(missed, func(name string) bool { return roleOf(name) == "charge" }) {
		counts["charge"]--
	}
	for role, n := range counts {
		if n > 1 {
			return fmt.Errorf("got the effects %q, want %s only once", calls, role)
		}
	}
	switch {
	case r.journey == deploy && len(missed) > 0:
		return fmt.Errorf("got the missed steps %q after a deploy, want none", missed)
	case r.journey == rollback && r.changes == "rename" && r.stop == "cooling-off" && !slices.Equal(calls[1:3], []string{"payment", "charge"}):
		return fmt.Errorf("got the effects %q, want the second charge of which the guide warns", calls)
	}
	return nil
}
