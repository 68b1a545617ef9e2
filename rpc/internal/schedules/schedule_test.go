package schedules_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/schedules"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestScheduleLifecycle calls every method of the schedule service.
func TestScheduleLifecycle(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c, ctx := m.Schedules(), m.Ctx()
		check := func(err error) {
			t.Helper()
			m.Check(err)
		}
		dry := rpctest.Daily("nightly")
		dry.DryRun = true
		put, err := c.PutSchedule(ctx, dry)
		check(err)
		if s := put.GetSchedule(); len(s.GetNextTimes()) != 5 || s.GetRevision() != 0 {
			t.Errorf("dry run: %v", s)
		}
		if _, err := c.GetSchedule(ctx, &pb.GetScheduleRequest{Name: "nightly"}); status.Code(err) != codes.NotFound {
			t.Errorf("after a dry run there is a schedule: %v, want NotFound", err)
		}
		put, err = c.PutSchedule(ctx, rpctest.Daily("nightly"))
		check(err)
		s := put.GetSchedule()
		if s.GetRevision() != 1 || s.GetMisfire().GetGraceSeconds() != 60 || s.GetHistoryTicks() != 100 || string(s.GetTask().GetPayload()) != "{{schedule}}" ||
			!s.GetNextAt().AsTime().After(time.Now()) || !s.GetNextTimes()[0].AsTime().Equal(s.GetNextAt().AsTime()) {
			t.Errorf("put: %v", s)
		}
		trigger, err := c.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "nightly", RequestId: "a"})
		check(err)
		again, err := c.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "nightly", RequestId: "a"})
		check(err)
		if again.GetTaskId() != trigger.GetTaskId() {
			t.Errorf("the same trigger made %s and %s", trigger.GetTaskId(), again.GetTaskId())
		}
		if x := m.Get(trigger.GetTaskId()); x.GetSchedule() != "nightly" || string(x.GetPayload()) != "nightly" || x.GetNominalAt() == nil {
			t.Errorf("its task: %v", x)
		}
		_, err = c.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "nightly"})
		if fault.Reason(status.Convert(err)) != "schedule_overlap" || !strings.Contains(err.Error(), trigger.GetTaskId()) {
			t.Errorf("a trigger that overlaps: %v", err)
		}
		check2 := func(_ any, err error) { t.Helper(); check(err) }
		check2(c.PauseSchedule(ctx, &pb.PauseScheduleRequest{Name: "nightly"}))
		got, err := c.GetSchedule(ctx, &pb.GetScheduleRequest{Name: "nightly"})
		check(err)
		if s := got.GetSchedule(); !s.GetPaused() || s.GetNextAt() != nil || len(s.GetNextTimes()) != 0 || len(s.GetLiveTaskIds()) != 1 || s.GetLiveTasks() != 1 {
			t.Errorf("paused: %v", s)
		}
		check2(c.ResumeSchedule(ctx, &pb.ResumeScheduleRequest{Name: "nightly"}))
		backfill := &pb.BackfillScheduleRequest{Name: "nightly", From: timestamppb.New(time.Now().AddDate(0, 0, -3)), DryRun: true, RequestId: "b"}
		told, err := c.BackfillSchedule(ctx, backfill)
		check(err)
		backfill.DryRun = false
		made, err := c.BackfillSchedule(ctx, backfill)
		check(err)
		repeated, err := c.BackfillSchedule(ctx, backfill)
		check(err)
		made.Replayed = new(true) // the only difference in the second response
		if n := len(made.GetResults()); n != 3 || len(told.GetResults()) != n || told.GetResults()[0].GetTaskId() != "" || fmt.Sprint(made) != fmt.Sprint(repeated) {
			t.Errorf("backfill: dry run %v, first run %v, retry %v", told, made, repeated)
		}
		history, err := c.ListScheduleHistory(ctx, &pb.ListScheduleHistoryRequest{Name: "nightly", Limit: 4})
		check(err)
		rest, err := c.ListScheduleHistory(ctx, &pb.ListScheduleHistoryRequest{Name: "nightly", Limit: 4, Cursor: history.GetNextCursor()})
		check(err)
		ticks := append(history.GetTicks(), rest.GetTicks()...)
		if len(ticks) != 5 || ticks[0].GetOrigin() != "backfill" || ticks[3].GetReason() != "schedule_overlap" || ticks[4].GetOrigin() != "trigger" ||
			ticks[4].GetTaskId() != trigger.GetTaskId() {
			t.Errorf("history: %v", ticks)
		}
		for i := range 3 {
			check2(c.PutSchedule(ctx, rpctest.Daily(fmt.Sprint("list-", i))))
		}
		page, err := c.ListSchedules(ctx, &pb.ListSchedulesRequest{Limit: 2, Prefix: "list-"})
		check(err)
		last, err := c.ListSchedules(ctx, &pb.ListSchedulesRequest{Limit: 2, Prefix: "list-", Cursor: page.GetNextCursor()})
		check(err)
		if len(page.GetSchedules()) != 2 || len(last.GetSchedules()) != 1 || last.GetSchedules()[0].GetName() != "list-2" || page.GetSchedules()[0].GetTask().GetPayload() != nil {
			t.Errorf("pages: %v, %v", page, last)
		}
		check2(c.DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: "nightly"}))
		for _, err := range []error{
			second(c.DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: "nightly"})), second(c.PauseSchedule(ctx, &pb.PauseScheduleRequest{Name: "nightly"})),
			second(c.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "nightly"})), second(c.ResumeSchedule(ctx, &pb.ResumeScheduleRequest{Name: "nightly"})),
			second(c.ListScheduleHistory(ctx, &pb.ListScheduleHistoryRequest{Name: "nightly"})), second(c.BackfillSchedule(ctx, backfill)),
		} {
			if fault.Reason(status.Convert(err)) != "no_such_schedule" || !strings.Contains(err.Error(), `no schedule "nightly"`) {
				t.Errorf("a schedule that isn't there: %v", err)
			}
		}
	})
}

func second[T any](_ T, err error) error { return err }

// TestScheduleListIsBounded checks that large schedules are split into pages that fit in a response.
func TestScheduleListIsBounded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c, ctx := m.Schedules(), m.Ctx()
		const n = 300
		labels := map[string]string{}
		for i := range message.MaxLabels {
			labels[fmt.Sprint(i)] = strings.Repeat("v", message.MaxLabelValue)
		}
		for i := range n {
			req := rpctest.Daily(fmt.Sprintf("s%03d", i))
			req.Task.Labels = labels
			m.Must(c.PutSchedule(ctx, req))
		}
		pages, got := 0, 0
		for cursor := ""; pages == 0 || cursor != ""; pages++ {
			page, err := c.ListSchedules(ctx, &pb.ListSchedulesRequest{Limit: 1000, Cursor: cursor})
			m.Check(err)
			for _, s := range page.GetSchedules() {
				if s.GetName() != fmt.Sprintf("s%03d", got) {
					t.Fatalf("schedule %d is %s", got, s.GetName())
				}
				got++
			}
			cursor = page.GetNextCursor()
		}
		if got != n || pages < 2 {
			t.Errorf("%d schedules in %d pages", got, pages)
		}
	})
}

// TestScheduleErrors checks that an invalid request is rejected with the field's name, and that nothing is stored.
func TestScheduleErrors(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c, ctx := m.Schedules(), m.Ctx()
		now := time.Now()
		change := func(r *pb.PutScheduleRequest) *pb.ScheduledWorkflow {
			r.Task, r.Workflow = nil, aWorkflow()
			return r.Workflow
		}
		for want, change := range map[string]func(*pb.PutScheduleRequest){
			"name is required":                        func(r *pb.PutScheduleRequest) { r.Name = "" },
			`name "a b" is not a valid schedule name`: func(r *pb.PutScheduleRequest) { r.Name = "a b" },
			"spec.expression is required":             func(r *pb.PutScheduleRequest) { r.Spec = nil },
			`spec.expression "0 0 30 2 *" never`:      func(r *pb.PutScheduleRequest) { r.Spec.Expression = "0 0 30 2 *" },
			`spec.expression.except has "2030-02-30"`: func(r *pb.PutScheduleRequest) { r.Spec.Expression = "@daily\nexcept 2030-02-30" },
			`spec.time_zone "Mars" is unknown`:        func(r *pb.PutScheduleRequest) { r.Spec.TimeZone = "Mars" },
			"spec.jitter_seconds must be":             func(r *pb.PutScheduleRequest) { r.Spec.JitterSeconds = 1e6 },
			"spec.end_at is before start": func(r *pb.PutScheduleRequest) {
				r.Spec.StartAt, r.Spec.EndAt = timestamppb.New(now), timestamppb.New(now.Add(-1e9))
			},
			"spec.end_at is before the first tick":       func(r *pb.PutScheduleRequest) { r.Spec.EndAt = timestamppb.New(now.Add(-1e9)) },
			"one of task, workflow or batch is required": func(r *pb.PutScheduleRequest) { r.Task = nil },
			"task.queue is required":                     func(r *pb.PutScheduleRequest) { r.Task.Queue = "" },
			"task.run_at is not allowed":                 func(r *pb.PutScheduleRequest) { r.Task.RunAt = timestamppb.New(now) },
			"task.depends_on is not allowed":             func(r *pb.PutScheduleRequest) { r.Task.DependsOn = []string{"0000000000001"} },
			"task.dependencies is not allowed": func(r *pb.PutScheduleRequest) {
				r.Task.Dependencies = []*pb.Dependency{{TaskId: "0000000000001", When: pb.Dependency_any}}
			},
			"task.on_parent_failure is not allowed":                        func(r *pb.PutScheduleRequest) { r.Task.OnParentFailure = pb.ParentFailure_cancel },
			"task.batch_id is not allowed":                                 func(r *pb.PutScheduleRequest) { r.Task.BatchId = "0000000000001" },
			"task.payload has up to":                                       func(r *pb.PutScheduleRequest) { r.Task.Payload = []byte(strings.Repeat("{{nominal_time}}", 60_000)) },
			"task.payload has 1048577 bytes":                               func(r *pb.PutScheduleRequest) { r.Task.Payload = make([]byte, 1<<20+1) },
			"are mutually exclusive":                                       func(r *pb.PutScheduleRequest) { r.Workflow = aWorkflow() },
			"workflow.tasks is required":                                   func(r *pb.PutScheduleRequest) { r.Task, r.Workflow = nil, &pb.ScheduledWorkflow{} },
			"batch.tasks is required":                                      func(r *pb.PutScheduleRequest) { r.Task, r.Batch = nil, &pb.ScheduledBatch{} },
			`workflow.task "b": dependencies[0].ref "c" is not a task`:     func(r *pb.PutScheduleRequest) { change(r).Tasks[1].Dependencies[0].Ref = "c" },
			`workflow.tasks.run_at of task "a" is not allowed`:             func(r *pb.PutScheduleRequest) { change(r).Tasks[0].RunAt = timestamppb.New(now) },
			`workflow.tasks.dependencies of task "a" refer to a task by I`: func(r *pb.PutScheduleRequest) { change(r).Tasks[0].DependsOn = []string{"0000000000001"} },
			"workflow.tasks.payload has up to": func(r *pb.PutScheduleRequest) {
				change(r).Tasks[0].Payload = []byte(strings.Repeat("{{nominal_time}}", 60_000))
			},
			"batch.tasks[1].unique_key": func(r *pb.PutScheduleRequest) {
				r.Task, r.Batch = nil, &pb.ScheduledBatch{Tasks: []*pb.NewTask{{Queue: "q", UniqueKey: "u"}, {Queue: "q", UniqueKey: "u"}}}
			},
			"batch.on_death.run_at is not allowed": func(r *pb.PutScheduleRequest) {
				r.Task, r.Batch = nil, &pb.ScheduledBatch{Tasks: rpctest.Some(1, "q"), OnDeath: &pb.NewTask{Queue: "q", RunAt: timestamppb.New(now)}}
			},
			"misfire.policy 9 is unknown":     func(r *pb.PutScheduleRequest) { r.Misfire = &pb.Misfire{Policy: 9} },
			"misfire.catch_up_ticks must be":  func(r *pb.PutScheduleRequest) { r.Misfire = &pb.Misfire{Policy: pb.Misfire_catch_up} },
			"misfire.catch_up_ticks requires": func(r *pb.PutScheduleRequest) { r.Misfire = &pb.Misfire{CatchUpTicks: 3} },
			"misfire.grace_seconds must be":   func(r *pb.PutScheduleRequest) { r.Misfire = &pb.Misfire{GraceSeconds: 0.1} },
			"overlap 7 is unknown":            func(r *pb.PutScheduleRequest) { r.Overlap = 7 },
			"history_ticks must be":           func(r *pb.PutScheduleRequest) { r.HistoryTicks = 1001 },
			"request_id has 65 bytes":         func(r *pb.PutScheduleRequest) { r.RequestId = strings.Repeat("x", 65) },
		} {
			req := rpctest.Daily("s")
			change(req)
			if _, err := c.PutSchedule(ctx, req); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
		if list, err := c.ListSchedules(ctx, &pb.ListSchedulesRequest{}); err != nil || len(list.GetSchedules()) != 0 {
			t.Errorf("left behind: %v, %v", list, err)
		}
		m.Must(c.PutSchedule(ctx, rpctest.Daily("s")))
		for want, req := range map[string]*pb.BackfillScheduleRequest{
			"from is required":     {Name: "s"},
			"to is in the future":  {Name: "s", From: timestamppb.New(now), To: timestamppb.New(now.Add(time.Hour))},
			"to is before from":    {Name: "s", From: timestamppb.New(now), To: timestamppb.New(now.Add(-time.Hour))},
			"max_ticks must be":    {Name: "s", From: timestamppb.New(now), MaxTicks: 2001},
			"more than 2 ticks":    {Name: "s", From: timestamppb.New(now.AddDate(0, 0, -5)), MaxTicks: 2},
			"cursor is not":        nil,
			"limit must be 1 to":   nil,
			"prefix has 129 bytes": nil,
		} {
			var err error
			switch {
			case req != nil:
				_, err = c.BackfillSchedule(ctx, req)
			case strings.HasPrefix(want, "cursor"):
				_, err = c.ListScheduleHistory(ctx, &pb.ListScheduleHistoryRequest{Name: "s", Cursor: "x"})
			case strings.HasPrefix(want, "limit"):
				_, err = c.ListSchedules(ctx, &pb.ListSchedulesRequest{Limit: 1001})
			default:
				_, err = c.ListSchedules(ctx, &pb.ListSchedulesRequest{Prefix: strings.Repeat("p", 129)})
			}
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
	})
}

// TestScheduleRoundTrips checks that putting the result of GetSchedule, even under another name, creates an identical schedule. It covers
// every field of the schedule and of its task.
func TestScheduleRoundTrips(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c := m.Schedules()
		priority := uint32(7)
		now := time.Now().Truncate(time.Second)
		req := &pb.PutScheduleRequest{
			Name: "one", MaxRuns: 5, MaxFailures: 2, HistoryTicks: 9, Overlap: pb.Overlap_cancel, Paused: true,
			Spec: &pb.ScheduleSpec{
				Expression: "0 22 L * *\n@daily", TimeZone: "Europe/Berlin", JitterSeconds: 3, StartAt: timestamppb.New(now), EndAt: timestamppb.New(now.AddDate(2, 0, 0)),
			},
			Misfire: &pb.Misfire{Policy: pb.Misfire_catch_up, CatchUpTicks: 4, GraceSeconds: 90},
			Task: &pb.NewTask{
				Queue: "q", Kind: "k", Payload: []byte(`{"id":9007199254740993}`), Priority: &priority, DelaySeconds: 2, MaxAttempts: 3, MaxWorkerDeaths: 4,
				TimeoutSeconds: 5, TtlSeconds: 6, UniqueKey: "u", UniqueMode: pb.UniqueMode_debounce, FairKey: "f", Labels: map[string]string{"a": "b"},
				TraceContext: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", Backoff: &pb.Backoff{DelaysSeconds: []float64{1, 2}}, SingletonKey: "s",
				Require: map[string]string{"gpu": "yes"}, StickyKey: "t", DebounceMaxSeconds: 60,
				GiveUpAfterSeconds: new(70.0), Cost: new(uint32(8)), FormerKinds: []string{"old"},
				OnFailure: &pb.FailureHandler{Kind: "failed", Queue: "ops"},
			},
		}
		for _, x := range []struct {
			message proto.Message
			not     string // fields that do not apply to a schedule, or that conflict with those set
		}{
			{req.GetTask(), "payload_json run_at depends_on dependencies on_parent_failure ref batch_id added_by unique_window_seconds ordered"},
			{req.GetSpec(), ""}, {req.GetMisfire(), ""},
		} {
			r := x.message.ProtoReflect()
			for i := range r.Descriptor().Fields().Len() {
				if f := r.Descriptor().Fields().Get(i); !r.Has(f) && !slices.Contains(strings.Fields(x.not), string(f.Name())) {
					t.Errorf("this test doesn't set %s", f.FullName())
				}
			}
		}
		m.Must(c.PutSchedule(m.Ctx(), req))
		definition := func(name string) string {
			s := m.JSON(http.MethodGet, "/v1/schedules/"+name, "")["schedule"].(map[string]any)
			for _, own := range []string{"name", "revision", "created_at", "updated_at"} {
				delete(s, own)
			}
			text, _ := json.Marshal(s)
			return string(text)
		}
		want := definition("one")
		whole, _ := json.Marshal(m.JSON(http.MethodGet, "/v1/schedules/one", ""))
		plain, _ := json.Marshal(m.JSON(http.MethodGet, "/v1/schedules/one", "")["schedule"])
		for name, body := range map[string]string{"two": string(whole), "three": string(plain), "one": string(whole)} {
			m.JSON(http.MethodPut, "/v1/schedules/"+name, body)
			if got := definition(name); got != want {
				t.Errorf("%s is\n%s, want\n%s", name, got, want)
			}
		}
	})
}

// TestResumeDuringPutUsesNewSpec checks that a schedule that is replaced while it is being resumed fires only at its new times.
func TestResumeDuringPutUsesNewSpec(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		put := func(expression string) {
			req := &pb.PutScheduleRequest{Name: "s", Paused: true, Spec: &pb.ScheduleSpec{Expression: expression}, Task: &pb.NewTask{Queue: "q"}}
			if _, err := m.Schedules().PutSchedule(m.Ctx(), req); err != nil {
				t.Error(err)
			}
		}
		put("0 0 29 2 *")
		puts := 0
		busy := &rpctest.BusyNode{Node: m.Node, Meanwhile: func() {
			if puts++; puts == 1 {
				put("* * * * *")
			}
		}}
		service := schedules.New(busy, time.Now, diagnosis.NewWaits(m.Node, time.Now))
		m.Must(service.ResumeSchedule(node.BeginCall(m.Ctx(), m.Node.Timeline()), &pb.ResumeScheduleRequest{Name: "s"}))
		got, err := m.Schedules().GetSchedule(m.Ctx(), &pb.GetScheduleRequest{Name: "s"})
		if err != nil || got.GetSchedule().GetPaused() || time.Until(got.GetSchedule().GetNextTimes()[0].AsTime()) > time.Minute {
			t.Errorf("resumed: %v, %v", got, err)
		}
	})
}

// aWorkflow returns a valid workflow template.
func aWorkflow() *pb.ScheduledWorkflow {
	return &pb.ScheduledWorkflow{Name: "w", Tasks: []*pb.NewTask{
		{Queue: "q", Ref: "a", Payload: []byte(`{"id":9007199254740993,"at":"{{nominal_time}}"}`), SingletonKey: "s", Ordered: true},
		{Queue: "q", Ref: "b", Dependencies: []*pb.Dependency{{Ref: "a", When: pb.Dependency_any}}, OnParentFailure: pb.ParentFailure_cancel},
	}}
}

// TestScheduleCreatesWorkflowsAndBatches checks that workflow and batch schedules round-trip, and that triggers, backfills, the history and
// overlap errors identify the result as a workflow or batch.
func TestScheduleCreatesWorkflowsAndBatches(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c := m.Schedules()
		for kind, req := range map[string]*pb.PutScheduleRequest{
			"workflow": {Workflow: aWorkflow()},
			"batch": {Batch: &pb.ScheduledBatch{
				Name: "b", Tasks: rpctest.Some(2, "q"), OnSuccess: &pb.NewTask{Queue: "q", Kind: "s"}, OnDeath: &pb.NewTask{Queue: "q", Kind: "d"}, OnComplete: &pb.NewTask{Queue: "q", Kind: "c"},
			}},
		} {
			req.Name, req.Spec = kind, rpctest.OnceADay()
			m.Must(c.PutSchedule(m.Ctx(), req))
			read := m.JSON(http.MethodGet, "/v1/schedules/"+kind, "")
			body, _ := json.Marshal(read)
			m.JSON(http.MethodPut, "/v1/schedules/again-"+kind, string(body))
			made := func(name string) string {
				text, _ := json.Marshal(m.JSON(http.MethodGet, "/v1/schedules/"+name, "")["schedule"].(map[string]any)[kind])
				return string(text)
			}
			if want := made(kind); made("again-"+kind) != want || !strings.Contains(want, `"tasks":[{`) {
				t.Errorf("what was read is put as\n%s, want\n%s", made("again-"+kind), want)
			}
			field := kind + "_id"
			id, _ := m.JSON(http.MethodPost, "/v1/schedules/"+kind+":trigger", "{}")[field].(string)
			if id == "" {
				t.Fatalf("a trigger names no %s", kind)
			}
			if _, text := m.Call(http.MethodPost, "/v1/schedules/"+kind+":trigger", "{}"); !strings.Contains(text, kind+" "+id+" of schedule") {
				t.Errorf("refused by an overlap: %s", text)
			}
			for _, tick := range m.JSON(http.MethodGet, "/v1/schedules/"+kind+"/history", "")["ticks"].([]any) {
				if got := tick.(map[string]any)[field]; got != id {
					t.Errorf("the history names %v, want %s", got, id)
				}
			}
			live := m.JSON(http.MethodGet, "/v1/schedules/"+kind, "")["schedule"].(map[string]any)["live_"+kind+"_ids"]
			if fmt.Sprint(live) != "["+id+"]" {
				t.Errorf("live are %v", live)
			}
			from := time.Now().AddDate(0, 0, -2).UTC().Format(time.RFC3339)
			for _, r := range m.JSON(http.MethodPost, "/v1/schedules/"+kind+":backfill", fmt.Sprintf(`{"from":%q}`, from))["results"].([]any) {
				if r.(map[string]any)[field] == "" {
					t.Errorf("backfilled %v", r)
				}
			}
		}
	})
}

// TestScheduleFires checks that a schedule created over HTTP fires by itself, and that each lease identifies its tick.
func TestScheduleFires(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Schedules()
		body := `{"spec":{"expression":"* * * * * *"},"task":{"queue":"q","payload_json":{"for":"{{nominal_time}}"}},"overlap":"queue_one"}`
		m.JSON(http.MethodPut, "/v1/schedules/often", body)
		session, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "q"}}}})
		m.Check(err)
		seen := map[string]bool{}
		for len(seen) < 2 {
			leased, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: session.GetSessionId(), MaxTasks: 1, WaitSeconds: 60})
			m.Check(err)
			for _, x := range leased.GetTasks() {
				nominal := x.GetRelated().GetNominalAt().AsTime().Format(time.RFC3339)
				if x.GetRelated().GetSchedule() != "often" || string(x.GetPayload()) != fmt.Sprintf(`{"for":%q}`, nominal) || seen[nominal] {
					t.Errorf("leased %v", x)
				}
				seen[nominal] = true
				m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: x.GetId(), Token: x.GetToken()}))
			}
		}
	})
}
