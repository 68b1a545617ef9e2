package steps_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"google.golang.org/grpc"
)

// onRequest returns options that pass each request to fn before it is sent, unless fn returns an error.
func onRequest(fn func(req any) error) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			if err := fn(req); err != nil {
				return err
			}
			return invoke(ctx, method, req, reply, cc, o...)
		})}
}

// transcript reads the stream of a step, and describes its events and the reason of its error. It signals seen for each text.
func (r *rig) transcript(id, step string, seen chan<- struct{}) (text string) {
	for e, err := range r.Stream(r.t.Context(), id, step, "") {
		if refusal, ok := errors.AsType[*client.Error](err); ok {
			return text + refusal.Reason
		}
		if r.check(err); e.Type == client.StreamText {
			text += e.Text
			seen <- struct{}{}
		} else {
			text += "[" + string(e.Type) + string(e.Result.Value) + "]"
		}
	}
	return text
}

// TestEncryptedStream streams a step in its second iteration. The step is retried, and later replayed.
func TestEncryptedStream(t *testing.T) {
	var sent atomic.Int32
	r := newRig(t, client.Config{Codec: newKeys(t), DialOptions: onRequest(func(req any) error {
		if req, ok := req.(*pb.WriteStreamRequest); ok {
			if sent.Add(1); strings.Contains(req.String(), "try") {
				t.Errorf("sent in plain text: %v", req)
			}
		}
		return nil
	})})
	seen, words := make(chan struct{}), []string{"first try", "second try"}
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		io.WriteString(steps.Stream(ctx), "outside a step")
		turn, err := steps.Checkpoint(ctx, "turn", 0)
		if err != nil {
			return err
		}
		if turn.Value() == 0 {
			err = errors.Join(steps.Exec(ctx, "answer", func(context.Context) error { return nil }), turn.Save(ctx, 1, steps.Forget("answer")))
		}
		if err != nil {
			return err
		}
		_, err = steps.Run(ctx, "answer", func(ctx context.Context) (string, error) {
			io.WriteString(steps.Stream(ctx), words[0])
			<-seen
			if words = words[1:]; len(words) > 0 {
				return "", errors.New("busy")
			}
			return "done", nil
		}, steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Millisecond}}))
		if err == nil {
			_, err = steps.Wait[any](ctx, "replay", 0)
		}
		return err
	})
	id := r.add("job")
	_, err := r.WaitForCheckpoint(t.Context(), id, "turn", 0)
	r.check(err)
	if got, want := r.transcript(id, "answer", seen), `first try[restart]second try[result"done"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	r.until(id, "waiting_for_signal")
	before := sent.Load()
	_, err = r.Signal(t.Context(), id, "replay", nil)
	r.check(err)
	if r.until(id, "completed"); sent.Load() != before {
		t.Error("the replay has sent text")
	}
	for piece, err := range r.Output(t.Context(), client.OutputQuery{TaskID: id}) {
		if err != nil || string(piece.Data) != "rowlock: step \"answer\" failed: busy\n" {
			t.Errorf("the task has output: %v, %v", piece, err)
		}
	}
}

func TestStreamEnds(t *testing.T) {
	r := newRig(t, client.Config{Codec: newKeys(t)})
	id := r.add("job")
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		_, err := steps.Run(ctx, "small", func(context.Context) (int, error) { return 1, nil })
		_, _ = steps.Run(ctx, "large", func(context.Context) (string, error) { return strings.Repeat("x", 300), nil })
		_ = steps.Exec(ctx, "fails", func(context.Context) error { return errors.New("no") }, steps.MaxAttempts(1))
		return err
	})
	for _, c := range [][2]string{{"small", "[result1]"}, {"fails", "step_failed"}, {"never", "task_ended"}, {"large", "value_omitted"}} {
		if got := r.transcript(id, c[0], nil); got != c[1] {
			t.Errorf("%s: got %s, want %s", c[0], got, c[1])
		}
	}
}
