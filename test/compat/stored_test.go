//go:build system

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/task"
)

// waitTimeout limits each wait.
const waitTimeout = 90 * time.Second

// release describes an archive in testdata.
type release struct {
	version     string
	commit      string   // abbreviated hash; the archive is testdata/<commit>.tar.gz
	level       uint32   // the feature level of the data
	lastIndex   uint64   // the last log entry when the data was stored
	directories []string // data directories: stopped cleanly, or copied from a running member
	secured     bool     // it has tokens, alerts, an audit log, task output and an encrypted payload
	suspended   bool     // it has tasks that are suspended in durable steps, and their handler, order.sh
	mailboxes   bool     // it has a quota, tasks with mailboxes, and their handler, cart.sh
	saga        bool     // it has a task whose step exec has failed, and its handler, saga.sh
	crontab     bool     // it has a schedule that was imported from a crontab
	replaces    bool     // that schedule has the overlap policy replace-waiting
	races       bool     // it has two tasks whose race a step won, one with a step's failed attempt, and their handler, flaky.sh
	lostLease   bool     // it has a task whose lease was lost
	holds       bool     // it has holds, a fair key's limits and their listing, keys.json
	repaired    bool     // it has a task with a patch and a step's supplied result, and its handler, refund.sh
	pauseReason bool     // it has a schedule that was paused with a reason
	clockIDs    bool     // its IDs and tokens have jumped to follow the clock
	failures    bool     // it has a failure task, and a task with a failure handler
	enqueuer    bool     // it has a token with the role enqueuer, form.token
	begunFirst  bool     // it has a queue in which a woken task goes before two older ones
	breaker     bool     // it has an open breaker, whose tasks have a cost and a give-up period
	failedBatch bool     // it has a batch whose dead letter holds up on_success
	lostWorker  bool     // it has a lost worker, and its listing, lost.json
}

var releases = []release{
	{version: "0.1.0", commit: "2580bfa", level: 3, lastIndex: 68, directories: []string{"data"}},
	{version: "0.2.0", commit: "2bdac1b", level: 4, lastIndex: 54, directories: []string{"data", "killed"}, secured: true},
	{version: "0.3.0", commit: "60da2105", level: 5, lastIndex: 93, directories: []string{"data", "killed"}, secured: true, suspended: true},
	{
		version: "0.4.0", commit: "e38f7f3d", level: 6, lastIndex: 119, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true,
	},
	{
		version: "0.5.0", commit: "f9dd89ee", level: 7, lastIndex: 128, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true,
	},
	{
		version: "0.6.0", commit: "92de380b", level: 8, lastIndex: 166, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
	},
	{
		version: "0.7.0", commit: "22d17fce", level: 9, lastIndex: 188, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true,
	},
	{
		version: "0.8.0", commit: "8138eae1", level: 10, lastIndex: 197, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true, failures: true, enqueuer: true,
	},
	{
		version: "0.9.0", commit: "18e71adf", level: 11, lastIndex: 204, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true, failures: true, enqueuer: true, begunFirst: true,
	},
	{
		version: "0.10.0", commit: "2804207c", level: 12, lastIndex: 219, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true, failures: true, enqueuer: true, begunFirst: true,
		breaker: true,
	},
	{
		version: "0.11.0", commit: "b84b1b46", level: 13, lastIndex: 220, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true, failures: true, enqueuer: true, begunFirst: true,
		breaker: true,
	},
	{
		version: "0.12.0", commit: "5dc4377a", level: 14, lastIndex: 238, directories: []string{"data", "killed"},
		secured: true, suspended: true, mailboxes: true, saga: true, crontab: true, replaces: true, races: true, lostLease: true,
		holds: true, repaired: true, pauseReason: true, clockIDs: true, failures: true, enqueuer: true, begunFirst: true,
		breaker: true, failedBatch: true, lostWorker: true,
	},
}

// binary is built with the faultinject tag, which lets a test set its clock.
var binary string

func TestMain(m *testing.M) {
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "rowlock-compat-")
	if err == nil {
		defer os.RemoveAll(dir)
		binary, err = process.Build(context.Background(), dir, "faultinject")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// stored is an unpacked archive of the files that a released version wrote.
type stored struct {
	release
	t   *testing.T
	dir string
	env []string // the first variable sets the clock
	now time.Time
}

// extract unpacks testdata/<name>.tar.gz into a temporary directory.
func extract(t *testing.T, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	archive := filepath.Join("testdata", name+".tar.gz")
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

func unpack(t *testing.T, r release) *stored {
	t.Helper()
	return unpackArchive(t, r, r.commit)
}

// unpackArchive extracts an archive that has a full backup, and sets the clock to the time of that backup.
func unpackArchive(t *testing.T, r release, name string) *stored {
	t.Helper()
	s := &stored{release: r, t: t, dir: extract(t, name)}
	var backup struct {
		Created time.Time `json:"created"`
		Level   uint32    `json:"feature_level"`
	}
	s.decode(s.command("backup", "inspect", "--from", s.path("full.backup"), "-o", "json"), &backup)
	if backup.Level != r.level {
		t.Fatalf("feature level of the backup: got %d, want %d", backup.Level, r.level)
	}
	s.setClock(backup.Created.Add(time.Second))
	return s
}

// setClock sets the time at which the next server starts. The real time never matters, so the stored data does not age.
func (s *stored) setClock(now time.Time) {
	s.now, s.env = now, []string{"ROWLOCK_TEST_CLOCK=" + now.Format(time.RFC3339)}
}

func (s *stored) path(name string) string { return filepath.Join(s.dir, name) }

func (s *stored) command(args ...string) []byte {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	code, stdout, stderr, err := process.Run(ctx, binary, process.Options{Args: args, Env: s.env})
	if err != nil || code != 0 {
		s.t.Fatalf("rowlock %s: exit code %d, %v\n%s", strings.Join(args, " "), code, err, stderr)
	}
	return []byte(stdout)
}

func (s *stored) decode(text []byte, into any) {
	s.t.Helper()
	if err := json.Unmarshal(text, into); err != nil {
		s.t.Fatalf("%v: %s", err, text)
	}
}

// serve starts a server on a stored data directory, and directs later commands to it.
func (s *stored) serve(data string, flags ...string) *process.Node {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	args := append([]string{"server", "--node-id", "keep", "--data-dir", s.path(data), "--bootstrap-expect", "1"}, flags...)
	if s.secured {
		args = append(args, "--bootstrap-token-file", s.path("admin.token"))
	}
	n, err := process.StartNodeIn(ctx, binary, s.env, nil, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if err := n.Kill(); err != nil {
			s.t.Error(err)
		}
		if s.t.Failed() {
			s.t.Logf("server log:\n%s", n.Stderr)
		}
	})
	s.env = append(s.env[:1:1], "ROWLOCK_ADDR="+n.API)
	if s.secured {
		s.env = append(s.env, "ROWLOCK_TOKEN_FILE="+s.path("admin.token"))
	}
	return n
}

// restore restores the full backup or the log archive, and returns the name of the new data directory.
func (s *stored) restore(from string) string {
	s.t.Helper()
	s.command("backup", "restore", "--from", s.path(from), "--data-dir", s.path("restored"), "--node-id", "keep", "--yes")
	return "restored"
}

// checkTasks compares the server's tasks with those that the released version exported.
func (s *stored) checkTasks() {
	s.t.Helper()
	s.checkSubset("task", s.tasksByID(readFile(s.t, s.path("tasks.jsonl"))), s.exportTasks())
}

func (s *stored) exportTasks() map[string]any {
	s.t.Helper()
	return s.tasksByID(s.command("task", "export", "--state", "scheduled,blocked,pending,running,completed,cancelled,dead_letter"))
}

func (s *stored) tasksByID(export []byte) map[string]any {
	s.t.Helper()
	tasks := map[string]any{}
	for line := range bytes.Lines(export) {
		var t map[string]any
		s.decode(line, &t)
		tasks[fmt.Sprint(t["id"])] = t
	}
	return tasks
}

// checkListings compares the server's listings with those that the released version recorded.
func (s *stored) checkListings() {
	s.t.Helper()
	s.checkTasks()
	kinds := []string{"queue", "schedule", "workflow", "batch"}
	if s.mailboxes {
		kinds = append(kinds, "quota")
	}
	for _, kind := range kinds {
		was, err := os.ReadFile(s.path(strings.TrimSuffix(kind+"s", "hs") + map[bool]string{true: "hes"}[kind == "batch"] + ".json"))
		if err != nil {
			s.t.Fatal(err)
		}
		var before, after any
		s.decode(was, &before)
		s.decode(s.command(kind, "list", "-o", "json"), &after)
		s.checkSubset(kind, before, after)
	}
	if s.secured {
		s.checkSecurity()
	}
	if s.lostLease {
		s.checkLostLease()
	}
	if s.holds {
		s.checkKeys()
	}
	if s.pauseReason {
		s.checkPauseReason()
	}
	if s.lostWorker {
		s.checkLostWorkers()
	}
}

func (s *stored) checkLostWorkers() {
	s.t.Helper()
	var was, is any
	s.decode(readFile(s.t, s.path("lost.json")), &was)
	s.decode(s.command("workers", "list", "--lost", "-o", "json"), &is)
	s.checkSubset("lost workers", was, is)
}

// checkPauseReason checks the stored part of a schedule's health, which checkSubset omits.
func (s *stored) checkPauseReason() {
	s.t.Helper()
	var schedule struct {
		Health struct {
			Pause struct{ By, Reason string }
		}
	}
	s.decode(s.command("schedule", "get", "audit", "-o", "json"), &schedule)
	if got := schedule.Health.Pause; got.By != "bootstrap" || got.Reason != "until the review" {
		s.t.Errorf("pause of the schedule: got %+v, want its author and reason", got)
	}
}

// checkLostLease checks the count of lost leases, which no listing has.
func (s *stored) checkLostLease() {
	s.t.Helper()
	out := s.command("task", "explain", s.firstTask("lost", "pending"), "-o", "json")
	if !bytes.Contains(out, []byte("lost 1 lease")) {
		s.t.Errorf("explanation of the task: got %s, want 1 lost lease", out)
	}
}

// checkSubset reports each value in was that is missing or different in is. New fields are allowed.
func (s *stored) checkSubset(at string, was, is any) {
	s.t.Helper()
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for key, value := range was {
			// The health depends on the time and on whether the cluster is suspended, and a quota's use of memory is each version's own
			// estimate. Neither is stored.
			isEstimate := key == "memory_parts" || (key == "memory_bytes" && strings.HasSuffix(at, " use"))
			if key != "health" && !isEstimate {
				s.checkSubset(at+" "+key, value, is[key])
			}
		}
	case []any:
		is, _ := is.([]any)
		if len(is) != len(was) {
			s.t.Errorf("%s: %d, was %d", at, len(is), len(was))
			return
		}
		for i := range was {
			s.checkSubset(fmt.Sprint(at, " ", i), was[i], is[i])
		}
	default:
		if !reflect.DeepEqual(was, is) {
			s.t.Errorf("%s: %v, was %v", at, is, was)
		}
	}
}

// await waits until a condition holds.
func (s *stored) await(what string, holds func() bool) {
	s.t.Helper()
	if err := cluster.Until(s.t.Context(), waitTimeout, func(context.Context) (bool, error) { return holds(), nil }); err != nil {
		s.t.Fatalf("waiting for %q: %v", what, err)
	}
}

func (s *stored) awaitSupportedLevel() {
	s.t.Helper()
	s.await("the cluster's feature level rises", func() bool {
		var status struct {
			Level uint32 `json:"feature_level"`
		}
		s.decode(s.command("cluster", "status", "-o", "json"), &status)
		return status.Level == task.SupportedLevel
	})
}

// firstAndLast returns the releases that are tested for every change, so that its checks do not grow with each release.
func firstAndLast() []release { return []release{releases[0], releases[len(releases)-1]} }

// between returns the other releases, which .ci/slow-tests leaves to the checks of a release.
func between() []release { return releases[1 : len(releases)-1] }

func TestStoredData(t *testing.T) {
	t.Parallel()
	testDirectories(t, firstAndLast())
}

func TestDataOfOtherReleases(t *testing.T) {
	t.Parallel()
	testDirectories(t, between())
}

// testDirectories checks that a released data directory opens with all its contents, also after the feature level rises and after a restart.
// Its tasks must run, and its log archive must continue without a gap.
func testDirectories(t *testing.T, releases []release) {
	for _, r := range releases {
		for _, data := range r.directories {
			t.Run(r.version+"/"+data, func(t *testing.T) {
				t.Parallel()
				testStoredData(t, unpack(t, r), data)
			})
		}
	}
}

func testStoredData(t *testing.T, s *stored, data string) {
	var archive []string
	if data == "data" { // the directory "killed" was copied earlier and lacks some archived entries
		archive = []string{"--archive-to", s.path("archive"), "--archive-every", "1s"}
	}
	n := s.serve(data, archive...)
	if s.secured {
		s.checkOutput()
	}
	s.checkListings()
	s.awaitSupportedLevel()
	s.checkListings()
	s.command("check")
	if err := n.Kill(); err != nil {
		t.Fatal(err)
	}
	s.serve(data, archive...)
	s.checkListings()

	w, err := process.Start(binary, process.Options{Args: []string{"worker", "--queues", "uniq,reports", "--exec", "cat"}, Env: s.env})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Kill()
	s.await("its tasks run", func() bool {
		var q struct {
			Pending   int `json:"pending"`
			Completed int `json:"completed_total"`
		}
		s.decode(s.command("queue", "get", "reports", "-o", "json"), &q)
		return q.Pending == 0 && q.Completed > 40
	})
	if archive == nil {
		return
	}
	s.await("its archive goes on", func() bool {
		var spans []struct {
			To struct {
				Index uint64 `json:"index"`
			} `json:"to"`
			Missing uint64 `json:"missing"`
		}
		s.decode(s.command("backup", "coverage", "--from", s.path("archive"), "-o", "json"), &spans)
		return len(spans) == 1 && spans[0].Missing == 0 && spans[0].To.Index > s.lastIndex
	})
}

func TestStoredBackups(t *testing.T) {
	t.Parallel()
	testBackups(t, firstAndLast())
}

func TestBackupsOfOtherReleases(t *testing.T) {
	t.Parallel()
	testBackups(t, between())
}

// testBackups restores each release's full backup and the end of its log archive.
func testBackups(t *testing.T, releases []release) {
	for _, r := range releases {
		for _, from := range []string{"full.backup", "archive"} {
			t.Run(r.version+"/"+from, func(t *testing.T) {
				t.Parallel()
				s := unpack(t, r)
				s.command("backup", "verify", "--log", "--from", s.path(from))
				s.serve(s.restore(from))
				s.checkListings()
			})
		}
	}
}
