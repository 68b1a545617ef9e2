package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

var laptop, phone = look{"1360", 1360, 900, false}, looks[2]

// startWorker runs a worker with handlers by kind until the test ends or the returned function is called.
func startWorker(t *testing.T, c *client.Client, config worker.Config, handlers handlers) (stop func()) {
	t.Helper()
	config.Logger, config.GracePeriod = slog.New(slog.DiscardHandler), -1
	w, err := worker.New(c, config)
	must(t, err)
	for kind, handler := range handlers {
		w.HandleFunc(kind, handler)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(ctx) }) // it ends with the context
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

type handlers map[string]func(context.Context, *worker.RawTask) error

func succeed(context.Context, *worker.RawTask) error { return nil }

// uncut checks on a laptop and a phone that neither the page nor a table scrolls sideways, and takes screenshots.
func (b *browser) uncut(t *testing.T, name string) {
	t.Helper()
	for _, l := range []look{phone, laptop} {
		b.as(t, l)
		b.picture(t, name+"-"+l.name)
		b.fits(t, l)
		b.until(t, "whole tables at "+l.name, `[...document.querySelectorAll(".scroll")].every((e) => e.scrollWidth <= e.clientWidth)`)
	}
}

// hungSchedule sorts after the others, beyond the first page.
const hungSchedule = "tenant-3f2b8c1e-9a47-4d5b-b0c6-7e1f2a3b4c5d-monthly-usage-report"

// fillSchedules creates 1,000 schedules. One has succeeded, one has failed, and one is blocked by a hung run, whose ID it returns.
func fillSchedules(t *testing.T, c *client.Client) (hung string) {
	t.Helper()
	const queue, kind = "billing-reports-eu-central", "billing.usage.generate_monthly_report"
	ctx, schedules, options := t.Context(), c.Schedules(), client.TaskOptions(client.Queue(queue), client.MaxAttempts(1))
	var puts sync.WaitGroup
	for i := range 998 {
		puts.Go(func() {
			if _, err := schedules.Put(ctx, fmt.Sprintf("report-%03d", i), nightly(i%60), args("report"), options); err != nil {
				t.Error(err)
			}
		})
	}
	puts.Wait()
	started := make(chan string)
	var first sync.Once
	startWorker(t, c, worker.Config{Queues: map[string]int{queue: 1}, Name: "billing-1", Concurrency: 4}, handlers{
		"report": succeed,
		"sync":   func(context.Context, *worker.RawTask) error { return errors.New(`relation "ledger" does not exist`) },
		kind: func(ctx context.Context, task *worker.RawTask) error {
			hangs := false
			if first.Do(func() { hangs = true }); hangs {
				started <- task.ID
				<-ctx.Done()
			}
			return ctx.Err()
		},
	})
	_, err := schedules.Put(ctx, hungSchedule, "@every 1s", args(kind), options, client.SucceedWithin(time.Second))
	must(t, err)
	_, err = schedules.Put(ctx, "sync-ledger", nightly(0), args("sync"), options)
	must(t, err)
	for _, name := range []string{"report-000", "report-000", "report-000", "sync-ledger"} {
		id, err := schedules.Trigger(ctx, name)
		must(t, err)
		_, err = c.Wait(ctx, id)
		must(t, err)
	}
	hung = <-started
	awaitVerdict(t, c, hungSchedule, "blocked")
	_, err = schedules.Put(ctx, hungSchedule, nightly(0), args(kind), options, client.SucceedWithin(time.Second)) // only a trigger can start the next run
	must(t, err)
	return hung
}

func awaitVerdict(t *testing.T, c *client.Client, name, want string) {
	t.Helper()
	eventually.Within(t, waitTimeout, name+" is "+want, func() bool {
		s, err := c.Schedules().Get(t.Context(), name)
		return err == nil && s.Health.Verdict == want
	})
}

func connect(t *testing.T, c *cluster.Cluster) *client.Client {
	t.Helper()
	awaitHealthy(t, c)
	connected, err := client.New(client.Config{Addrs: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { _ = connected.Close() })
	return connected
}

// TestScheduleAndBackupHealth answers "which schedule did not run, why, and run it now" with two clicks on a follower's overview, and
// "is the backup good" with none.
func TestScheduleAndBackupHealth(t *testing.T) {
	t.Parallel()
	members := newCluster(t, "--backup-to", t.TempDir())
	must(t, members.Start(t.Context()))
	b, c := open(t), connect(t, members)
	hung := fillSchedules(t, c)
	leader, err := members.Leader(t.Context(), members.AddrList())
	must(t, err)
	b.do(t, chromedp.Navigate(proxy(t, members.Members[(leader+1)%3].HTTP)))
	health := func(pattern string) {
		t.Helper()
		b.until(t, pattern, pattern+`.test(document.querySelector(".health")?.innerText)`)
	}
	health(`/Schedules\s+2 unhealthy/`)
	health(`/sync-ledger Failing .*(ago|now)\s+relation "ledger" does not exist/`)
	health(`/` + hungSchedule + ` Blocked .*\s+A run has been running .*task ` + hung + `; \d+ ticks? skipped/`)
	health(`/Backups\s+OK\s+last /`)
	b.uncut(t, "on-call")
	b.accessible(t)

	b.click(t, "Backups")
	b.see(t, "Backups are working")
	b.uncut(t, "on-call-cluster")

	b.visit(t, "#/schedules")
	b.until(t, "the unhealthy schedules first", `document.querySelectorAll("tbody th > a")[1]?.textContent === `+quote(hungSchedule))
	b.until(t, "a strip in words", `document.querySelector("[role=img][aria-label$=': 3 succeeded']")`)
	b.uncut(t, "on-call-schedules")
	b.click(t, "Unhealthy")
	b.gone(t, "report-000")
	b.accessible(t)

	if _, err := c.Schedules().Trigger(t.Context(), hungSchedule); err == nil {
		t.Fatal("a trigger succeeded while a run hangs, want a refusal")
	}
	b.click(t, hungSchedule)
	b.until(t, "Backfill on a tick, but not on the trigger", `((rows) => rows[0]?.innerText.includes("trigger") &&
		!rows[0].querySelector("button") && rows[1].querySelector("button"))(document.querySelectorAll("tbody tr"))`)
	b.uncut(t, "on-call-schedule")

	b.visit(t, "#/")
	b.click(t, "Trigger now: "+hungSchedule)
	b.see(t, "This cancels 1 run and starts a new one")
	b.uncut(t, "on-call-replace")
	b.confirm(t, "Replace the run")
	health(`/Schedules\s+1 unhealthy/`)
	awaitVerdict(t, c, hungSchedule, "ok")
	b.quiet(t)
}

// TestReplaceRun checks that Trigger now starts exactly one run, whatever is in its way.
func TestReplaceRun(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	started, release := make(chan struct{}, 2), make(chan struct{})
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"deaf": 1}}, handlers{
		worker.AnyKind: func(context.Context, *worker.RawTask) error { started <- struct{}{}; <-release; return nil },
	})
	defer close(release)
	for _, c := range []struct {
		name, template string
		held           bool // a second trigger waits for the first run
	}{
		{"workflow", `"workflow": {"tasks": [{"ref": "a", "queue": "idle"}]}`, false},
		{"batch", `"batch": {"tasks": [{"queue": "idle"}]}`, false},
		{"queued", `"overlap": "queue_one", "task": {"queue": "idle"}`, true},
		{"deaf", `"overlap": "cancel", "task": {"queue": "deaf"}`, true},
	} {
		address := s.url + "v1/schedules/" + c.name
		call(t, "PUT", address, "", `{"spec": {"expression": "`+nightly(0)+`"}, `+c.template+`}`, "")
		call(t, "POST", address+":trigger", "", `{}`, "")
		if c.name == "deaf" {
			<-started
		}
		if c.held {
			call(t, "POST", address+":trigger", "", `{}`, "")
		}
		s.visit(t, "#/schedules")
		s.click(t, "Trigger now: "+c.name)
		s.confirm(t, "Replace the run")
		s.gone(t, "Replace the run")
		s.expectAPI(t, "schedules/"+c.name,
			`((s) => [s.live_tasks, Boolean(s.queued_at), s.health.recent_runs.length, s.health.recent_runs[1]?.outcome])(r.schedule)`,
			"1,false,2,cancelled")
	}
	s.quiet(t)
}

// confirmRetry retries the one task of a dialog, and waits for the page of the operation.
func (b *browser) confirmRetry(t *testing.T) {
	t.Helper()
	b.confirm(t, "Retry 1 task")
	b.until(t, "the operation", `location.hash.startsWith("#/operations/")`)
}

// awaitAPI is expectAPI for the result of work in the background.
func (b *browser) awaitAPI(t *testing.T, path, expression, want string) {
	t.Helper()
	eventually.Within(t, waitTimeout, expression+" is "+want, func() bool { return b.api(t, path, expression) == want })
}

// TestRetryFailedRun checks that a failed run can be retried beside the failure, and from the history after a trigger has hidden it.
func TestRetryFailedRun(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var fixed atomic.Bool
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"books": 1}}, handlers{
		worker.AnyKind: func(context.Context, *worker.RawTask) error {
			if !fixed.Load() {
				return errors.New("the ledger is locked")
			}
			return nil
		},
	})
	const task = `{"ref": "a", "queue": "books", "max_attempts": 1}`
	for name, template := range map[string]string{
		"close":    `"task": {"queue": "books", "max_attempts": 1}`,
		"hidden":   `"task": {"queue": "books", "max_attempts": 1}`,
		"workflow": `"workflow": {"tasks": [` + task + `]}`,
	} {
		call(t, "PUT", s.url+"v1/schedules/"+name, "", `{"spec": {"expression": "`+nightly(0)+`"}, `+template+`}`, "")
		call(t, "POST", s.url+"v1/schedules/"+name+":trigger", "", `{}`, "")
		awaitVerdict(t, s.client, name, "failing")
	}
	fixed.Store(true)
	runs := func(name, want string) {
		t.Helper()
		s.awaitAPI(t, "schedules/"+name, `r.schedule.health.recent_runs.map((run) => run.outcome)`, want)
	}
	for name, page := range map[string]string{"close": "#/", "workflow": "#/schedules"} {
		s.visit(t, page)
		s.see(t, "Retry the failed run")
		s.uncut(t, "retry-"+name)
		s.click(t, "Retry the failed run: "+name)
		s.confirmRetry(t)
		runs(name, "succeeded")
	}

	s.visit(t, "#/schedules")
	s.click(t, "Trigger now: hidden")
	s.see(t, "A trigger does not retry the failed run of")
	s.see(t, "If no other run does its work")
	runs("hidden", "succeeded,failed")
	s.visit(t, "#/schedules/hidden")
	s.until(t, "Retry in the history", `((b) => b && (b.click(), true))(document.querySelector("tbody button[aria-label^=Retry]"))`)
	s.confirmRetry(t)
	runs("hidden", "succeeded,succeeded")
	s.quiet(t)
}

// TestRetryStartsOnlyTheOldestRun has more failed runs than the health lists.
func TestRetryStartsOnlyTheOldestRun(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := startWorker(t, s.client, worker.Config{Queues: map[string]int{"books": 1}}, handlers{
		worker.AnyKind: func(context.Context, *worker.RawTask) error { return errors.New("the ledger is locked") },
	})
	address := s.url + "v1/schedules/close"
	definition := `{"spec": {"expression": "` + nightly(0) + `"}, "task": {"queue": "books", "max_attempts": 1}`
	call(t, "PUT", address, "", definition+`, "overlap": "allow"}`, "")
	call(t, "POST", s.url+"v1/tasks", "", `{"tasks": [{"queue": "books", "max_attempts": 1}]}`, "")
	oldest := call(t, "POST", address+":trigger", "", `{}`, "task_id")
	for range 22 {
		call(t, "POST", address+":trigger", "", `{}`, "")
	}
	s.visit(t, "#/schedules/close")
	s.awaitAPI(t, "queues/books", `r.queue.dead_letter`, "24")
	s.see(t, "Retry 20 failed runs")
	stop()
	call(t, "PUT", address, "", definition+`}`, "")
	s.click(t, "Retry the oldest failed run")
	s.see(t, "22 later failed runs will remain")
	s.see(t, "Task "+oldest+" failed: the ledger is locked")
	s.see(t, "After a newer run succeeds, use Retry in")
	s.confirmRetry(t)
	s.awaitAPI(t, "tasks?queue=books", `r.tasks.flatMap((task, i) => task.state === "pending" ? [i] : [])`, "1")
	s.visit(t, "#/schedules/close")
	s.click(t, "Retry the oldest failed run")
	s.see(t, "It is already being retried")
	s.quiet(t)
}

func TestRetryRunThatHasNotReachedItsHandler(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var fixed atomic.Bool
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"books": 1}}, handlers{
		worker.AnyKind: func(_ context.Context, task *worker.RawTask) error {
			if fixed.Load() {
				return nil
			}
			task.Unreached("the endpoint is down")
			return worker.Snooze(time.Hour)
		},
	})
	for name, template := range map[string]string{
		"close":    `"task": {"queue": "books"}`,
		"workflow": `"workflow": {"tasks": [{"ref": "a", "queue": "books"}]}`,
	} {
		fixed.Store(false)
		call(t, "PUT", s.url+"v1/schedules/"+name, "", `{"spec": {"expression": "`+nightly(0)+`"}, `+template+`}`, "")
		call(t, "POST", s.url+"v1/schedules/"+name+":trigger", "", `{}`, "")
		s.visit(t, "#/schedules/"+name)
		s.click(t, "Retry the waiting run")
		fixed.Store(true)
		s.confirmRetry(t)
		s.awaitAPI(t, "schedules/"+name, `r.schedule.health.last_run.outcome`, "succeeded")
	}
	s.quiet(t)
}

func TestRepairRunInItsBackoff(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := startWorker(t, s.client, worker.Config{Queues: map[string]int{"books": 1}}, handlers{
		worker.AnyKind: func(context.Context, *worker.RawTask) error {
			return worker.RetryAfter(errors.New("the ledger is locked"), time.Hour)
		},
	})
	address := s.url + "v1/schedules/close"
	call(t, "PUT", address, "", `{"spec": {"expression": "`+nightly(0)+`"}, "task": {"queue": "books"}}`, "")
	call(t, "POST", address+":trigger", "", `{}`, "")
	s.visit(t, "#/schedules/close")
	s.until(t, "Retry in the history", `document.querySelector("tbody button[aria-label^=Retry]")`)
	stop()
	warned := func(text string) {
		t.Helper()
		s.until(t, text, `document.querySelector(".notes").innerText.includes(`+quote(text)+`)`)
	}
	s.click(t, "Pause")
	s.confirm(t, "Pause")
	warned("keeps retrying during the pause")
	call(t, "PUT", address, "", `{"spec": {"expression": "`+nightly(0)+`"}, "task": {"queue": "ledger"}}`, "")
	s.see(t, "differs from the schedule in its queue")
	s.click(t, "Edit")
	s.fill(t, "Deadline (minutes)", "600")
	s.confirm(t, "Save")
	warned("differs from the schedule in its queue")
	s.click(t, "Retry the failed run")
	s.confirmRetry(t)
	s.awaitAPI(t, "queues/books", `r.queue.pending`, "1")
	s.quiet(t)
}

func TestFailingBackups(t *testing.T) {
	t.Parallel()
	// A member checks its destination when it starts. Only n2 has one, and it leads only after that is broken, so no backup succeeds.
	dir := filepath.Join(t.TempDir(), "backups")
	members := newCluster(t)
	members.BootstrapExpect, members.Join, members.Members[1].Flags = 1, members.Addrs()[:1], []string{"--backup-to", dir}
	must(t, members.Start(t.Context(), 0))
	members.BootstrapExpect = 0
	must(t, members.Start(t.Context(), 1, 2))
	must(t, errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
	b, follower := open(t), proxy(t, members.Members[0].HTTP)
	_, err := connect(t, members).Enqueue(t.Context(), args("send")) // the first backup may wait until the cluster is in use
	must(t, err)
	call(t, "POST", follower+"v1/leader:transfer", "", `{"id": "n2"}`, "")
	b.do(t, chromedp.Navigate(follower))
	b.until(t, "a banner", `/Backups are failing.*not a directory/.test(document.querySelector(".banner.bad")?.innerText)`)
	b.click(t, "View the backups")
	b.see(t, "First failure")
	b.uncut(t, "failing-backups")
	b.accessible(t)
	b.quiet(t)
}

func TestQueueAndWorkerHealth(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	config := func(name, version, queue string) worker.Config {
		return worker.Config{Name: name, Queues: map[string]int{queue: 1}, Labels: map[string]string{"version": version}}
	}
	startWorker(t, s.client, config("old-1", "v41", "render"), handlers{"send": succeed})
	stop := startWorker(t, s.client, config("new-1", "v42", "mail"), handlers{
		"send": func(context.Context, *worker.RawTask) error { return errors.New("template is undefined") },
	})
	stuck, err := s.client.Enqueue(t.Context(), args("resize"), client.Queue("render"))
	must(t, err)
	dead, err := s.client.Enqueue(t.Context(), args("send"), client.Queue("mail"), client.MaxAttempts(1))
	must(t, err)

	s.see(t, "Queue render Stuck")
	s.see(t, "Failed on new-1 version=v42")
	s.uncut(t, "stuck-overview")
	s.click(t, "render")
	s.see(t, stuck.ID+" has waited for")
	s.uncut(t, "stuck-queue")
	s.click(t, stuck.ID)
	s.until(t, "the task", `location.hash === `+quote("#/tasks/"+stuck.ID))

	s.visit(t, "#/workers")
	s.until(t, "labels and failures", `/new-1\s+version=v42\s+mail\s+0\s+1 of 1/.test(document.querySelector("tbody")?.innerText)`)
	s.uncut(t, "failing-workers")
	s.visit(t, "#/tasks/"+dead.ID)
	s.click(t, "new-1")
	s.see(t, "Last failure")
	s.see(t, "template is undefined")
	s.uncut(t, "failing-worker")
	stop()
	s.click(t, "Show the tasks that it ran last")
	s.see(t, dead.ID)
	s.quiet(t, "status of 404")
}

func TestPausedWorker(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	t.Cleanup(endpoint.Close)
	for range 20 {
		_, err := s.client.Enqueue(t.Context(), args("send"), client.Queue("hooks"))
		must(t, err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "worker", "--queues", "hooks", "--name", "php-1", "--http", endpoint.URL)
	cmd.Env = append(os.Environ(), "ROWLOCK_ADDR="+s.server.Addr)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	s.visit(t, "#/workers")
	s.see(t, "Paused")
	s.click(t, "php-1")
	s.until(t, "the reason", `/paused leasing .*502/.test(document.querySelector(".problem")?.innerText)`)
	s.quiet(t)
}

func TestDeadlinesAndScheduleAlerts(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	_, err := s.client.Schedules().Put(t.Context(), "payroll", nightly(0), args("pay"), client.SucceedWithin(time.Hour))
	must(t, err)
	s.visit(t, "#/schedules/payroll")
	s.click(t, "Edit")
	s.fill(t, "Deadline (minutes)", "120")
	s.click(t, "Save")
	s.see(t, "2 h after each tick")

	// No schedule is unhealthy, so nothing is sent to the webhook.
	alert := `{"schedules": ["pay*"], "omit_output": false, "url": "` + strings.TrimSuffix(s.url, "/") + `/hook"}`
	call(t, "PUT", s.url+"v1/alerts/cron", "", alert, "")
	s.visit(t, "#/alerts")
	s.click(t, "Edit cron")
	s.fill(t, "Dead letters", "5")
	s.click(t, "Save")
	s.see(t, "More than 5 dead letters")
	s.see(t, "An unhealthy schedule: pay*")
	s.expectAPI(t, "alerts", "r.alerts[0].omit_output", "false")
	s.quiet(t)
}

// TestAcknowledgeSchedule lets a schedule fail again while the dialog shows its first failure.
func TestAcknowledgeSchedule(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"books": 1}}, handlers{
		worker.AnyKind: func(context.Context, *worker.RawTask) error {
			return worker.Permanent(errors.New("the bank is closed"))
		},
	})
	_, err := s.client.Schedules().Put(t.Context(), "payroll", nightly(0), args("pay"), client.TaskOptions(client.Queue("books")))
	must(t, err)
	fail := func() {
		id, err := s.client.Schedules().Trigger(t.Context(), "payroll")
		must(t, err)
		eventually.Within(t, waitTimeout, "the run has failed", func() bool {
			info, err := s.client.Schedules().Get(t.Context(), "payroll")
			return err == nil && info.Health.Unhealthy && info.Health.TaskID == id
		})
	}
	fail()
	s.visit(t, "#/schedules")
	s.click(t, "Acknowledge payroll")
	s.see(t, "until its next problem")
	fail()
	s.confirm(t, "Acknowledge")
	s.see(t, "has a newer problem")
	s.visit(t, "#/schedules/payroll")
	s.click(t, "Acknowledge")
	s.fill(t, "Reason", "paid by hand")
	s.accessible(t)
	s.confirm(t, "Acknowledge")
	s.see(t, "It was acknowledged (paid by hand)")
}
