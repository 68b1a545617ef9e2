package rpc

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

var boundarySeed = flag.Uint64("boundary-seed", 1, "seed of TestBoundaryValues")

// boundaryTemplates are valid requests. $TASK is a new task, $ID a waiting task, $LEASE a held lease and $FREE an unused ID.
var boundaryTemplates = [][2]string{
	{"TaskService.ImportTasks", `{"tasks":[{"id":$FREE,"queue":$QUEUE,"state":"pending","backoff":{"delays_seconds":[1]}}]}`},
	{"TaskService.ImportTasks", `{"tasks":[{"id":$ID,"queue":$QUEUE,"state":"pending","unique_key":"k"}],"on_conflict":"replace"}`},
	{"TaskService.Enqueue", `{"tasks":[$TASK]}`},
	{"TaskService.Enqueue", `{"tasks":[{"queue":$QUEUE,"unique_key":"k","singleton_key":"k","fair_key":"k","depends_on":[$ID]}]}`},
	{"TaskService.CorrectTasks", `{"corrections":[{"id":$ID,"priority":1}]}`},
	{"TaskService.RescheduleTask", `{"id":$ID,"priority":1}`},
	{"TaskService.MoveTasks", `{"ids":[$ID],"queue":"q"}`},
	{"TaskService.RetryTasks", `{"ids":[$ID]}`},
	{"TaskService.CancelTasks", `{"ids":[$ID]}`},
	{"TaskService.DeleteTasks", `{"ids":[$ID]}`},
	{"TaskService.ResetTasks", `{"ids":[$ID]}`},
	{"QueueService.SetQueue", `{"name":$QUEUE,"settings":{"rate":{"tasks":9,"per_seconds":1},"key_rate":{"tasks":9,"per_seconds":1}}}`},
	{"WorkflowService.EnqueueGraph", `{"tasks":[{"queue":$QUEUE,"ref":"a"},{"queue":$QUEUE,"ref":"b","dependencies":[{"ref":"a"}]}]}`},
	{"BatchService.CreateBatch", `{"on_complete":$TASK}`},
	{"ScheduleService.PutSchedule", `{"name":$QUEUE,"spec":{"expression":"0 0 1 * *"},"task":$TASK}`},
	{"ScheduleService.BackfillSchedule", `{"name":"s","from":"1999-01-01T00:00:00Z","to":"1999-03-01T00:00:00Z","max_ticks":5}`},
	{"OperationService.StartOperation", `{"action":"retry","selection":{"queue":$QUEUE,"states":["scheduled"]}}`},
	{"WorkerService.OpenSession", `{"worker":{"worker_id":"w","queues":[{"queue":$QUEUE}]}}`},
	{"WorkerService.Heartbeat", `{"session_id":$SESSION,"held":[{$LEASE}],"progress":[{$LEASE}]}`},
	{"WorkerService.Exchange", `{"session_id":$SESSION,"outcomes":[{$LEASE,"crashed":"m"}]}`},
	{"WorkerService.Complete", `{$LEASE}`},
	{"WorkerService.Fail", `{$LEASE,"failure":{"message":"m"}}`},
	{"StepService.WriteJournal", `{"writes":[{$LEASE,"kind":"checkpoint","name":"n"}]}`},
	{"StepService.WriteJournal", `{"writes":[{$LEASE,"kind":"sleep","name":"n","seconds":9}]}`},
	{"StepService.WriteJournal", `{"writes":[{$LEASE,"kind":"child","name":"n","child":$TASK}]}`},
	{"StepService.Suspend", `{$LEASE,"suspension":{}}`},
	{"StepService.SignalTask", `{"task_id":$ID,"name":"n"}`},
	{"WorkerService.Snooze", `{$LEASE,"delay_seconds":1}`},
}

func protoValues[T any](values ...T) (all []protoreflect.Value) {
	for _, v := range values {
		all = append(all, protoreflect.ValueOf(v))
	}
	return all
}

// boundariesOf returns values at the edges of the integer widths, time ranges and lengths that the state machine uses.
func boundariesOf(f protoreflect.FieldDescriptor) []protoreflect.Value {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoValues(true)
	case protoreflect.EnumKind:
		return protoValues[protoreflect.EnumNumber](-1, 1, 2, 3, 4, 7, 256)
	case protoreflect.Uint32Kind:
		return protoValues[uint32](0, 1, 9, 255, 256, 1000, 65534, 65535, 65536, math.MaxUint32)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoValues[uint64](0, 1, 1<<32, math.MaxInt64, math.MaxUint64)
	case protoreflect.Int32Kind:
		return protoValues[int32](-1, 999_999_999)
	case protoreflect.Int64Kind:
		return protoValues[int64](-62135596800, 1, 1<<32, math.MaxInt64/1_000_000_000+1, 253402300799, math.MaxInt64)
	case protoreflect.DoubleKind:
		return protoValues(-1, 1e-9, 1e-6, 1, 100, 86400, 1<<32/1e3, 10*365*86400, 100*365*86400, 1<<63/1e6, math.Inf(1), math.NaN())
	case protoreflect.StringKind:
		return protoValues("", "k", "\x00", strings.Repeat("q", 128), strings.Repeat("q", 256), strings.Repeat("é", 1<<15), "FZZZZZZZZZZZZ")
	case protoreflect.BytesKind:
		return protoValues([]byte{0xff}, make([]byte, 64<<10), make([]byte, 1<<20))
	default:
		return nil
	}
}

// fieldChange sets the field at a path to a value.
type fieldChange struct {
	path  []protoreflect.FieldDescriptor
	value protoreflect.Value
}

// fieldChanges pairs each field of a message, down to a depth of three, with each of its boundary values.
func fieldChanges(d protoreflect.MessageDescriptor, prefix []protoreflect.FieldDescriptor) (all []fieldChange) {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		path := append(slices.Clip(prefix), f)
		if f.IsMap() {
			f = f.MapValue()
		} else if f.Message() != nil && len(path) < 3 {
			all = append(all, fieldChanges(f.Message(), path)...)
		}
		for _, v := range boundariesOf(f) {
			all = append(all, fieldChange{path, v})
		}
	}
	return all
}

func (c fieldChange) apply(m protoreflect.Message) {
	for _, f := range c.path {
		switch {
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOf("k").MapKey(), c.value)
		case f.IsList() && f.Message() != nil:
			if m.Get(f).List().Len() == 0 {
				m.Mutable(f).List().AppendMutable()
			}
			m = m.Get(f).List().Get(0).Message()
		case f.IsList():
			m.Clear(f)
			m.Mutable(f).List().Append(c.value)
		case f.Message() != nil:
			m = m.Mutable(f).Message()
		default:
			m.Set(f, c.value)
		}
	}
}

// boundaryCase is a template with some fields changed.
type boundaryCase struct {
	method   protoreflect.MethodDescriptor
	template string
	changes  []fieldChange
}

// boundaryCases returns every single change, and as many random pairs, in random order. In a short run, it returns a sample that includes
// every 32-bit field of an import, because these set the narrow counters.
func boundaryCases(t *testing.T, r *rand.Rand) (cases []boundaryCase) {
	for i, template := range boundaryTemplates {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("rowlock.v1." + template[0]))
		if err != nil {
			t.Fatal(err)
		}
		method := d.(protoreflect.MethodDescriptor)
		cases = append(cases, boundaryCase{method, template[1], nil})
		changes := fieldChanges(method.Input(), nil)
		for _, c := range changes {
			if _, narrow := c.value.Interface().(uint32); !suite.Long() && (i > 0 || !narrow) && r.IntN(20) > 0 {
				continue
			}
			pair := []fieldChange{c, changes[r.IntN(len(changes))]}
			cases = append(cases, boundaryCase{method, template[1], pair[:1]}, boundaryCase{method, template[1], pair})
		}
	}
	r.Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })
	return cases
}

// TestBoundaryValues sends requests with boundary values to a real member, fails and retries the resulting tasks, and restarts the member
// 40 days later so that its timers fire. Whatever the API accepts must be applied without a panic, keep every invariant, and load from
// the state file with the same hash.
func TestBoundaryValues(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		cases := boundaryCases(t, rand.New(rand.NewPCG(*boundarySeed, 0)))
		accepted := 0
		for round := range slices.Chunk(cases, 500) {
			dir := t.TempDir()
			m := startIn(t, dir)
			_, err := m.Node.Propose(m.Ctx(), &task.AdvanceCounters{Spare: uint64(len(round))}) // leaves IDs for $FREE
			if err == nil {
				_, err = pb.NewScheduleServiceClient(m.Conn).PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
					Name: "s", Spec: &pb.ScheduleSpec{Expression: "0 0 1 * *"}, Task: &pb.NewTask{Queue: "q"},
				})
			}
			m.Check(err)
			w := newBoundaryWorker(m)
			for i, c := range round {
				if w.send(c, i) {
					accepted++
					w.failTasks()
				}
			}
			w.checkAndStop()
			w = newBoundaryWorker(startIn(t, dir, func(c *rpctest.Config) {
				c.Node.Now = func() time.Time { return time.Now().AddDate(0, 0, 40) }
			}))
			_, err = w.Node.Propose(w.Ctx(), &task.Tick{})
			w.Check(err)
			w.failTasks()
			w.checkAndStop()
		}
		t.Logf("seed %d: the API accepted %d of %d requests", *boundarySeed, accepted, len(cases))
		if accepted < len(cases)/10 {
			t.Error("too few requests reached the state machine")
		}
	})
}

// boundaryWorker is a member with a worker session for all queues of the test.
type boundaryWorker struct {
	*member
	session uint64
}

func newBoundaryWorker(m *member) *boundaryWorker {
	out, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{
		Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "q*"}}},
	})
	w := &boundaryWorker{m, out.GetSessionId()}
	w.Check(err)
	return w
}

func (w *boundaryWorker) lease(n uint32) []*pb.LeasedTask {
	out, err := w.Workers.Lease(w.Ctx(), &pb.LeaseRequest{SessionId: w.session, MaxTasks: n})
	w.Check(err)
	return out.GetTasks()
}

// send sends the n-th request of a round, and reports whether it was accepted.
func (w *boundaryWorker) send(c boundaryCase, n int) bool {
	queue, id, lease := fmt.Sprintf("q%d", n), "", ""
	switch {
	case strings.Contains(c.template, "$LEASE"):
		w.Enqueue(&pb.NewTask{Queue: queue})
		l := w.lease(1)[0]
		lease = fmt.Sprintf(`"task_id":%q,"token":%d`, l.GetId(), l.GetToken())
	case strings.Contains(c.template, "$ID") || c.method.Name() == "StartOperation":
		id = w.Enqueue(&pb.NewTask{Queue: queue, DelaySeconds: 3600})[0]
	}
	text := strings.NewReplacer("$TASK", `{"queue":"`+queue+`"}`, "$QUEUE", `"`+queue+`"`, "$ID", `"`+id+`"`, "$LEASE", lease,
		"$FREE", `"`+task.ID(n+1).String()+`"`, "$SESSION", fmt.Sprint(w.session)).Replace(c.template)
	req := dynamicpb.NewMessage(c.method.Input())
	w.Check(protojson.Unmarshal([]byte(text), req))
	for _, change := range c.changes {
		change.apply(req)
	}
	ctx, path := w.Ctx(), fmt.Sprintf("/%s/%s", c.method.Parent().FullName(), c.method.Name())
	err := w.Conn.Invoke(ctx, path, req, dynamicpb.NewMessage(c.method.Output()))
	unexpected := []codes.Code{codes.Internal, codes.Unknown, codes.Unavailable, codes.DataLoss, codes.DeadlineExceeded}
	if slices.Contains(unexpected, status.Code(err)) || status.Code(err) == codes.InvalidArgument && len(c.changes) == 0 {
		w.T.Errorf("%s %.500s: %v", c.method.Name(), req, err)
	}
	if err == nil && c.method.Name() == "SetQueue" { // exercise the settings; a quota may reject the tasks
		_, _ = w.Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, FairKey: "k"}, {Queue: queue, StickyKey: "k"}}})
	}
	return err == nil
}

// failTasks leases the available tasks, completes second attempts and fails all others. A lease may time out in between.
func (w *boundaryWorker) failTasks() {
	for _, l := range w.lease(1000) {
		if l.GetAttempt() == 0 {
			w.T.Errorf("the attempt counter of task %s wrapped", l.GetId())
		}
		var err error
		if l.GetAttempt() == 2 {
			_, err = w.Workers.Complete(w.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()})
		} else {
			_, err = w.Workers.Fail(w.Ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: &pb.Failure{Message: "m"}})
		}
		if code := status.Code(err); code != codes.FailedPrecondition && code != codes.NotFound {
			w.Check(err)
		}
	}
}

func (w *boundaryWorker) checkAndStop() {
	result, err := w.Node.Check(w.Ctx(), func(string) {})
	w.Check(err)
	for _, f := range result.Findings {
		w.T.Error(f)
	}
	w.Stop()
}
