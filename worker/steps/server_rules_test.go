package steps_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/keyring"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/steps"
)

// onReply is a configuration that passes each unary response through fn.
func onReply(fn func(reply any)) client.Config {
	return client.Config{DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			defer fn(reply)
			return invoke(ctx, method, req, reply, cc, o...)
		})}}
}

func TestEncryptedMailboxAndErrors(t *testing.T) {
	r := newRig(t, client.Config{Codec: newKeys(t)})
	var tr trace
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		card, _ := errors.AsType[*steps.StepFailedError](failing("card", &CardError{})(ctx))
		for i := 0; ; i++ {
			item, err := steps.Receive[string](ctx, fmt.Sprint("item/", i), "cart", 0)
			if errors.Is(err, steps.ErrTaskCancelled) {
				return errors.Join(err, tr.step(ctx, card.Code, 0))
			} else if err != nil {
				return err
			}
			_ = tr.step(ctx, string(t.Payload)+item, 0)
		}
	})
	cart := client.NewTask{Args: client.Raw("cart", []byte("+")), Options: []client.Option{client.Queue(r.queue), client.Unique("ada")}}
	var id string
	for i, item := range []string{"a", "a", "b"} {
		receipt, err := r.SendOrStart(t.Context(), cart, "cart", item, client.MessageID(item))
		if r.check(err); receipt.Started != (i == 0) || receipt.Duplicate != (i == 1) {
			t.Errorf("message %d: %+v", i, receipt)
		}
		id = receipt.TaskID
	}
	for !tr.has("+b") {
		r.until(id, "waiting_for_signal")
	}
	r.until(id, "waiting_for_signal")
	for mailbox, want := range map[string]int{"cart": 1, "other": 0} {
		list, _, err := r.Page(t.Context(), client.Query{Queue: r.queue, WaitingFor: mailbox})
		if r.check(err); len(list) != want {
			t.Errorf("%d tasks wait for %s, want %d", len(list), mailbox, want)
		}
	}
	stored, err := r.Steps(client.AsStored(t.Context()), id)
	r.check(err)
	for _, s := range stored {
		if s.Name == "card" && keyring.KeyID(s.ErrorDetail) == "" {
			t.Errorf("the error's detail is stored as %q, want it encrypted", s.ErrorDetail)
		}
	}
	_, err = r.CancelGracefully(t.Context(), time.Hour, id)
	r.check(err)
	if r.until(id, "cancelled"); fmt.Sprint(tr.words) != "[+a +b card_declined]" {
		t.Errorf("ran %v, want [+a +b card_declined]", tr.words)
	}
}

func TestResumeReadsOnlyWhatChanged(t *testing.T) {
	const turns, size = 60, 20_000
	var read atomic.Int64
	r := newRig(t, onReply(func(reply any) {
		if page, ok := reply.(*pb.ReadJournalResponse); ok {
			read.Add(int64(proto.Size(page)))
		}
	}))
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		for i := range turns {
			want := bytes.Repeat([]byte{byte(i)}, size)
			got, err := steps.Run(ctx, fmt.Sprint("llm/", i), func(context.Context) ([]byte, error) { return want, nil })
			if err = errors.Join(err, steps.Sleep(ctx, fmt.Sprint("pause/", i), time.Millisecond)); err != nil || !bytes.Equal(got, want) {
				return errors.Join(err, errors.New("wrong value"))
			}
		}
		return nil
	})
	if r.until(r.add("agent"), "completed"); read.Load() > 4*turns*size {
		t.Errorf("read %d bytes for a journal of %d", read.Load(), turns*size)
	}
}

// TestOverloadIsNotCharged gives the task one attempt.
func TestOverloadIsNotCharged(t *testing.T) {
	var tr trace
	r := newRig(t, onWrite(func(req *pb.WriteJournalRequest, send func() error) error {
		switch name := req.GetWrites()[0].GetName(); {
		case name == "pay" && tr.note("write") == 1:
			return &client.Error{Code: codes.ResourceExhausted, Reason: "no_memory"}
		case name == "child" && tr.note("spawn") == 1:
			return &client.Error{Code: codes.ResourceExhausted, Reason: "queue_full"}
		}
		return send()
	}))
	w := r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		_ = tr.step(ctx, "pay", 0)
		_, err := steps.Spawn[int](ctx, "child", square{}, client.Queue("nobody"))
		return err
	})
	if r.until(r.add("job"), "completed"); fmt.Sprint(tr.words) != "[pay write write spawn spawn]" || w.Stats().Snoozed != 1 {
		t.Errorf("ran %v with %+v, want one payment and one snooze", tr.words, w.Stats())
	}
}

func TestPauseStartsNoFurtherStep(t *testing.T) {
	var tr trace
	config := onReply(func(reply any) {
		if resp, ok := reply.(*pb.WriteJournalResponse); ok && len(resp.GetResults()) > 0 {
			resp.Results[0].PauseSeconds = 0.001
		}
	})
	r := newRig(t, onLease(config, func(task *pb.LeasedTask) {
		if !tr.has("start") {
			task.PauseSeconds = 0.001
		}
	}))
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		tr.note("start")
		return errors.Join(tr.step(ctx, "a", 0), tr.step(ctx, "b", 0))
	})
	if r.until(r.add("job"), "completed"); fmt.Sprint(tr.words) != "[start start a start b]" {
		t.Errorf("ran %v, want [start start a start b]", tr.words)
	}
}

func TestParentLearnsThatItsChildWasRetried(t *testing.T) {
	r := newRig(t, client.Config{})
	var tr trace
	r.work(2, func(ctx context.Context, t *worker.RawTask) error {
		if t.Kind == "child" {
			return worker.Permanent(tr.step(ctx, "pay", 1))
		}
		child, _ := steps.Spawn[[]byte](ctx, "child", client.Raw("child", nil))
		_, err := child.Result(ctx)
		if _, failed := errors.AsType[*steps.ChildFailedError](err); !failed {
			return err
		}
		if _, err := r.Retry(ctx, child.ID()); err != nil {
			return err
		}
		return tr.step(ctx, "compensate", 0)
	})
	if r.until(r.add("parent"), "completed"); fmt.Sprint(tr.words) != "[pay pay]" {
		t.Errorf("ran %v, want [pay pay]", tr.words)
	}
}

func TestScriptCompensatesAfterGracefulCancel(t *testing.T) {
	r, dir := newRig(t, client.Config{}), t.TempDir()
	binary, err := os.Getenv("ROWLOCK_BINARY"), error(nil)
	if binary == "" {
		binary, err = clienttest.Build(dir)
	}
	r.check(err)
	handler, err := exec.Handler(exec.Config{Dir: dir, Env: []string{"R=" + binary}, Command: `set -e
		trap 'code=$?; "$R" step sleep replay 1ms; "$R" step exec refund -- sh -c "echo $code >>refunds"; exit $code' EXIT
		"$R" step exec charge -- true
		"$R" step wait approval`})
	r.check(err)
	r.work(1, handler)
	id := r.add("job")
	r.until(id, "waiting_for_signal")
	_, err = r.CancelGracefully(t.Context(), time.Hour, id)
	r.check(err)
	r.until(id, "cancelled")
	if refunds, _ := os.ReadFile(filepath.Join(dir, "refunds")); string(refunds) != "122\n" {
		t.Errorf("refunded after the exit codes %q, want one 122", refunds)
	}
}

func TestImportKeepsMailboxAndKeys(t *testing.T) {
	r := newRig(t, client.Config{})
	var tr trace
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		turn, err := steps.Checkpoint(ctx, "turn", 0)
		for err == nil {
			if _, err = steps.Receive[int](ctx, "turn/item", "cart", 0); err == nil {
				tr.note(steps.IdempotencyKey(ctx, "turn/add"))
				err = turn.Save(ctx, turn.Value()+1, steps.Forget("turn/"))
			}
		}
		return err
	})
	id := r.add("job")
	send := func(messageID string) client.SignalReceipt {
		receipt, err := r.Send(t.Context(), id, "cart", 1, client.MessageID(messageID))
		r.check(err)
		return receipt
	}
	send("a")
	_, err := r.Import(t.Context(), []*client.TaskInfo{r.until(id, "waiting_for_signal")}, client.ReplaceExisting())
	if r.check(err); !send("a").Duplicate {
		t.Error("the imported task accepted a repeated message")
	}
	send("b")
	if r.until(id, "waiting_for_signal"); !tr.has(id + ".1/turn/add") {
		t.Errorf("used the keys %v, want the second in iteration 1", tr.words)
	}
}

// editedLeases passes each lease of a stream through edit.
type editedLeases struct {
	grpc.ClientStream
	edit func(*pb.LeasedTask)
}

func (s editedLeases) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	s.visit(m.(proto.Message).ProtoReflect())
	return err
}

// onLease extends a configuration to pass each lease through edit.
func onLease(config client.Config, edit func(*pb.LeasedTask)) client.Config {
	config.DialOptions = append(config.DialOptions, grpc.WithStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (
			grpc.ClientStream, error,
		) {
			stream, err := open(ctx, d, cc, method, o...)
			return editedLeases{stream, edit}, err
		}))
	return config
}

func (s editedLeases) visit(m protoreflect.Message) {
	if task, ok := m.Interface().(*pb.LeasedTask); ok {
		s.edit(task)
		return
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil, f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				s.visit(v.List().Get(i).Message())
			}
		default:
			s.visit(v.Message())
		}
		return true
	})
}
