//go:build system

package e2e

import (
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Every field of NewTask that is not listed here must survive every way of copying a task.
var (
	// enqueueOnlyFields take effect at enqueue and are not stored with the task. A schedule's template keeps them.
	enqueueOnlyFields = []protoreflect.Name{"payload_json", "delay_seconds", "ttl_seconds", "unique_mode", "debounce_max_seconds", "former_kinds"}
	// placementFields tie one task to a time or to other tasks.
	placementFields = []protoreflect.Name{"run_at", "depends_on", "dependencies", "on_parent_failure", "ref", "batch_id", "added_by"}
)

// fillFields sets each field of m, except those to skip, to a value that is not its default. Strings start with prefix.
func fillFields(t *testing.T, m protoreflect.Message, prefix string, skip []protoreflect.Name) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		text := prefix + "." + string(f.Name())
		sample, known := map[protoreflect.Kind]any{
			protoreflect.StringKind: text, protoreflect.BytesKind: []byte(text), protoreflect.BoolKind: true,
			protoreflect.Uint32Kind: uint32(f.Number() + 1), protoreflect.DoubleKind: float64(f.Number() * f.Number() * f.Number()),
		}[f.Kind()]
		switch {
		case slices.Contains(skip, f.Name()):
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOf("key").MapKey(), protoreflect.ValueOf(text))
		case f.Message() != nil && !f.IsList():
			fillFields(t, m.Mutable(f).Message(), text, nil)
		case !known:
			t.Fatalf("no sample value for %s", f.FullName())
		case f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOf(sample))
		default:
			m.Set(f, protoreflect.ValueOf(sample))
		}
	}
}

// requireOptions checks that a task has every field that is set in want.
func requireOptions(t *testing.T, c *client.Client, after, id string, want *pb.NewTask) {
	t.Helper()
	out, err := pb.NewTaskServiceClient(c.Conn()).GetTask(t.Context(), &pb.GetTaskRequest{Id: id})
	if err != nil {
		t.Fatalf("after %s: %v", after, err)
	}
	got := out.GetTask()
	if left := got.GetUniqueWindowSeconds(); got.GetRetryOf() != "" && left > 0 && left < want.GetUniqueWindowSeconds() {
		got.UniqueWindowSeconds = want.GetUniqueWindowSeconds() // a retry gets the rest of the window
	}
	for f, value := range want.ProtoReflect().Range {
		stored := got.ProtoReflect().Descriptor().Fields().ByName(f.Name())
		if stored == nil || !got.ProtoReflect().Get(stored).Equal(value) {
			t.Fatalf("%s is lost after %s: %v", f.Name(), after, got)
		}
	}
}

func TestTaskOptionsSurvive(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), nil)
	c, ctx := connect(t, n), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	add := func(c *client.Client, task *pb.NewTask) string {
		out, err := pb.NewTaskServiceClient(c.Conn()).Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{task}})
		check(out, err)
		return out.GetResults()[0].GetTaskId()
	}
	newID := func(changes []client.Change, err error) string {
		t.Helper()
		check(changes, err)
		return changes[0].NewID
	}
	for _, without := range []protoreflect.Name{"sticky_key", "ordered"} { // these exclude each other
		want := &pb.NewTask{}
		fillFields(t, want.ProtoReflect(), "no-"+string(without), append(slices.Concat(enqueueOnlyFields, placementFields), without))
		memory := clienttest.NewMemory(t).Client()
		requireOptions(t, memory, "an enqueue in memory", add(memory, want), want)
		id := add(c, want)
		requireOptions(t, c, "an enqueue", id, want)

		file := filepath.Join(t.TempDir(), "tasks.jsonl")
		must(t, n, "task", "export", "--queue", want.GetQueue(), "--to", file)
		check(c.Delete(ctx, id))
		must(t, n, "backup", "import", file, "--yes")
		requireOptions(t, c, "an export and import by the CLI", id, want)

		info, err := c.Get(ctx, id)
		check(info, err)
		check(c.Delete(ctx, id))
		check(c.Import(ctx, []*client.TaskInfo{info}))
		requireOptions(t, c, "an import by the SDK", id, want)

		want.Payload = []byte("live")
		id = newID(c.Correct(ctx, client.Correction{ID: id, Payload: want.GetPayload()}))
		requireOptions(t, c, "the correction of a live task", id, want)

		check(c.Cancel(ctx, id))
		id = newID(c.Retry(ctx, id))
		requireOptions(t, c, "a retry", id, want)

		check(c.Cancel(ctx, id))
		want.Payload = []byte("finished")
		id = newID(c.Correct(ctx, client.Correction{ID: id, Payload: want.GetPayload()}))
		requireOptions(t, c, "the correction of a finished task", id, want)

		requireOptions(t, c, "a schedule's tick", triggerTemplate(t, c, want), want)
	}
}

// triggerTemplate stores a schedule for a task, checks that its template reads back unchanged, and returns the task of one tick.
func triggerTemplate(t *testing.T, c *client.Client, task *pb.NewTask) string {
	t.Helper()
	api, name := pb.NewScheduleServiceClient(c.Conn()), task.GetQueue()
	debounced, plain := proto.CloneOf(task), proto.CloneOf(task)
	debounced.UniqueMode, debounced.UniqueWindowSeconds = pb.UniqueMode_debounce, 0
	debounced.DelaySeconds, debounced.DebounceMaxSeconds, debounced.TtlSeconds = 1, 2, 3
	plain.UniqueMode = pb.UniqueMode_replace
	for _, template := range []*pb.NewTask{debounced, plain} {
		put := &pb.PutScheduleRequest{Name: name, Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: template}
		if _, err := api.PutSchedule(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		got, err := api.GetSchedule(t.Context(), &pb.GetScheduleRequest{Name: name})
		if err != nil || !proto.Equal(got.GetSchedule().GetTask(), template) {
			t.Fatalf("the template is %v, want %v; %v", got.GetSchedule().GetTask(), template, err)
		}
	}
	out, err := api.TriggerSchedule(t.Context(), &pb.TriggerScheduleRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return out.GetTaskId()
}
