//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// marker is in every encrypted payload. It is a number, because Go's decoder quotes only those.
const marker = "918273645546372819918273645"

// transcript collects logs and notifications.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *transcript) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *transcript) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// secretSite is a server whose tasks are encrypted.
type secretSite struct {
	*process.Node
	dir, keyFile string
	keys         *keyring.Keyring
}

func newSecretSite(t *testing.T) secretSite {
	t.Helper()
	s := secretSite{dir: t.TempDir(), keyFile: filepath.Join(t.TempDir(), "keys")}
	s.Node = serve(t, s.dir, nil, "--log-level", "debug")
	must(t, s.Node, "key", "create", s.keyFile)
	var err error
	if s.keys, err = keyring.Open(s.keyFile); err != nil {
		t.Fatal(err)
	}
	return s
}

// run enqueues a task, and returns it when it has ended.
func (s secretSite) run(t *testing.T, queue, kind, payload string, flags ...string) *client.TaskInfo {
	t.Helper()
	args := []string{"enqueue", queue, "--kind", kind, "--payload", payload, "--max-attempts", "1", "--payload-keys", s.keyFile}
	id := printedID(must(t, s.Node, append(args, flags...)...))
	return until(t, connect(t, s.Node), id, "the end of "+kind, func(task *client.TaskInfo) bool {
		return task.State == client.Completed || task.State == client.DeadLetter
	})
}

// wantError checks the stored error of a task, and that its detail and its output have the marker.
func (s secretSite) wantError(t *testing.T, task *client.TaskInfo, want string) {
	t.Helper()
	if len(task.Errors) == 0 || task.Errors[len(task.Errors)-1].Message != want {
		t.Fatalf("%s: got the errors %+v, want %q", task.Kind, task.Errors, want)
	}
	_, shown, _ := strings.Cut(must(t, s.Node, "task", "get", task.ID, "--payload-keys", s.keyFile, "-o", "json"), `"detail":`)
	if detail, _, _ := strings.Cut(shown, "\n"); !strings.Contains(detail, marker) {
		t.Errorf("%s: with the keys, the detail is %s", task.Kind, detail)
	}
	cluster.Eventually(t, "the full error of "+task.Kind+" in its output", func(context.Context) (bool, error) {
		return strings.Contains(must(t, s.Node, "task", "logs", task.ID, "--payload-keys", s.keyFile), marker), nil
	})
}

// wantNoMarker searches the given texts and all that the server wrote. The files must have control.
func (s secretSite) wantNoMarker(t *testing.T, control string, places map[string]string) {
	t.Helper()
	stop(t, s.Process)
	places["server's log"] = s.Stderr.String()
	places["files"] = contents(t, s.dir)
	if !strings.Contains(places["files"], control) {
		t.Errorf("the files do not even have %q", control)
	}
	for place, text := range places {
		if i := strings.Index(text, marker); i >= 0 {
			t.Errorf("%s: the marker is in %q", place, text[max(0, i-100):i+len(marker)])
		}
	}
}

// goWorker runs a worker until the test ends.
func (s secretSite) goWorker(t *testing.T, queue string, codec client.Codec, log io.Writer, handlers map[string]worker.HandlerFunc) {
	t.Helper()
	c, err := client.New(client.Config{Addrs: []string{s.API}, Codec: codec})
	if err != nil {
		t.Fatal(err)
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	for kind, handler := range handlers {
		w.HandleFunc(kind, handler)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		c.Close()
	})
}

type smallNumber int8

func (smallNumber) Kind() string { return "arguments" }

// wrapped is a codec that is not a keyring.
type wrapped struct{ client.Codec }

// prefixing is a codec that does not encrypt.
type prefixing struct{}

func (prefixing) Encode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return append([]byte("z"), data...), nil
}

func (prefixing) Decode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return []byte(strings.TrimPrefix(string(data), "z")), nil
}

func TestGoErrorsDoNotQuoteEncryptedPayloads(t *testing.T) {
	t.Parallel()
	s := newSecretSite(t)
	parse := func(_ context.Context, task *worker.RawTask) error {
		_, err := strconv.Atoi(string(task.Payload))
		return fmt.Errorf("parsing %s: %w", task.Payload, err)
	}
	step := func(ctx context.Context, task *worker.RawTask) error {
		fn := func(ctx context.Context) error { return parse(ctx, task) }
		return steps.Exec(ctx, "parse", fn, steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Initial: time.Millisecond}))
	}
	var log, caught transcript
	handlers := map[string]worker.HandlerFunc{
		"error": parse,
		"panic": func(_ context.Context, task *worker.RawTask) error { panic(string(task.Payload)) },
		"chosen": func(_ context.Context, task *worker.RawTask) error {
			return fmt.Errorf("card %s: %w", task.Payload, worker.Permanent(errors.New("Your card has expired")))
		},
		"later": func(_ context.Context, task *worker.RawTask) error {
			return fmt.Errorf("card %s: %w", task.Payload, worker.RetryAfter(errors.New("the bank is closed"), time.Second))
		},
		"timeout": func(ctx context.Context, task *worker.RawTask) error {
			<-ctx.Done()
			return parse(ctx, task)
		},
		"arguments": worker.Typed(func(context.Context, *worker.Task[smallNumber]) error { return nil }),
		"step":      step,
		"rethrown": func(ctx context.Context, task *worker.RawTask) error {
			return worker.Permanent(fmt.Errorf("no order: %w", step(ctx, task)))
		},
		"replayed": func(ctx context.Context, task *worker.RawTask) error {
			failed, ok := errors.AsType[*steps.StepFailedError](step(ctx, task))
			if ok {
				fmt.Fprintf(&caught, "%s %s\n", failed.Type, failed.Message)
			}
			return steps.Sleep(ctx, "pause", time.Second)
		},
		"parent": func(ctx context.Context, task *worker.RawTask) error {
			child, err := steps.Spawn[string](ctx, "child", client.Raw("error", task.Payload), client.MaxAttempts(1))
			if err == nil {
				_, err = child.Result(ctx)
			}
			return err
		},
	}
	s.goWorker(t, "go", wrapped{s.keys}, &log, handlers)

	for kind, want := range map[string]string{
		"error":     "strconv.NumError",
		"panic":     "worker.PanicError",
		"chosen":    "Your card has expired",
		"later":     "the bank is closed",
		"arguments": `arguments of kind "arguments": json.UnmarshalTypeError`,
		"step":      `step "parse" failed: strconv.NumError`,
		"rethrown":  `no order: step "parse" failed: strconv.NumError`,
	} {
		s.wantError(t, s.run(t, "go", kind, marker), want)
	}
	s.run(t, "go", "timeout", marker, "--timeout", "1s") // the server may report the timeout first
	if got := s.run(t, "go", "parent", marker).Errors; len(got) != 1 || !strings.HasSuffix(got[0].Message, "failed: strconv.NumError") {
		t.Errorf("the parent has the errors %+v", got)
	}
	s.run(t, "go", "replayed", marker)
	first, _, _ := strings.Cut(caught.String(), "\n")
	if !strings.HasPrefix(first, "strconv.NumError parsing "+marker) || caught.String() != first+"\n"+first+"\n" {
		t.Errorf("the first run and the replay caught:\n%s", caught.String())
	}

	s.goWorker(t, "plain", prefixing{}, io.Discard, handlers)
	plain := printedID(must(t, s.Node, "enqueue", "plain", "--kind", "error", "--payload", `"readable"`, "--max-attempts", "1"))
	rowlock(t, s.Node, "task", "wait", plain)
	s.wantNoMarker(t, `parsing "readable"`, map[string]string{"worker's log": log.String()})
}

func TestProgramsAndEndpointsDoNotQuoteEncryptedPayloads(t *testing.T) {
	t.Parallel()
	s := newSecretSite(t)
	var alerts transcript
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/alert" {
			_, _ = io.Copy(&alerts, r.Body)
			return
		}
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("X-Rowlock-Kind") == "garbled" {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				fmt.Fprintf(conn, "%s\r\n", body)
				conn.Close()
			}
			return
		}
		http.Error(w, "no customer "+string(body), http.StatusUnprocessableEntity)
	}))
	defer endpoint.Close()
	away := t.TempDir()
	urlFile, seen := filepath.Join(away, "url"), filepath.Join(away, "seen")
	if err := os.WriteFile(urlFile, []byte(endpoint.URL+"/alert"), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, s.Node, "alert", "put", "all", "--schedules", "*", "--url-file", urlFile)

	workers := []*process.Process{
		work(t, s.Node, "--payload-keys", s.keyFile, "--queues", "http", "--http", endpoint.URL),
		work(t, s.Node, "--payload-keys", s.keyFile, "--queues", "cron", "--crontab", "--crontab-without-tokens"),
		work(t, s.Node, "--payload-keys", s.keyFile, "--queues", "exec", "--exec", script(t, `
p=$(cat)
cd /
step() { '`+binary+`' step exec fail --max-attempts 2 --retry-delays 1ms -- sh -c 'echo "bad $0" >&2; exit 7' "$p"; }
case $ROWLOCK_KIND in
stderr) echo "bad $p" >&2; exit 3 ;;
stdout) echo "bad $p"; exit 100 ;;
noisy) echo "fine $p" >&2 ;;
step) step ;;
replayed) step 2>/dev/null; echo $? >>'`+seen+`'; '`+binary+`' step sleep pause 1s ;;
enqueue) '`+binary+`' enqueue next --payload "$p" ;;
esac
`)),
	}
	must(t, s.Node, "schedule", "put", "nightly", "exec", "--cron", "@yearly", "--kind", "stderr", "--max-attempts", "1",
		"--payload", marker, "--payload-keys", s.keyFile)
	must(t, s.Node, "schedule", "trigger", "nightly")

	s.wantError(t, s.run(t, "http", "k", marker), "webhook: 422 Unprocessable Entity")
	for range 5 { // enough to pause the worker, which reports the reason
		s.wantError(t, s.run(t, "http", "garbled", marker), "webhook: POST to "+endpoint.URL+": errors.errorString")
	}
	s.wantError(t, s.run(t, "cron", "command", `{"command":"echo `+marker+` >&2; exit 4"}`), "exit status 4")
	s.wantError(t, s.run(t, "cron", "command", `{"command":"true","dir":"/`+marker+`"}`), "the working directory does not exist")
	s.wantError(t, s.run(t, "exec", "stderr", marker), "exit status 3")
	s.wantError(t, s.run(t, "exec", "stdout", marker), "exit status 100")
	s.wantError(t, s.run(t, "exec", "step", marker), "exit status 7")
	for _, kind := range []string{"noisy", "replayed", "enqueue"} {
		if task := s.run(t, "exec", kind, marker); task.State != client.Completed {
			t.Errorf("%s failed: %+v", kind, task.Errors)
		}
	}
	if codes, err := os.ReadFile(seen); string(codes) != "7\n7\n" {
		t.Errorf("the first run and the replay got the exit codes %q, %v", codes, err)
	}
	cluster.Eventually(t, "the alert", func(context.Context) (bool, error) { return strings.Contains(alerts.String(), "nightly"), nil })

	places := map[string]string{"alerts": alerts.String()}
	for _, w := range workers {
		stop(t, w)
		places["workers' logs"] += w.Stderr.String()
	}
	s.wantNoMarker(t, "exit status 3", places)
}
