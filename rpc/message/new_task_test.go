package message

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func manyLabels(n int) map[string]string {
	m := map[string]string{}
	for i := range n {
		m[fmt.Sprint("k", i)] = ""
	}
	return m
}

// The ticks of a frequent schedule can raise a run's attempt limit beyond what a request may set.
func TestGrownAttemptLimitIsImportedAndCopied(t *testing.T) {
	var out ImportItem
	run := &pb.Task{Id: task.ID(1).String(), Queue: "q", State: pb.Task_pending, MaxAttempts: 40_000}
	if err := ImportedTask(&out, run); err == nil {
		t.Error("a task without a schedule was imported with 40,000 attempts")
	}
	run.Schedule = "poll"
	if err := ImportedTask(&out, run); err != nil || out.MaxAttempts != maxAttempts {
		t.Errorf("got the limit %d and the error %v, want %d", out.MaxAttempts, err, maxAttempts)
	}
	if got := RetryOf(&task.Task{Schedule: "poll", MaxAttempts: 40_000}, 0).MaxAttempts; got != maxAttempts {
		t.Errorf("a copy has the limit %d, want %d", got, maxAttempts)
	}
}

// A task that an earlier version accepted can still be imported.
func TestImportAcceptsControlCharacters(t *testing.T) {
	var out ImportItem
	err := ImportedTask(&out, &pb.Task{Id: "0000000000001", Queue: "q", Kind: "a\nb", State: pb.Task_pending, Labels: map[string]string{"k": "a\nb"}, MaxAttempts: 1, EnqueuedAt: timestamppb.Now()})
	if err != nil || out.Kind != "a\nb" {
		t.Errorf("kind %q, %v", out.Kind, err)
	}
}

// Each invalid input is rejected with one sentence that names the field.
func TestInvalidTasksAreRejected(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	for name, c := range map[string]struct {
		task *pb.NewTask
		want string // a substring of the error
	}{
		"no queue":             {&pb.NewTask{}, "queue is required"},
		"queue with space":     {&pb.NewTask{Queue: "a b"}, `queue "a b" is not a valid queue name: 1 to 128 letters`},
		"queue begins badly":   {&pb.NewTask{Queue: "-a"}, `queue "-a" is not a valid queue name`},
		"long queue":           {&pb.NewTask{Queue: long(129)}, "queue \"xxx"},
		"large payload":        {&pb.NewTask{Queue: "q", Payload: make([]byte, 1<<20+1)}, "1048577 bytes, but may have at most 1048576: store"},
		"large JSON payload":   {&pb.NewTask{Queue: "q", PayloadJson: structpb.NewStringValue(long(1 << 20))}, "payload has 1048578 bytes"},
		"two payloads":         {&pb.NewTask{Queue: "q", Payload: []byte("x"), PayloadJson: structpb.NewBoolValue(true)}, "payload and payload_json are mutually exclusive"},
		"JSON without value":   {&pb.NewTask{Queue: "q", PayloadJson: &structpb.Value{}}, "payload_json is not valid JSON"},
		"JSON not a number":    {&pb.NewTask{Queue: "q", PayloadJson: structpb.NewNumberValue(math.NaN())}, "payload_json is not valid JSON"},
		"priority":             {&pb.NewTask{Queue: "q", Priority: proto.Uint32(10)}, "priority must be 0 to 9, not 10"},
		"negative delay":       {&pb.NewTask{Queue: "q", DelaySeconds: -1}, "delay_seconds must not be negative"},
		"delay not a number":   {&pb.NewTask{Queue: "q", DelaySeconds: math.NaN()}, "delay_seconds must not be negative"},
		"endless delay":        {&pb.NewTask{Queue: "q", DelaySeconds: math.Inf(1)}, "delay_seconds must not exceed 100 years"},
		"delay and run_at":     {&pb.NewTask{Queue: "q", DelaySeconds: 1, RunAt: timestamppb.Now()}, "delay_seconds and run_at are mutually exclusive"},
		"run_at before 1970":   {&pb.NewTask{Queue: "q", RunAt: timestamppb.New(time.Unix(-5, 0))}, "run_at must be between the years"},
		"run_at no time":       {&pb.NewTask{Queue: "q", RunAt: &timestamppb.Timestamp{Nanos: -1}}, "run_at must be between the years"},
		"negative timeout":     {&pb.NewTask{Queue: "q", TimeoutSeconds: -1}, "timeout_seconds must not be negative"},
		"negative ttl":         {&pb.NewTask{Queue: "q", TtlSeconds: -1}, "ttl_seconds must not be negative"},
		"many attempts":        {&pb.NewTask{Queue: "q", MaxAttempts: 10_001}, "max_attempts must be at most 10000"},
		"many deaths":          {&pb.NewTask{Queue: "q", MaxWorkerDeaths: 101}, "max_worker_deaths must be at most 100"},
		"long unique key":      {&pb.NewTask{Queue: "q", UniqueKey: long(257)}, "unique_key has 257 bytes, but may have at most 256"},
		"unknown unique mode":  {&pb.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: 9}, "unique_mode 9 is unknown"},
		"mode without key":     {&pb.NewTask{Queue: "q", UniqueMode: pb.UniqueMode_replace}, "unique_key is required"},
		"window without key":   {&pb.NewTask{Queue: "q", UniqueWindowSeconds: 1}, "unique_key is required"},
		"negative window":      {&pb.NewTask{Queue: "q", UniqueKey: "k", UniqueWindowSeconds: -1}, "unique_window_seconds must not be negative"},
		"long kind":            {&pb.NewTask{Queue: "q", Kind: long(129)}, "kind has 129 bytes"},
		"long singleton key":   {&pb.NewTask{Queue: "q", SingletonKey: long(257)}, "singleton_key has 257 bytes, but may have at most 256"},
		"long sticky key":      {&pb.NewTask{Queue: "q", StickyKey: long(257)}, "sticky_key has 257 bytes, but may have at most 256"},
		"empty requirement":    {&pb.NewTask{Queue: "q", Require: map[string]string{"": "x"}}, "require has an empty key"},
		"many requirements":    {&pb.NewTask{Queue: "q", Require: manyLabels(65)}, "require has 65 labels"},
		"long fair key":        {&pb.NewTask{Queue: "q", FairKey: long(129)}, "fair_key has 129 bytes"},
		"long trace context":   {&pb.NewTask{Queue: "q", TraceContext: long(513)}, "trace_context has 513 bytes"},
		"many labels":          {&pb.NewTask{Queue: "q", Labels: manyLabels(33)}, "labels has 33 labels, but may have at most 32"},
		"long label key":       {&pb.NewTask{Queue: "q", Labels: map[string]string{long(64): ""}}, "a key may have at most 63 bytes"},
		"empty label key":      {&pb.NewTask{Queue: "q", Labels: map[string]string{"": "v"}}, "labels has an empty key"},
		"long label":           {&pb.NewTask{Queue: "q", Labels: map[string]string{"k": long(257)}}, `labels["k"] has 257 bytes`},
		"negative backoff":     {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{InitialSeconds: -1}}, "backoff.initial_seconds must not be negative"},
		"backoff upside down":  {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{InitialSeconds: 5, MaximumSeconds: 1}}, "backoff.maximum_seconds must not be below"},
		"multiplier":           {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{Multiplier: 0.5}}, "backoff.multiplier must be 1 to 1000"},
		"multiplier not a num": {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{Multiplier: math.NaN()}}, "backoff.multiplier must be 1 to 1000"},
		"many delays":          {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{DelaysSeconds: make([]float64, 51)}}, "backoff.delays_seconds has 51 delays"},
		"negative delays":      {&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{DelaysSeconds: []float64{-1}}}, "backoff.delays_seconds must not be negative"},
		"line end in kind":     {&pb.NewTask{Queue: "q", Kind: "send\n"}, `kind "send\n" has a control character`},
		"tab in a key":         {&pb.NewTask{Queue: "q", UniqueKey: "a\tb"}, `unique_key "a\tb" has a control character`},
		"control in a label":   {&pb.NewTask{Queue: "q", Labels: map[string]string{"k": "a\u0085"}}, `labels["k"] "a\u0085" has a control character`},
		"control in a key":     {&pb.NewTask{Queue: "q", Require: map[string]string{"k\x00": "a"}}, `require["k\x00"] "a" has a control character`},
		"bad parent":           {&pb.NewTask{Queue: "q", DependsOn: []string{"nope"}}, `depends_on[0] "nope" is not a task ID`},
		"many parents":         {&pb.NewTask{Queue: "q", DependsOn: make([]string, 101)}, "depends_on has 101 IDs"},
	} {
		_, err := NewTasks([]*pb.NewTask{c.task})
		s := fault.Status(err)
		if s.Code() != codes.InvalidArgument || !strings.Contains(s.Message(), c.want) || strings.Contains(s.Message(), "\n") {
			t.Errorf("%s: %v", name, err)
		}
		_, err = NewTasks([]*pb.NewTask{{Queue: "good"}, c.task})
		if err == nil || !strings.HasPrefix(err.Error(), "tasks[1].") {
			t.Errorf("%s, as the second: %v", name, err)
		}
	}
}

func TestBatchBounds(t *testing.T) {
	for name, c := range map[string]struct {
		tasks []*pb.NewTask
		want  string
	}{
		"empty":    {nil, "tasks is required"},
		"too many": {queued(10_001, "q"), "tasks has 10001 tasks, but may have at most 10000"},
		"too large": {func() []*pb.NewTask {
			list := queued(17, "q")
			for _, x := range list {
				x.Payload = make([]byte, 250<<10)
			}
			return list
		}(), "tasks has 4352034 bytes, but may have at most 4194304"},
	} {
		if _, err := NewTasks(c.tasks); err == nil || err.Error() != c.want && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Every field of a task is converted without loss.
func TestNewTask(t *testing.T) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 6000, time.UTC)
	in := &pb.NewTask{
		Queue: "Q.1_a-b", Kind: "k", Payload: []byte("p"), Priority: proto.Uint32(0), RunAt: timestamppb.New(at), MaxAttempts: 3,
		MaxWorkerDeaths: 2, TimeoutSeconds: 1.5, TtlSeconds: 0.0000001, UniqueKey: "u", UniqueMode: pb.UniqueMode_replace,
		UniqueWindowSeconds: 60, FairKey: "f", Labels: map[string]string{"b": "2", "a": "1"}, TraceContext: "t",
		Backoff: &pb.Backoff{InitialSeconds: 1, MaximumSeconds: 10, Multiplier: 1.5, DelaysSeconds: []float64{1, 2}},
	}
	want := task.NewTask{
		Queue: "Q.1_a-b", Kind: "k", Payload: []byte("p"), Priority: 0, RunAt: at.UnixMicro(), MaxAttempts: 3, MaxWorkerDeaths: 2,
		Timeout: 1_500_000, TTL: 1, UniqueKey: "u", UniqueMode: task.UniqueReplace, UniqueWindow: 60_000_000, FairKey: "f",
		Labels: []task.Label{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}}, TraceContext: "t",
		Backoff: task.Backoff{Initial: 1_000_000, Maximum: 10_000_000, Multiplier: 1500, Delays: []task.Duration{1_000_000, 2_000_000}},
	}
	got, err := NewTasks([]*pb.NewTask{in})
	if err != nil || fmt.Sprintf("%+v", got[0]) != fmt.Sprintf("%+v", want) {
		t.Errorf("%v\n got %+v\nwant %+v", err, got[0], want)
	}
	value, err := structpb.NewValue(map[string]any{"b": []any{1.0, 2.5, nil, "<&>"}, "a": true, "big": 1e21})
	if err != nil {
		t.Fatal(err)
	}
	got, err = NewTasks([]*pb.NewTask{{Queue: "q", PayloadJson: value}})
	if err != nil || string(got[0].Payload) != `{"a":true,"b":[1,2.5,null,"<&>"],"big":1e+21}` || got[0].Priority != protocol.DefaultPriority {
		t.Errorf("JSON payload: %v, %s", err, got[0].Payload)
	}
}

func TestQueueNames(t *testing.T) {
	for name, want := range map[string]bool{
		"a": true, "A.b_c-9": true, strings.Repeat("x", 128): true, "9": true,
		"": false, ".a": false, "_": false, "a/b": false, "ä": false, "a\n": false, strings.Repeat("x", 129): false,
	} {
		if ValidQueue(name) != want {
			t.Errorf("%q: %v", name, !want)
		}
	}
}

// queued returns n small tasks for a queue.
func queued(n int, queue string) []*pb.NewTask {
	list := make([]*pb.NewTask, n)
	for i := range list {
		list[i] = &pb.NewTask{Queue: queue, Kind: "k"}
	}
	return list
}
