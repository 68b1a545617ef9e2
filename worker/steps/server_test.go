package steps_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/keyring"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/webhook"
)

var server clienttest.Shared

func TestMain(m *testing.M) { os.Exit(server.Main(m)) }

// rig holds one test's client and queue on a real server.
type rig struct {
	*client.Client
	t     *testing.T
	queue string
	log   io.Writer // the workers' log
}

var queues atomic.Int32

func newRig(t *testing.T, config client.Config) *rig {
	t.Parallel()
	c, err := server.Connect(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &rig{c, t, fmt.Sprint("q", queues.Add(1)), io.Discard}
}

// onWrite is a configuration that passes each WriteJournal request through fn.
func onWrite(fn func(req *pb.WriteJournalRequest, send func() error) error) client.Config {
	return client.Config{DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			send := func() error { return invoke(ctx, method, req, reply, cc, o...) }
			if write, ok := req.(*pb.WriteJournalRequest); ok {
				return fn(write, send)
			}
			return send()
		})}}
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) work(concurrency int, handler worker.HandlerFunc) *worker.Worker {
	w, err := worker.New(r.Client, worker.Config{
		Queues: map[string]int{r.queue: 1}, Concurrency: concurrency, Logger: slog.New(slog.NewTextHandler(r.log, nil)),
	})
	r.check(err)
	w.HandleFunc(worker.AnyKind, handler)
	done := make(chan error, 1)
	go func() { done <- w.Run(r.t.Context()) }()
	r.t.Cleanup(func() { <-done })
	return w
}

func (r *rig) add(kind string, options ...client.Option) string {
	r.t.Helper()
	options = append([]client.Option{client.Queue(r.queue), client.MaxAttempts(1)}, options...)
	receipt, err := r.Enqueue(r.t.Context(), client.Raw(kind, nil), options...)
	r.check(err)
	return receipt.ID
}

// until waits until a task has a state or reason.
func (r *rig) until(id, want string) *client.TaskInfo {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; <-time.After(5 * time.Millisecond) {
		task, err := r.Get(r.t.Context(), id)
		r.check(err)
		if string(task.State) == want || task.Reason == want {
			return task
		}
		if task.State.Ended() || time.Now().After(deadline) {
			r.t.Fatalf("task is %s (%s), want %s: %v", task.State, task.Reason, want, task.Errors)
		}
	}
}

func TestOperatorSignalsAndRetries(t *testing.T) {
	r := newRig(t, client.Config{})
	var c calls
	w := r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		_, _ = c.do(ctx, "a", nil), c.do(ctx, "b", nil)
		if _, err := steps.Wait[int](ctx, "expires", time.Millisecond); !errors.Is(err, steps.ErrSignalTimeout) {
			return err
		}
		n, err := steps.Wait[int](ctx, "go", 0)
		return errors.Join(err, t.SetResult(n))
	})
	id := r.add("job", client.Unique("key"))
	for entries := 0; entries < 4; { // skip the first wait, which times out
		entries = r.until(id, "waiting_for_signal").StepCount
	}
	if _, err := r.Signal(t.Context(), id, "expires", 1); !errors.Is(err, client.ErrSignalTooLate) {
		t.Errorf("a late signal: %v", err)
	}
	receipt, err := r.SignalByKey(t.Context(), r.queue, "key", "go", 7)
	if r.check(err); receipt != (client.SignalReceipt{TaskID: id}) {
		t.Errorf("%+v", receipt)
	}
	if task := r.until(id, "completed"); string(task.Result) != "7" || task.Attempt != 1 || w.Stats().Failed != 0 || w.Stats().Suspended == 0 {
		t.Errorf("%+v after %+v", task, w.Stats())
	}
	again, err := r.RetryFromStep(t.Context(), id, "b", client.KeepSignals(), client.UnfinishedOnly(false))
	r.check(err)
	r.until(again, "completed")
	c.expect(t, "a:1 b:2")
}

// TestEncryptedLargeValues also covers a journal of several pages, and a child under a concurrency of 1.
func TestEncryptedLargeValues(t *testing.T) {
	r := newRig(t, client.Config{Codec: newKeys(t)})
	large := bytes.Repeat([]byte("s"), steps.MaxValueBytes-keyring.Overhead)
	var runs atomic.Int32
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if t.Kind == "child" {
			return t.SetResult(t.Payload)
		}
		same := true
		for _, name := range []string{"a", "b"} {
			value, _ := steps.Run(ctx, name, func(context.Context) ([]byte, error) { runs.Add(1); return large, nil })
			same = same && bytes.Equal(value, large)
		}
		cursor, err := steps.Checkpoint(ctx, "cursor", "")
		if err != nil {
			return err
		}
		child, err := steps.Spawn[[]byte](ctx, "child", client.Raw("child", large))
		if err != nil {
			return err
		}
		result, _ := child.Result(ctx)
		if cursor.Value() == "" {
			_ = cursor.Save(ctx, "saved")
		}
		word, err := steps.Wait[string](ctx, "word", 0)
		return errors.Join(err, t.SetResult(fmt.Sprintln(same, bytes.Equal(result, large), cursor.Value(), word)))
	})
	id := r.add("parent")
	r.until(id, "waiting_for_signal")
	stored, err := r.Steps(client.AsStored(t.Context()), id)
	r.check(err)
	for _, s := range stored[:4] {
		if keyring.KeyID(s.Value) == "" {
			t.Errorf("%s is stored in plain text", s.Name)
		}
	}
	child, err := r.Get(client.AsStored(t.Context()), stored[2].ChildID)
	if r.check(err); keyring.KeyID(child.Payload) == "" || child.SpawnedBy != id || child.Queue != r.queue {
		t.Errorf("child %s of %q in %s", child.ID, child.SpawnedBy, child.Queue)
	}
	_, err = r.Signal(t.Context(), id, "word", "secret")
	r.check(err)
	if task := r.until(id, "completed"); string(task.Result) != `"true true saved secret\n"` || runs.Load() != 2 {
		t.Errorf("result %s after %d runs", task.Result, runs.Load())
	}
	stored, err = r.Steps(client.AsStored(t.Context()), id)
	if r.check(err); keyring.KeyID(stored[4].Value) == "" {
		t.Errorf("the signal is stored as %q", stored[4].Value)
	}
}

// failureLog receives the log lines about failed tasks.
type failureLog chan string

func (l failureLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("for_good")) {
		l <- string(line)
	}
	return len(line), nil
}

func TestLogKnowsThatAttemptsRestart(t *testing.T) {
	r, lines := newRig(t, client.Config{}), make(failureLog, 10)
	r.log = lines
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if cursor, err := steps.Checkpoint(ctx, "cursor", 0); err == nil && t.Attempt == 2 {
			_, _ = failing("it/try", io.ErrClosedPipe)(ctx), cursor.Save(ctx, 1, steps.Forget("it/"))
		}
		return io.EOF
	})
	r.until(r.add("job", client.MaxAttempts(2), client.Backoff(quick)), "dead_letter")
	if all := <-lines + <-lines + <-lines; strings.Count(all, "for_good=true") != 1 {
		t.Errorf("want one final failure:\n%s", all)
	}
}

func TestManyChildrenTakeFewRequests(t *testing.T) {
	var requests atomic.Int32
	r := newRig(t, onWrite(func(_ *pb.WriteJournalRequest, send func() error) error { requests.Add(1); return send() }))
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if t.Kind == "plain" {
			return nil
		}
		children := make([]steps.Child, 2500)
		for i := range children {
			children[i] = steps.Child{Name: fmt.Sprint(i), Args: square{i}, Options: []client.Option{client.Queue("nobody")}}
		}
		futures, _ := steps.SpawnAll[int](ctx, children)
		_, err := steps.All(ctx, futures...)
		return err
	})
	r.until(r.add("plain"), "completed")
	if task := r.until(r.add("parent"), "waiting_for_children"); task.StepCount != 2500 || requests.Load() != 3 {
		t.Errorf("%d children in %d requests", task.StepCount, requests.Load())
	}
}

// TestUnreliableRequests loses every response once, and refuses requests with several writes as a proxy with a size limit would.
func TestUnreliableRequests(t *testing.T) {
	var requests atomic.Int32
	r := newRig(t, onWrite(func(req *pb.WriteJournalRequest, send func() error) error {
		if len(req.GetWrites()) > 1 {
			return status.Error(codes.InvalidArgument, "too large")
		}
		if err := send(); err != nil || requests.Add(1)%2 == 0 {
			return err
		}
		return status.Error(codes.Unavailable, "lost")
	}))
	var c calls
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if t.Kind == "square" {
			return c.do(ctx, "child", nil)
		}
		_ = c.do(ctx, "a", nil)
		futures, _ := steps.SpawnAll[int](ctx, []steps.Child{
			{Name: "x", Args: square{}}, {Name: "y", Args: square{}}, {Name: "z", Args: square{}},
		})
		_, err := steps.All(ctx, futures...)
		return err
	})
	r.until(r.add("parent"), "completed")
	c.expect(t, "a:1 child:3")
}

func TestWriteWaitsForFeatureLevel(t *testing.T) {
	var requests atomic.Int32
	r := newRig(t, onWrite(func(_ *pb.WriteJournalRequest, send func() error) error {
		if requests.Add(1) <= 3 {
			return &client.Error{Code: codes.Unavailable, Reason: "feature_level"}
		}
		return send()
	}))
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error { return steps.Sleep(ctx, "nap", 0) })
	r.until(r.add("job"), "completed")
}

func TestStaleLeaseStopsHandler(t *testing.T) {
	r := newRig(t, onWrite(func(req *pb.WriteJournalRequest, send func() error) error { req.Writes[0].Token++; return send() }))
	causes := make(chan error, 1)
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		err := steps.Exec(ctx, "a", func(context.Context) error { return nil })
		select {
		case causes <- context.Cause(ctx):
		default:
		}
		return err
	})
	r.add("job")
	if cause := <-causes; !errors.Is(cause, worker.ErrLeaseLost) {
		t.Errorf("the handler's context has the cause %v", cause)
	}
}

func TestMemberAddsToClosedBatch(t *testing.T) {
	r := newRig(t, client.Config{})
	batches := pb.NewBatchServiceClient(r.Conn())
	created, err := batches.CreateBatch(t.Context(), &pb.CreateBatchRequest{})
	r.check(err)
	batch := created.GetBatch().GetId()
	id := r.add("first", client.InBatch(batch))
	_, err = batches.CloseBatch(t.Context(), &pb.CloseBatchRequest{Id: batch})
	r.check(err)
	r.work(1, func(ctx context.Context, task *worker.RawTask) error {
		more := client.NewTask{Args: square{}, Options: []client.Option{client.Queue("nobody"), client.InBatch(task.BatchID)}}
		if _, err := r.Enqueue(t.Context(), more.Args, more.Options...); !errors.Is(err, client.ErrBatchClosed) {
			t.Errorf("outside the handler's context: %v", err)
		}
		_, one := r.Enqueue(ctx, more.Args, more.Options...)
		_, many := r.EnqueueMany(ctx, []client.NewTask{more, more})
		return errors.Join(one, many)
	})
	r.until(id, "completed")
}

func TestImportKeepsJournal(t *testing.T) {
	r := newRig(t, client.Config{})
	id := r.add("job")
	_, err := r.Signal(t.Context(), id, "early", 7)
	r.check(err)
	task := r.until(id, "pending")
	_, err = r.Import(t.Context(), []*client.TaskInfo{task}, client.ReplaceExisting())
	r.check(err)
	if got := r.until(id, "pending").Steps; summary(got) != "early:done" || string(got[0].Value) != "7" {
		t.Errorf("%+v", got)
	}
}

// TestWebhookUsesRoutes checks that a webhook endpoint can make its task sleep, using only the request's headers and the HTTP API.
func TestWebhookUsesRoutes(t *testing.T) {
	t.Parallel()
	addr, err := server.HTTPAddr()
	if err != nil {
		t.Fatal(err)
	}
	call := func(method, path, body string) string {
		req, _ := http.NewRequest(method, "http://"+addr+path, strings.NewReader(body))
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return string(text)
	}
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		id, token := req.Header.Get("X-Rowlock-Task-Id"), req.Header.Get("X-Rowlock-Token")
		if strings.Contains(call("GET", "/v1/journals/"+id+"?token="+token, ""), `"done"`) {
			fmt.Fprint(w, "rested")
			return
		}
		write := fmt.Sprintf(`{"writes":[{"task_id":%q,"token":%q,"kind":"sleep","name":"nap","seconds":0.05},
			{"task_id":%[1]q,"token":%[2]q,"kind":"step","name":"yawn"}]}`, id, token)
		fmt.Fprint(w, call("POST", "/v1/journals:write", write))
		fmt.Fprint(w, call("POST", "/v1/tasks/"+id+":suspend", fmt.Sprintf(`{"token":%q}`, token)))
	}))
	t.Cleanup(endpoint.Close)
	c, err := server.Connect(client.Config{})
	r := &rig{c, t, fmt.Sprint("q", queues.Add(1)), io.Discard}
	r.check(err)
	t.Cleanup(func() { c.Close() })
	handler, err := webhook.Handler(webhook.Config{URL: endpoint.URL})
	r.check(err)
	r.work(1, handler)
	if task := r.until(r.add("job"), "completed"); string(task.Result) != "rested" || len(task.MissedSteps) > 0 {
		t.Errorf("got the result %s and the missed steps %q, want rested and none", task.Result, task.MissedSteps)
	}
}
