package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// hostile is markup that the tests store wherever users can store text. No page may execute it.
const hostile = `<img src=x onerror=alert(1)><script>alert(2)</script>`

// waitTimeout limits each wait, and is long enough for a busy machine. ROWLOCK_TEST_PATIENCE overrides it.
var waitTimeout = func() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("ROWLOCK_TEST_PATIENCE")); err == nil {
		return d
	}
	return time.Minute
}()

// hour is the UTC hour of the day twelve hours from now. Schedules use it so that none fires while the tests run.
var hour = (time.Now().UTC().Hour() + 12) % 24

// nightly returns a cron expression that fires on working days.
func nightly(minute int) string { return fmt.Sprintf("%d %d * * mon-fri", minute, hour) }

// data is the test data: a task in each state, and one of every other kind of object.
type data struct {
	client                      *client.Client
	dead, done, scheduled, busy string // task IDs
	workflow, batch             string
	step                        string // a task of the workflow
}

// taskResult is the result of a test task.
type taskResult struct{ Text string }

const payload = `{"to":"ada","long":9007199254740993,"html":"<b>bold</b>"}`

func args(kind string) client.Args { return client.Raw(kind, []byte(payload)) }

func fill(ctx context.Context, t *testing.T, addr string) *data {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	c, err := client.New(client.Config{Addrs: []string{addr}, Logger: log})
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	d := &data{client: c}
	add := func(kind string, options ...client.Option) string {
		t.Helper()
		receipt, err := c.Enqueue(ctx, args(kind), options...)
		must(t, err)
		return receipt.ID
	}
	mail := client.Queue("mail")
	d.done = add("send", mail, client.Label("customer", "<i>42</i>"))
	d.dead = add(hostile, mail, client.MaxAttempts(1))
	for i := range 5 {
		add("fail", mail, client.MaxAttempts(1), client.Label("n", fmt.Sprint(i)))
	}
	d.busy = add("slow", client.Queue("images"))
	d.scheduled = add("send", mail, client.Delay(time.Hour))
	for range 150 {
		add("wait", client.Queue("nobody"))
	}

	stopped, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"mail": 1, "images": 1, "reports": 1}, Name: "worker-" + hostile, Concurrency: 4, Logger: log, GracePeriod: -1})
	must(t, err)
	w.HandleFunc(worker.AnyKind, handle)
	go func() {
		defer close(done)
		_ = w.Run(stopped) // it ends with the test
	}()
	t.Cleanup(func() { stop(); <-done })

	graph := client.NewGraph("close "+hostile).
		Add("export", args("send"), client.Queue("reports")).
		Add("check", args("fail"), client.Queue("reports"), client.MaxAttempts(1), client.After("export")).
		Add("publish", args("send"), client.Queue("reports"), client.After("check")).
		Add("alert", args("send"), client.Queue("reports"), client.AfterFailure("check"))
	flow, err := c.Workflows().Enqueue(ctx, graph)
	must(t, err)
	d.workflow, d.step = flow.WorkflowID, flow.TaskIDs["alert"]
	batch, err := c.Batches().Create(ctx, client.NewBatch{Name: "campaign " + hostile})
	must(t, err)
	d.batch = batch.ID
	add("send", mail, client.InBatch(batch.ID))
	_, err = c.Schedules().Put(ctx, "nightly", nightly(30), args("send"), client.TaskOptions(mail))
	must(t, err)

	for id, state := range map[string]client.State{d.done: client.Completed, d.dead: client.DeadLetter} {
		info, err := c.Wait(ctx, id)
		must(t, err)
		if info.State != state {
			t.Fatalf("task %s is %s, want %s", id, info.State, state)
		}
	}
	return d
}

func handle(ctx context.Context, t *worker.RawTask) error {
	switch t.Kind {
	case "slow":
		t.Progress(40, "page 2 of 5 "+hostile)
		fmt.Fprintf(t.Output(), "\x1b[32mpage 1\x1b[0m is drawn %s\n", hostile)
		<-ctx.Done()
		return ctx.Err()
	case "silent":
		<-ctx.Done()
		return ctx.Err()
	case "fail":
		return fmt.Errorf("dial tcp 10.0.0.%s:25: i/o timeout", t.Labels["n"])
	case hostile:
		return errors.New("it broke: " + hostile)
	}
	return t.SetResult(taskResult{hostile})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
