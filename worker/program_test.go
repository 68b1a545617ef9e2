package worker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// program simulates a careless application. It reuses buffers and maps, passes invalid UTF-8, cancels calls, repeats calls with request
// IDs, and has handlers that fail in many ways.
type program struct {
	t       *testing.T
	client  *client.Client
	buffers sync.Pool
}

const programQueue = "program"

// handle makes the first attempt of most tasks fail, in several ways.
func (p *program) handle(ctx context.Context, t *worker.RawTask) error {
	t.Labels["seen"] = "yes"
	t.Progress(50, "caf\xe9")
	if t.Attempt == 1 {
		switch len(t.Payload) % 6 {
		case 0:
			panic(t)
		case 1:
			runtime.Goexit()
		case 2:
			var e *fs.PathError
			return e
		case 3:
			late := t.Payload
			go func() { t.Progress(99, string(late)) }() // outlives the attempt
			return errors.New(strings.Repeat("\xff", 10_000))
		}
	}
	buf, _ := p.buffers.Get().(*bytes.Buffer)
	defer p.buffers.Put(buf)
	buf.Reset()
	buf.Write(bytes.Repeat(t.Payload, 100))
	if err := t.SetResult(buf.Bytes()); err != nil {
		return err
	}
	t.ID, t.Token = "", 0
	return ctx.Err()
}

// produce enqueues tasks from reused buffers and maps, and returns the expected results by task ID.
func (p *program) produce(ctx context.Context, name string) map[string]string {
	want := map[string]string{}
	buf, labels := make([]byte, 0, 100), map[string]string{}
	quick := client.Backoff(client.BackoffPolicy{Initial: time.Millisecond, Maximum: time.Millisecond, Multiplier: 1})
	for i := range 30 {
		buf = fmt.Appendf(buf[:0], "%s %d %s", name, i, strings.Repeat("x", i%6))
		labels["name"] = string(buf)
		args, options := client.Raw("k", buf), []client.Option{client.Queue(programQueue), client.Labels(labels), quick}
		gone, cancel := context.WithTimeout(ctx, time.Duration(i)*100*time.Microsecond)
		_, _ = p.client.Enqueue(gone, client.Raw("k", buf), client.Queue("nobody")) // any outcome is acceptable
		cancel()
		if _, err := p.client.Enqueue(ctx, args, append(options, client.Unique("caf\xe9"))...); !errors.Is(err, client.ErrInvalid) {
			p.t.Errorf("a key with invalid UTF-8: got %v, want ErrInvalid", err)
		}
		named := client.WithRequestID(ctx, string(buf))
		first, err := p.client.Enqueue(named, args, options...)
		again, errAgain := p.client.Enqueue(named, args, options...)
		if err != nil || errAgain != nil || first.ID != again.ID {
			p.t.Errorf("a call that was repeated: %v %v, %v %v", first.ID, err, again.ID, errAgain)
		}
		want[first.ID] = strings.Repeat(string(buf), 100)
		clear(labels)
		copy(buf, "overwritten")
	}
	return want
}

// TestCarelessProgramGetsCorrectResults runs all of program's behaviors concurrently. It is most useful with the race detector.
func TestCarelessProgramGetsCorrectResults(t *testing.T) {
	c := connect()
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	p := &program{t: t, client: c, buffers: sync.Pool{New: func() any { return new(bytes.Buffer) }}}
	config := worker.Config{
		Queues: map[string]int{programQueue: 1}, Labels: map[string]string{"site": "here"},
		Logger: slog.New(slog.DiscardHandler),
	}
	var stops []func()
	for range 2 {
		w, err := worker.New(c, config)
		if err != nil {
			t.Fatal(err)
		}
		config.Labels["site"] = "elsewhere"
		w.HandleFunc(worker.AnyKind, p.handle)
		stops = append(stops, start(w))
	}
	var calls sync.WaitGroup
	calls.Go(func() { p.operate(ctx) })
	for i := range 4 {
		calls.Go(func() {
			for id, want := range p.produce(ctx, fmt.Sprint("producer ", i)) {
				info, err := c.Wait(ctx, id)
				if err != nil || string(info.Result) != want {
					t.Errorf("task %s: %v, result %.50q, want %.50q", id, err, info.Result, want)
				}
			}
		})
	}
	calls.Wait()
	for _, stop := range stops {
		stop()
	}
}

// operate makes other kinds of calls, and repeats some of them with the same request ID.
func (p *program) operate(ctx context.Context) {
	graph := client.NewGraph("g").Add("a", client.Raw("k", []byte("aaa ")), client.Queue("nobody")).
		Add("b", client.Raw("k", nil), client.Queue("nobody"), client.After("a"))
	named := client.WithRequestID(ctx, "program's graph")
	first, err := p.client.Workflows().Enqueue(named, graph)
	again, errAgain := p.client.Workflows().Enqueue(named, graph)
	if err != nil || errAgain != nil || first.WorkflowID != again.WorkflowID {
		p.t.Errorf("a graph that was repeated: %v %v, %v %v", first, err, again, errAgain)
	}
	named = client.WithRequestID(ctx, "program's batch")
	one, err := p.client.Batches().Create(named, client.NewBatch{Name: "b"})
	two, errAgain := p.client.Batches().Create(named, client.NewBatch{Name: "b"})
	if err != nil || errAgain != nil || one.ID != two.ID {
		p.t.Errorf("a batch that was repeated: %v %v, %v %v", one, err, two, errAgain)
	}
	if _, err := p.client.Queues().Set(ctx, "nobody", client.QueueSettings{MaxAttempts: 3}); err != nil {
		p.t.Error(err)
	}
	if _, err := p.client.Queues().Purge(ctx, "nobody"); err != nil {
		p.t.Error(err)
	}
}
