package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const odd = "caf\xe9"

// textOptions returns one option for each string field of a task. Each option sets its field to invalid UTF-8.
func textOptions(m protoreflect.MessageDescriptor, set func(protoreflect.Message) protoreflect.Message) map[string]client.Option {
	options := map[string]client.Option{}
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		value := protoreflect.ValueOfString(odd)
		put := func(change func(protoreflect.Message)) client.Option {
			return func(t *rowlockv1.NewTask) { change(set(t.ProtoReflect())) }
		}
		name := string(f.FullName())
		switch {
		case f.IsMap() && f.MapKey().Kind() == protoreflect.StringKind:
			options[name+" key"] = put(func(m protoreflect.Message) { m.Mutable(f).Map().Set(value.MapKey(), protoreflect.ValueOfString("v")) })
			options[name+" value"] = put(func(m protoreflect.Message) {
				m.Mutable(f).Map().Set(protoreflect.ValueOfString("k").MapKey(), value)
			})
		case f.Kind() == protoreflect.StringKind && f.IsList():
			options[name] = put(func(m protoreflect.Message) { m.Mutable(f).List().Append(value) })
		case f.Kind() == protoreflect.StringKind:
			options[name] = put(func(m protoreflect.Message) { m.Set(f, value) })
		case f.Kind() == protoreflect.MessageKind && f.IsList():
			for k, o := range textOptions(f.Message(), func(m protoreflect.Message) protoreflect.Message {
				return m.Mutable(f).List().AppendMutable().Message()
			}) {
				options[k] = o
			}
		}
	}
	return options
}

// TestInvalidUTF8FailsOnlyItsCaller checks that a task with invalid UTF-8 in any field is refused without affecting concurrent calls.
func TestInvalidUTF8FailsOnlyItsCaller(t *testing.T) {
	f := startFake(t)
	arrived, release := make(chan struct{}, 8), make(chan struct{})
	f.before = func(*rowlockv1.EnqueueRequest) error {
		arrived <- struct{}{}
		<-release
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1})
	var calls sync.WaitGroup
	good := func(kind string) {
		if _, err := c.Enqueue(t.Context(), raw(kind)); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
	calls.Go(func() { good("first") })
	<-arrived
	options := textOptions((&rowlockv1.NewTask{}).ProtoReflect().Descriptor(), func(m protoreflect.Message) protoreflect.Message { return m })
	if len(options) < 12 {
		t.Fatalf("only %d texts were found", len(options))
	}
	for name, option := range options {
		calls.Go(func() { good("beside " + name) })
		_, err := c.Enqueue(t.Context(), raw("odd"), option)
		if !errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
	_, err := c.EnqueueMany(t.Context(), []client.NewTask{{Args: raw("one of many")}, {Args: raw("odd"), Options: []client.Option{client.Unique(odd)}}})
	if !errors.Is(err, client.ErrInvalid) {
		t.Errorf("EnqueueMany: got %v, want ErrInvalid", err)
	}
	close(release)
	calls.Wait()
	if n := f.count("odd") + f.count("one of many"); n != 0 {
		t.Errorf("%d tasks were sent", n)
	}
}

// TestInvalidUTF8IsRefusedLocally checks that other calls also refuse invalid UTF-8 without contacting a server.
func TestInvalidUTF8IsRefusedLocally(t *testing.T) {
	c := newClient(t, client.Config{Addrs: []string{deadAddr(t)}, RetryFor: -1})
	for name, err := range map[string]error{
		"Get":      second(c.Get(t.Context(), odd)),
		"Cancel":   second(c.Cancel(t.Context(), "0000000000001", odd)),
		"Pause":    c.Queues().Pause(t.Context(), odd),
		"Workflow": second(c.Workflows().Enqueue(t.Context(), client.NewGraph("g").Add("a", raw("a"), client.Label("k", odd)))),
		"Raw": second(rowlockv1.NewTaskServiceClient(c.Conn()).Enqueue(t.Context(), &rowlockv1.EnqueueRequest{
			Tasks: []*rowlockv1.NewTask{{Queue: "a"}, {Queue: "a", Kind: odd}},
		})),
		"Batch": second(c.Batches().Create(t.Context(), client.NewBatch{OnDeath: &client.NewTask{Args: raw(odd)}})),
	} {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
	if x, err := client.New(client.Config{Name: odd}); err == nil {
		t.Errorf("New accepted an invalid name (Close: %v)", x.Close())
	}
}

func second[T any](_ T, err error) error { return err }

// TestBuffersAreCopied checks that a caller can reuse its buffers immediately, even while a request is being retried or before options are
// applied.
func TestBuffersAreCopied(t *testing.T) {
	f := startFake(t)
	lost, release := make(chan struct{}, 1), make(chan struct{})
	var payloads sync.Map
	f.before = func(r *rowlockv1.EnqueueRequest) error {
		for _, task := range r.GetTasks() {
			payloads.Store(string(task.GetPayload()), proto.Clone(task))
		}
		select {
		case lost <- struct{}{}:
			return status.Error(codes.Unavailable, "lost")
		default:
			<-release
			return nil
		}
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1})
	buf := []byte("first payload")
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	args := client.Raw("a", buf)
	go func() {
		_, err := c.Enqueue(ctx, args)
		result <- err
	}()
	eventually.True(t, "the request has left", func() bool { return len(lost) == 1 })
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
	copy(buf, "other")
	close(release)

	labels, ids := map[string]string{}, make([]string, 1)
	tasks := make([]client.NewTask, 100)
	for i := range tasks {
		buf = fmt.Appendf(buf[:0], "payload %d", i)
		labels["n"], ids[0] = string(buf), string(buf)
		tasks[i] = client.NewTask{Args: client.Raw("b", buf), Options: []client.Option{client.Labels(labels), client.DependsOn(ids...), client.DependsOnEnd(ids...)}}
	}
	if _, err := c.EnqueueMany(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	for i := range tasks {
		want := fmt.Sprint("payload ", i)
		got, ok := payloads.Load(want)
		if !ok {
			t.Fatalf("%q didn't arrive", want)
		}
		task, _ := got.(*rowlockv1.NewTask)
		if task.GetLabels()["n"] != want || task.GetDependsOn()[0] != want || task.GetDependencies()[0].GetTaskId() != want {
			t.Errorf("%q arrived with another task's options: %v", want, task)
		}
	}
	payloads.Range(func(payload, _ any) bool {
		if s, _ := payload.(string); s[:5] == "other" {
			t.Errorf("a payload was sent that was never given: %q", s)
		}
		return true
	})
}
