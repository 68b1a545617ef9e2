package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

// SendEmail holds the arguments of an example task.
type SendEmail struct {
	To string `json:"to"`
}

// Kind implements client.Args.
func (SendEmail) Kind() string { return "send_email" }

// Bill is a task whose Kind method has a pointer receiver.
type Bill struct {
	Cents int `json:"cents"`
}

// Kind implements client.Args.
func (*Bill) Kind() string { return "bill" }

// signUp is the code under test.
func signUp(ctx context.Context, c *client.Client, address string) error {
	_, err := c.Enqueue(ctx, SendEmail{To: address}, client.Queue("mail"), client.Unique("welcome/"+address), client.Delay(time.Hour))
	return err
}

// exampleT stands in for the *testing.T of a program's own tests.
type exampleT struct{ cleanups []func() }

func (*exampleT) Helper()                           {}
func (*exampleT) Context() context.Context          { return context.Background() }
func (*exampleT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (t *exampleT) Cleanup(fn func())               { t.cleanups = append(t.cleanups, fn) }

func (t *exampleT) end() {
	for len(t.cleanups) > 0 {
		last := len(t.cleanups) - 1
		t.cleanups[last]()
		t.cleanups = t.cleanups[:last]
	}
}

// A test can check the tasks that a function enqueues without starting a server.
func ExampleRequireEnqueued() {
	t := &exampleT{} // in a test: t *testing.T
	defer t.end()

	m := clienttest.NewMemory(t)
	if err := signUp(t.Context(), m.Client(), "ada@example.com"); err != nil {
		t.Fatalf("%v", err)
	}
	task := clienttest.RequireEnqueued[SendEmail](t, m, client.Queue("mail"), client.Delay(time.Hour))
	fmt.Println(task.Args.To, task.State)
	// Output: ada@example.com scheduled
}

// failureRecorder records the message of Fatalf instead of failing the test.
type failureRecorder struct {
	*testing.T
	said string
}

func (l *failureRecorder) Fatalf(format string, args ...any) { l.said = fmt.Sprintf(format, args...) }

func TestRequireMatchesOptions(t *testing.T) {
	m := clienttest.NewMemory(t)
	failing := &failureRecorder{T: t}
	clienttest.RequireEnqueued[SendEmail](failing, m)
	if failing.said != "0 tasks of kind send_email were enqueued, want one; nothing was enqueued" {
		t.Error(failing.said)
	}
	if _, err := m.Client().Enqueue(t.Context(), &Bill{Cents: 700}, client.Label("a", "1"), client.Label("b", "2")); err != nil {
		t.Fatal(err)
	}
	if got := clienttest.RequireEnqueued[*Bill](t, m, client.Label("b", "2")); got.Args.Cents != 700 {
		t.Errorf("%+v", got.Args)
	}
	clienttest.RequireNoneEnqueued[*Bill](t, m, client.Label("b", "3"))
	clienttest.RequireNoneEnqueued[*Bill](t, m, client.Queue("mail"))
	clienttest.RequireNoneEnqueued[*Bill](t, m, client.Priority(5)) // the default priority was not set as an option
	clienttest.RequireNoneEnqueued[SendEmail](t, m)
	clienttest.RequireNoneEnqueued[*Bill](failing, m)
	if !strings.Contains(failing.said, `want none; enqueued tasks:`) || !strings.Contains(failing.said, `bill in default, pending: {"cents":700}`) {
		t.Error(failing.said)
	}
	m.Reset()
	clienttest.RequireNoneEnqueued[*Bill](t, m)
}

// TestMemoryBehavesLikeAServer checks unique keys, validation, request IDs and batches.
func TestMemoryBehavesLikeAServer(t *testing.T) {
	m := clienttest.NewMemory(t)
	c, ctx, mail := m.Client(), t.Context(), SendEmail{To: "ada"}
	first, err := c.Enqueue(ctx, mail, client.Unique("k"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Enqueue(ctx, mail, client.Unique("k"))
	if taken, ok := errors.AsType[*client.Error](err); !ok || !errors.Is(err, client.ErrConflict) || taken.ExistingID != first.ID {
		t.Errorf("a second task with the key: %v", err)
	}
	if r, err := c.Enqueue(ctx, mail, client.Unique("k"), client.UniqueMode(client.Return)); err != nil || r.ID != first.ID || !r.Existing {
		t.Errorf("the task that is there: %+v, %v", r, err)
	}
	if r, err := c.Enqueue(ctx, mail, client.Unique("k"), client.UniqueMode(client.Replace)); err != nil || r.ID == first.ID {
		t.Errorf("a replacement: %+v, %v", r, err)
	}
	if old, err := c.Get(ctx, first.ID); err != nil || old.State != client.Cancelled {
		t.Errorf("the replaced task: %+v, %v", old, err)
	}
	other := client.Raw("other", nil)
	for _, mode := range []client.Mode{client.Return, client.Replace} {
		if _, err := c.Enqueue(ctx, other, client.Unique("k"), client.UniqueMode(mode)); !errors.Is(err, client.ErrConflict) {
			t.Errorf("another kind with the mode %v: %v", mode, err)
		}
	}
	if _, err := c.Enqueue(ctx, mail, client.Priority(10)); !errors.Is(err, client.ErrInvalid) || !strings.HasPrefix(err.Error(), "Priority must be") {
		t.Error(err)
	}
	named := client.WithRequestID(ctx, "order-7")
	one, err := c.Enqueue(named, mail)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Enqueue(named, mail); err != nil || again.ID != one.ID {
		t.Errorf("the same call again: %+v, %v", again, err)
	}
	if _, err := c.Enqueue(client.WithRequestID(ctx, "order-7"), other); !errors.Is(err, client.ErrConflict) {
		t.Errorf("another kind with the request ID: %v", err)
	}
	batch, err := c.Batches().Create(ctx, client.NewBatch{Name: "b", OnSuccess: &client.NewTask{Args: mail}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Enqueue(ctx, mail, client.InBatch(batch.ID)); err != nil {
		t.Error(err)
	}
	if closed, err := c.Batches().Close(ctx, batch.ID); err != nil || closed.Total != 1 || closed.OnSuccess == nil {
		t.Errorf("the batch: %+v, %v", closed, err)
	}
	if _, err := c.Enqueue(ctx, mail, client.InBatch(batch.ID)); !errors.Is(err, client.ErrBatchClosed) {
		t.Errorf("a closed batch: %v", err)
	}
	if _, err := c.Queues().Get(ctx, "default"); err == nil || !strings.Contains(err.Error(), "clienttest.Start") {
		t.Errorf("a queue: %v", err)
	}
}

func TestMemoryValidatesLikeAServer(t *testing.T) {
	c, ctx, mail := clienttest.NewMemory(t).Client(), t.Context(), SendEmail{}
	errorOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"queue":      errorOf(c.Enqueue(ctx, mail, client.Queue("mail:high"))),
		"payload":    errorOf(c.Enqueue(ctx, client.Raw("k", make([]byte, 2<<20)))),
		"request ID": errorOf(c.Enqueue(client.WithRequestID(ctx, strings.Repeat("x", 65)), mail)),
		"graph":      errorOf(c.Workflows().Enqueue(ctx, client.NewGraph("g").Add("a b", mail))),
		"callback":   errorOf(c.Batches().Create(ctx, client.NewBatch{OnDeath: &client.NewTask{Args: client.Raw("k", make([]byte, 17<<10))}})),
		"signal":     errorOf(c.SignalByKey(ctx, "q", "k", "", nil)),
	} {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("an invalid %s: got %v, want ErrInvalid", name, err)
		}
	}
}

func TestDeadLetterCreatesItsFailureTask(t *testing.T) {
	m := clienttest.NewMemory(t)
	c, ctx := m.Client(), t.Context()
	parent, err := c.Enqueue(ctx, &Bill{})
	if err != nil {
		t.Fatal(err)
	}
	dead, err := c.Enqueue(ctx, SendEmail{To: "ada"}, client.DependsOn(parent.ID), client.OnFinalFailure("failed", "ops"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Cancel(ctx, parent.ID); err != nil {
		t.Fatal(err)
	}
	tasks := m.Tasks()
	want := client.FailedTask{TaskID: dead.ID, Kind: "send_email", Queue: client.DefaultQueue, Reason: "dependency_failed"}
	if got := tasks[len(tasks)-1]; len(tasks) != 3 || got.Queue != "ops" || string(got.Payload) != `{"to":"ada"}` || *got.Failure != want {
		t.Errorf("the last of %d tasks is %+v, want a failure task in ops that reports %+v", len(tasks), got, want)
	}
}

func TestFailureTaskInheritsKeysWithinItsQueue(t *testing.T) {
	for queue, want := range map[string]string{"": "acme map[gpu:yes]", client.DefaultQueue: "acme map[]", "ops": " map[]"} {
		m := clienttest.NewMemory(t)
		receipt, err := m.Client().Workflows().Enqueue(t.Context(), client.NewGraph("").
			Add("bill", &Bill{}).
			Add("mail", SendEmail{}, client.After("bill"), client.FairKey("acme"), client.Require("gpu", "yes"), client.OnFinalFailure("failed", queue)).
			Add("log", SendEmail{}, client.After("mail"), client.CancelOnParentFailure(), client.OnFinalFailure("unwanted", "")))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Client().Cancel(t.Context(), receipt.TaskIDs["bill"]); err != nil {
			t.Fatal(err)
		}
		tasks := m.Tasks()
		if got := fmt.Sprint(tasks[3].FairKey, " ", tasks[3].Require); len(tasks) != 4 || got != want || tasks[2].State != client.DeadLetter {
			t.Errorf("queue %q: got %d tasks, a %s step and the keys %q, want 4, a dead letter and %q", queue, len(tasks), tasks[2].State, got, want)
		}
	}
}
