package worker_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
	stored "github.com/rowlock/rowlock/worker/internal/result"
)

// keyFile is a file of payload keys.
type keyFile struct {
	t    *testing.T
	path string
}

func newKeyFile(t *testing.T, keys ...*keyring.Key) keyFile {
	t.Helper()
	f := keyFile{t, filepath.Join(t.TempDir(), "payload.keys")}
	f.write(keys...)
	return f
}

func (f keyFile) write(keys ...*keyring.Key) {
	f.t.Helper()
	if err := os.WriteFile(f.path, keyring.Format(keys), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// connect returns a client with the file's keys.
func (f keyFile) connect() *client.Client {
	f.t.Helper()
	k, err := keyring.Open(f.path)
	if err != nil {
		f.t.Fatal(err)
	}
	c, err := server.Connect(client.Config{Codec: k})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	return c
}

// serve runs a worker until the test ends. Its handler returns the payload followed by the parents' results.
func serve(t *testing.T, c *client.Client, config worker.Config, use ...worker.Middleware) {
	t.Helper()
	w, err := worker.New(c, config)
	if err != nil {
		t.Fatal(err)
	}
	w.Use(use...)
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		said := string(task.Payload)
		for _, p := range task.Parents {
			said += " after " + string(p.Result)
		}
		return task.SetResult([]byte(said))
	})
	t.Cleanup(start(w))
}

func post(t *testing.T, c *client.Client, queue, payload string, options ...client.Option) string {
	t.Helper()
	r, err := c.Enqueue(t.Context(), client.Raw("say", []byte(payload)), append(options, client.Queue(queue))...)
	if err != nil {
		t.Fatal(err)
	}
	return r.ID
}

// result waits for a task and returns its result as a client reads it.
func result(t *testing.T, c *client.Client, id string) string {
	t.Helper()
	info, err := c.Wait(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if info.ResultErr != nil || info.State != client.Completed {
		t.Errorf("task %s is %s, %+v, %v", id, info.State, info.Errors, info.ResultErr)
	}
	return string(info.Result)
}

// TestErrorTextIsStoredEncrypted follows an error that is too long to be stored whole to readers with and without the key.
func TestErrorTextIsStoredEncrypted(t *testing.T) {
	t.Parallel()
	c := newKeyFile(t, keyring.NewKey(time.Now())).connect()
	bare := connect()
	t.Cleanup(func() { _ = bare.Close() })
	text := "card 4242" + strings.Repeat("é", 5000)
	serve(t, c, worker.Config{Queues: map[string]int{"error-text": 1}}, func(worker.HandlerFunc) worker.HandlerFunc {
		return func(context.Context, *worker.RawTask) error { return errors.New(text) }
	})
	id := post(t, c, "error-text", "one", client.MaxAttempts(1))

	check := func(when string) *client.TaskInfo {
		t.Helper()
		info, err := c.Wait(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if e := info.Errors[0]; e.Message != "errors.errorString" || e.Detail != text[:4095] || e.StoredDetail != "" {
			t.Errorf("%s, with the key: got %.200v", when, e)
		}
		hidden, err := bare.Get(t.Context(), id)
		if err != nil || hidden.Errors[0].Detail != "" || hidden.Errors[0].StoredDetail == "" {
			t.Errorf("%s, without the key: got %.200v, %v", when, hidden, err)
		}
		return info
	}
	decoded := check("after the attempt")

	if _, err := c.Delete(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Import(t.Context(), []*client.TaskInfo{decoded}); err != nil {
		t.Fatal(err)
	}
	check("after an import of the decoded task")
}

// TestHandlersSeePlaintext checks that handlers and middleware get decoded payloads and parent results, whether encrypted with any of the
// keys or not at all, and that results are stored encrypted.
func TestHandlersSeePlaintext(t *testing.T) {
	t.Parallel()
	old, next := keyring.NewKey(time.Now()), keyring.NewKey(time.Now())
	before, after := newKeyFile(t, old).connect(), newKeyFile(t, next, old).connect()
	bare := connect()
	t.Cleanup(func() { _ = bare.Close() })
	seen := make(chan string, 10)
	serve(t, after, worker.Config{Queues: map[string]int{"codec": 1}, Concurrency: 1}, func(handler worker.HandlerFunc) worker.HandlerFunc {
		return func(ctx context.Context, task *worker.RawTask) error {
			seen <- string(task.Payload)
			return handler(ctx, task)
		}
	})
	parent := post(t, before, "codec", "one")
	child := post(t, after, "codec", "two", client.DependsOn(parent))
	plain := post(t, bare, "codec", "three")
	if got := result(t, after, child); got != "two after one" {
		t.Errorf("the child returned %q", got)
	}
	if got := result(t, after, plain); got != "three" {
		t.Errorf("the plain task returned %q", got)
	}
	saw := []string{<-seen, <-seen, <-seen}
	if slices.Sort(saw); !slices.Equal(saw, []string{"one", "three", "two"}) {
		t.Errorf("the middleware saw %q", saw)
	}
	for _, id := range []string{parent, child, plain} {
		info, err := bare.Get(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if keyring.KeyID(info.Result) != next.ID() {
			t.Errorf("the servers have the result %q", info.Result)
		}
	}
}

// TestMissingKeySnoozesTask checks that a task whose key the worker lacks is snoozed without counting an attempt, names the key, and runs
// once the key is added.
func TestMissingKeySnoozesTask(t *testing.T) {
	t.Parallel()
	mine, theirs := keyring.NewKey(time.Now()), keyring.NewKey(time.Now())
	file := newKeyFile(t, mine)
	producer := newKeyFile(t, theirs).connect()
	serve(t, file.connect(), worker.Config{Queues: map[string]int{"missing-key": 1}})
	id := post(t, producer, "missing-key", "hello", client.MaxAttempts(1))
	var info *client.TaskInfo
	eventually.True(t, "the task is snoozed with a progress message", func() bool {
		var err error
		if info, err = producer.Get(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		return info.State == client.Scheduled && info.Progress != nil
	})
	if info.Attempt != 0 || len(info.Errors) > 0 || !strings.Contains(info.Progress.Message, theirs.ID()) {
		t.Errorf("it waits with attempt %d, errors %v, progress %+v", info.Attempt, info.Errors, info.Progress)
	}
	file.write(mine, theirs)
	if _, err := producer.Retry(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if info, err := producer.Wait(t.Context(), id); err != nil || info.State != client.Completed {
		t.Errorf("with the key it is %+v, %v", info, err)
	}
}

// TestUndecodableTaskIsDeadLettered checks that a payload encrypted for another kind, or an unencrypted one under RefusePlain, is
// dead-lettered with the reason and never reaches a handler.
func TestUndecodableTaskIsDeadLettered(t *testing.T) {
	t.Parallel()
	keys := newKeyFile(t, keyring.NewKey(time.Now()))
	c, bare := keys.connect(), connect()
	t.Cleanup(func() { _ = bare.Close() })
	serve(t, c, worker.Config{Queues: map[string]int{"unreadable": 1}, RefusePlain: true})
	foreign, err := c.Codec().Encode(t.Context(), client.PayloadSubject("pay"), []byte("hello"))
	if err != nil {
		t.Fatal(err)
	}
	for want, payload := range map[string][]byte{keyring.ErrAltered.Error(): foreign, worker.ErrPlain.Error(): []byte("hello")} {
		id := post(t, bare, "unreadable", string(payload))
		info, err := bare.Wait(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if info.State != client.DeadLetter || !strings.Contains(info.Errors[0].Message, want) || info.Errors[0].Cause != "permanent" {
			t.Errorf("want a dead letter that says %q, got %s, %v", want, info.State, info.Errors)
		}
	}
	if got := result(t, c, post(t, c, "unreadable", "hello")); got != "hello" {
		t.Errorf("an encrypted task returned %q", got)
	}
}

// TestEncodedResultFits checks that SetResult refuses a result that would exceed the limit once encrypted, and that an output of
// that size is dropped.
func TestEncodedResultFits(t *testing.T) {
	t.Parallel()
	c := newKeyFile(t, keyring.NewKey(time.Now())).connect()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"fits": 1}})
	if err != nil {
		t.Fatal(err)
	}
	whole := bytes.Repeat([]byte("x"), worker.ResultLimit)
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		if err := task.SetResult(whole); !errors.Is(err, worker.ErrResultTooLarge) {
			t.Errorf("a result of %d bytes: %v", len(whole), err)
		}
		if err := task.SetResult(whole[keyring.Overhead:]); err != nil {
			t.Error(err)
		}
		if string(task.Payload) == "output" {
			_, err := stored.Store(task, whole)
			return err
		}
		return nil
	})
	t.Cleanup(start(w))
	if got := result(t, c, post(t, c, "fits", "whole")); len(got) != len(whole)-keyring.Overhead {
		t.Errorf("the result has %d bytes", len(got))
	}
	if got := result(t, c, post(t, c, "fits", "output", client.MaxAttempts(1))); got != largevalue.Dropped {
		t.Errorf("the output is stored with %d bytes, want it dropped", len(got))
	}
}

// flakyCodec fails to encode the first result.
type flakyCodec struct {
	keyring.Keyring
	failed atomic.Bool
}

func (c *flakyCodec) Encode(_ context.Context, subject string, data []byte) ([]byte, error) {
	if strings.HasPrefix(subject, "result:") && !c.failed.Swap(true) {
		return nil, errors.New("the key service is unreachable")
	}
	return data, nil
}

func TestCodecErrorInSetResultIsRetried(t *testing.T) {
	t.Parallel()
	c, err := server.Connect(client.Config{Codec: &flakyCodec{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	serve(t, c, worker.Config{Queues: map[string]int{"flaky-codec": 1}})
	if got := result(t, c, post(t, c, "flaky-codec", "kept")); got != "kept" {
		t.Errorf("got the result %q, want kept", got)
	}
}
