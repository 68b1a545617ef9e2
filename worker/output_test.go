package worker

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fakeOutputService records output, or fails as the test directs.
type fakeOutputService struct {
	rowlockv1.OutputServiceClient

	mu    sync.Mutex // guards what follows
	fail  func(context.Context) error
	calls int
	got   map[string]map[uint32]*rowlockv1.OutputChunk // by task and sequence
}

func (b *fakeOutputService) WriteOutput(ctx context.Context, req *rowlockv1.WriteOutputRequest, _ ...grpc.CallOption) (*rowlockv1.WriteOutputResponse, error) {
	b.mu.Lock()
	b.calls++
	fail := b.fail
	b.mu.Unlock()
	if fail != nil {
		if err := fail(ctx); err != nil {
			return nil, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range req.GetChunks() {
		if b.got == nil {
			b.got = map[string]map[uint32]*rowlockv1.OutputChunk{}
		}
		if b.got[c.GetTaskId()] == nil {
			b.got[c.GetTaskId()] = map[uint32]*rowlockv1.OutputChunk{}
		}
		b.got[c.GetTaskId()][c.GetSequence()] = c
	}
	return &rowlockv1.WriteOutputResponse{}, nil
}

func (b *fakeOutputService) set(fail func(context.Context) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail = fail
}

// text returns a task's recorded output, with the number of dropped bytes in brackets at each gap.
func (b *fakeOutputService) text(task string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var text strings.Builder
	for i := range uint32(len(b.got[task])) {
		c := b.got[task][i+1]
		if c.GetDroppedBytes() > 0 {
			fmt.Fprintf(&text, "[%d]", c.GetDroppedBytes())
		}
		text.Write(c.GetData())
	}
	return text.String()
}

// writes runs an outputSender in simulated time. It passes fn a function that starts the output of an attempt.
func writes(t *testing.T, box *fakeOutputService, fn func(begin func(task string) *output)) {
	synctest.Test(t, func(t *testing.T) {
		m := newOutputSender(Config{Concurrency: 1, Logger: slog.New(slog.DiscardHandler)}, box)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			m.run(ctx)
		}()
		fn(func(task string) *output {
			return &output{outputSender: m, begun: time.Now(), given: &rowlockv1.LeasedTask{Id: task, Queue: "q", Token: 7, Attempt: 1}}
		})
		stop()
		<-done
	})
}

// TestOutputIsLive checks that output arrives while the handler runs, and that its final output is sent even if the worker is stopping.
func TestOutputIsLive(t *testing.T) {
	box := &fakeOutputService{}
	writes(t, box, func(begin func(string) *output) {
		o := begin("a")
		fmt.Fprintln(o, "one")
		fmt.Fprintln(o, "two")
		<-time.After(2 * gatherOutput)
		if text := box.text("a"); text != "one\ntwo\n" || box.calls != 1 {
			t.Errorf("got %d calls with %q, want one call with both lines", box.calls, text)
		}
		fmt.Fprintln(o, "three")
		o.end()
		fmt.Fprintln(o, "too late")
	})
	if text := box.text("a"); text != "one\ntwo\nthree\n" {
		t.Errorf("got the final output %q, want three lines", text)
	}
}

// TestOutputNeverWaits checks that writes do not block while the servers hang. The servers later get the newest output and the number of
// dropped bytes.
func TestOutputNeverWaits(t *testing.T) {
	box := &fakeOutputService{fail: func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}}
	const lines, line = 100_000, "0123456789abcdef\n"
	writes(t, box, func(begin func(string) *output) {
		o := begin("a")
		begun := time.Now()
		for i := range lines {
			if _, err := fmt.Fprint(o, line); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				<-time.After(2 * gatherOutput)
			}
		}
		if took := time.Since(begun); took > 2*gatherOutput {
			t.Errorf("writing took %s", took)
		}
		box.set(nil)
		<-time.After(2 * outputSendTimeout)
		fmt.Fprintln(o, "the end")
		o.end()
	})
	text := box.text("a")
	var dropped int
	rest, ok := strings.CutPrefix(text, line)
	if _, err := fmt.Sscanf(rest, "[%d]", &dropped); !ok || err != nil {
		t.Fatalf("the output begins with %q", text[:min(len(text), 100)])
	}
	kept := rest[strings.Index(rest, "]")+1:]
	if got := len(line) + dropped + len(kept); got != lines*len(line)+len("the end\n") || !strings.HasPrefix(kept, line) || !strings.HasSuffix(kept, line+"the end\n") {
		t.Errorf("%d bytes were kept and %d dropped: %d in all", len(kept), dropped, got)
	}
}

// TestOutputIsSentAgain checks that a failed call is retried with the same sequence numbers, and loses nothing.
func TestOutputIsSentAgain(t *testing.T) {
	lost := 3
	box := &fakeOutputService{}
	box.fail = func(context.Context) error {
		if lost--; lost >= 0 {
			return &client.Error{Code: codes.Unavailable}
		}
		return nil
	}
	writes(t, box, func(begin func(string) *output) {
		o := begin("a")
		for i := range 5 {
			fmt.Fprintln(o, i)
			<-time.After(gatherOutput)
		}
		<-time.After(time.Second)
	})
	if text := box.text("a"); text != "0\n1\n2\n3\n4\n" {
		t.Errorf("got %q", text)
	}
}

// TestOutputIsRateLimited checks that an attempt that writes continuously causes a bounded number of bytes and calls.
func TestOutputIsRateLimited(t *testing.T) {
	box := &fakeOutputService{}
	const minutes = 10
	writes(t, box, func(begin func(string) *output) {
		o := begin("a")
		second := bytes.Repeat([]byte("some words of a program that says a lot\n"), 10_000)
		for range minutes * 60 {
			_, _ = o.Write(second)
			<-time.After(time.Second)
		}
		o.end()
	})
	if n := len(box.text("a")); n > burstOutput+(minutes*60+10)*steadyOutput || n < burstOutput/2 || box.calls > 1000 {
		t.Errorf("%d bytes were kept, by %d calls", n, box.calls)
	}
}

// TestOutputPausesForOlderServers checks that servers without the output service are rarely called.
func TestOutputPausesForOlderServers(t *testing.T) {
	box := &fakeOutputService{fail: func(context.Context) error { return &client.Error{Code: codes.Unimplemented} }}
	writes(t, box, func(begin func(string) *output) {
		for range 100 {
			o := begin("a")
			fmt.Fprintln(o, "x")
			<-time.After(disabledTime / 50)
			o.end()
		}
	})
	if box.calls > 3 {
		t.Errorf("they were called %d times in two minutes", box.calls)
	}
}

// TestTaskLoggerWritesToOutputAndLog checks both destinations of RawTask.Logger, and that it works for a task that has neither.
func TestTaskLoggerWritesToOutputAndLog(t *testing.T) {
	var out, log bytes.Buffer
	task := &RawTask{ID: "a", Kind: "k", Attempt: 2, log: slog.New(slog.NewTextHandler(&log, nil))}
	task.SetOutput(&out)
	task.Logger().Info("halfway", "percent", 50)
	if text := out.String(); !strings.Contains(text, "msg=halfway percent=50") || strings.Contains(text, "attempt") {
		t.Errorf("the output is %q", text)
	}
	if text := log.String(); !strings.Contains(text, "msg=halfway task=a kind=k attempt=2 percent=50") {
		t.Errorf("the log is %q", text)
	}
	new(RawTask).Logger().Info("to nobody")
}
