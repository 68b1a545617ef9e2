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

// hostile is what nobody should be able to make a page run, wherever users may store text.
const hostile = `<img src=x onerror=alert(1)><script>alert(2)</script>`

// patience is how long a test waits for what must come, on however busy a machine. ROWLOCK_TEST_PATIENCE overrides it.
var patience = func() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("ROWLOCK_TEST_PATIENCE")); err == nil {
		return d
	}
	return time.Minute
}()

// hour is one that is long over, or far away, so that nothing fires by itself while the tests run.
var hour = (time.Now().UTC().Hour() + 12) % 24

// nightly is the expression of a schedule that fires on working days.
func nightly(minute int) string { return fmt.Sprintf("%d %d * * mon-fri", minute, hour) }

// data is what the dashboard shows: a task in each state, and one of everything else.
type data struct {
	client                      *client.Client
	dead, done, scheduled, busy string // tasks
	workflow, batch             string
	step                        string // a task of the workflow
}

// kept is what a task of the tests is sent with.
type kept struct{ Text string }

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
	return t.SetResult(kept{hostile})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
