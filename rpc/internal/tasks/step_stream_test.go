package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// streamOf returns a write for the step "answer".
func streamOf(l *pb.LeasedTask, run, after uint32, chunks ...string) *pb.StreamWrite {
	w := &pb.StreamWrite{TaskId: l.GetId(), Token: l.GetToken(), Step: "answer", Run: run, After: after}
	for _, c := range chunks {
		w.Chunks = append(w.Chunks, []byte(c))
	}
	return w
}

// stream sends a write, and checks the number of stored chunks, or the reason for its refusal.
func stream(m *rpctest.Member, w *pb.StreamWrite, want any) {
	m.T.Helper()
	out, err := m.Steps().WriteStream(m.Ctx(), &pb.WriteStreamRequest{Writes: []*pb.StreamWrite{w}})
	m.Check(err)
	var got any = int(out.GetResults()[0].GetStored())
	if refusal := out.GetResults()[0].GetError(); refusal != nil {
		got = refusal.GetReason()
	}
	if got != want {
		m.T.Errorf("got %v, want %v", out, want)
	}
}

// streamReader reads the stream of the step "answer".
type streamReader struct {
	*rpctest.Member
	id, after string
}

// readStream returns a reader whose first response is want.
func readStream(m *rpctest.Member, id, want string) *streamReader {
	m.T.Helper()
	r := &streamReader{Member: m, id: id}
	r.expect(want)
	return r
}

// next describes the next events, or returns the reason of the error.
func (r *streamReader) next(seconds float64) string {
	out, err := r.Steps().ReadStream(r.Ctx(), &pb.ReadStreamRequest{TaskId: r.id, Step: "answer", After: r.after, WaitSeconds: seconds})
	if err != nil {
		return fault.Reason(status.Convert(err))
	}
	var events []string
	for _, e := range out.GetEvents() {
		if e.GetType() == pb.StreamEvent_text {
			events = append(events, string(e.GetData()))
		} else {
			events = append(events, fmt.Sprintf("[%s%.8s]", e.GetType(), e.GetEntry().GetValue()))
		}
	}
	r.after = out.GetPosition()
	return strings.Join(events, " ")
}

func (r *streamReader) expect(want string) {
	r.T.Helper()
	if got := r.next(0.01); got != want {
		r.T.Errorf("got %.100q, want %.100q", got, want)
	}
}

// wokenBy checks that a change ends a wait at the leader with the wanted events. A wait that times out has none.
func (r *streamReader) wokenBy(lead *rpctest.Member, change func(), want string) {
	r.T.Helper()
	got := make(chan string, 1)
	go func() { got <- r.next(20) }()
	lead.Until("it waits", func() bool { return lead.Metric("rowlock_task_waiters") == 1 })
	change()
	if got := <-got; got != want {
		r.T.Errorf("got %q, want %q", got, want)
	}
}

func releaseLease(m *rpctest.Member, l *pb.LeasedTask) {
	m.T.Helper()
	m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken()}))
}

// forgetStep saves a checkpoint that forgets a step, and starts a new iteration of its name.
func forgetStep(m *rpctest.Member, l *pb.LeasedTask, e *pb.JournalEntry) {
	m.T.Helper()
	m.Record(l, &pb.JournalWrite{
		Kind: pb.JournalEntry_checkpoint, Name: "turn", Value: fmt.Append(nil, e.GetNumber()), Forget: []uint32{e.GetNumber()}, ForgetPrefix: "ans",
	})
}

func TestStreamSurvivesLeadersAndLeases(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		lead := group[0]
		id, session := lead.Enqueue(rpctest.Some(1, "q")...)[0], lead.Session("q")
		r := readStream(group[1], id, "")
		l := lead.LeaseNext(session)
		r.wokenBy(lead, func() { stream(group[2], streamOf(l, 1, 0, "a", "b"), 2) }, "a b")
		stream(lead, streamOf(l, 1, 1, "b", "c"), 3)
		stream(lead, streamOf(l, 1, 4, "after a gap"), 3)
		r.expect("c")
		if text, out := lead.ReadAllOutput(&pb.GetOutputRequest{Id: id}); len(out.GetChunks()) > 0 {
			t.Errorf("the task's output is %q", text)
		}

		lead = lead.HandOver(group)
		r.Member = lead
		stream(lead, streamOf(l, 1, 3, "d"), 0)
		r.expect("")
		stream(lead, streamOf(l, 1, 0, "a", "b"), 2)
		r.expect("")
		stream(lead, streamOf(l, 1, 2, "c", "d"), 4)
		r.expect("d")

		other := streamOf(l, 3, 0, "of a parallel step")
		other.Step = "other"
		stream(lead, other, 1)
		r.wokenBy(lead, func() { stream(lead, streamOf(l, 2, 0, "e"), 1) }, "[restart] e")
		stream(lead, streamOf(l, 1, 4, "of the earlier run"), "stale_token")
		r.wokenBy(lead, func() { releaseLease(lead, l) }, "[restart]")
		readStream(lead, id, "")
		again := lead.LeaseNext(session)
		stream(lead, streamOf(l, 2, 1, "of a stale worker"), "stale_token")
		stream(lead, streamOf(again, 1, 0, "f"), 1)
		r.expect("f")
		r.wokenBy(lead, func() { lead.Record(again, rpctest.StepOf("answer", []byte("!"))) }, "[result!]")
		readStream(lead, id, "[result!]")

		releaseLease(lead, again)
		lead.Must(lead.Steps().RetryFromStep(lead.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "answer"}))
		r.expect("[restart]")
		stream(lead, streamOf(lead.LeaseNext(session), 1, 0, "g"), 1)
		r.expect("g")
	})
}

func TestStreamEndsWithoutResult(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		for want, end := range map[string]func(*pb.LeasedTask){
			"step_failed": func(l *pb.LeasedTask) { following(m, l, failureOf("answer", pb.JournalWrite_by_operator)) },
			"task_ended":  func(l *pb.LeasedTask) { m.CompleteWith(l, nil) },
			"step_cancelled": func(l *pb.LeasedTask) {
				m.ExpectCall("POST", "/v1/tasks:cancel", fmt.Sprintf(`{"ids":[%q],"grace_seconds":600}`, l.GetId()), l.GetId())
				m.ExpectWrite(l, `"kind":"step","name":"answer","interrupt":true,"stopped":true`, "cancelled")
			},
			"step_forgotten": func(l *pb.LeasedTask) { forgetStep(m, l, m.Record(l, rpctest.StepOf("answered", nil))[0]) },
		} {
			id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(session)
			stream(m, streamOf(l, 1, 0, "a"), 1)
			readStream(m, id, "a").wokenBy(m, func() { end(l) }, want)
		}
		id := m.Enqueue(rpctest.Some(1, "idle")...)[0]
		readStream(m, id, "").wokenBy(m, func() { m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: []string{id}})) }, "not_found")
	})
}

func TestEarlyReaderIsToldToReadAgain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(m.Session("q"))
		early := readStream(m, id, "")
		forgetStep(m, l, m.Record(l, rpctest.StepOf("answered", nil))[0])
		m.ExpectCall("GET", "/v1/tasks/"+id+"/stream?step=answer&after="+early.after, "", "step_forgotten", "read again without a position")

		again := readStream(m, id, "")
		m.Record(l, rpctest.StepOf("answer", []byte("1")))
		again.expect("[result1]")
	})
}

func TestStreamWaitsForRetries(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(session)
		following(m, l, failureOf("answer", pb.JournalWrite_by_retry))
		readStream(m, id, "")

		id, l = m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(session)
		m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "answer (retry)", Seconds: 3600},
			&pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "answer", Error: "busy", Attempt: 1})
		releaseLease(m, l) // the task stays pending, so no event wakes the reader
		readStream(m, id, "").wokenBy(m, func() {
			m.Must(m.Steps().CompleteStep(m.Ctx(), &pb.CompleteStepRequest{TaskId: id, Name: "answer", Result: []byte("!")}))
		}, "[result!]")
	})
}

// TestStreamKeepsResultBriefly checks that a reader that is between two requests gets a result that the journal has already lost.
func TestStreamKeepsResultBriefly(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(m.Session("q"))
		first := readStream(m, id, "")
		forgetStep(m, l, m.Record(l, rpctest.StepOf("answer", []byte("1")))[0])
		stream(m, streamOf(l, 1, 0, "late"), "stale_token")
		second, next := readStream(m, id, ""), streamOf(l, 2, 0, "b")
		next.Iteration = 1
		stream(m, next, 1)
		first.expect("[result1]")
		second.expect("b")

		m.Record(l, rpctest.StepOf("answer", []byte(strings.Repeat("2", 300))))
		m.CompleteWith(l, nil)
		second.expect("[result22222222]")
		time.Sleep(16 * time.Second)
		first.expect("step_forgotten")
		m.ExpectCall("GET", "/v1/tasks/"+id+"/stream?step=answer", "", "value_omitted", "queue set --keep-step-values")

		m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "kept", Settings: &pb.QueueSettings{KeepStepValues: true}}))
		id, l = m.Enqueue(rpctest.Some(1, "kept")...)[0], m.LeaseNext(m.Session("kept"))
		m.Record(l, rpctest.StepOf("answer", []byte(strings.Repeat("3", 300))))
		m.CompleteWith(l, nil)
		readStream(m, id, "[result33333333]")
	})
}

// TestStreamsHaveTheirOwnStore fills the store of streams. That must neither displace output nor show text with a gap.
func TestStreamsHaveTheirOwnStore(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Output.Bytes = 2 << 20 })
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(m.Session("q"))
		m.WriteOutput(rpctest.ChunkOf(l, 1, "log"))
		applied, many := m.Node.Applied(), strings.Split("abcdefghijklmnopqrstuvwxyz", "")
		stream(m, streamOf(l, 1, 0, many...), 26)
		behind := readStream(m, id, strings.Join(many, " "))
		large := slices.Repeat([]string{strings.Repeat("x", 128<<10)}, 10)
		for after := 26; after < 56; after += 10 {
			stream(m, streamOf(l, 1, uint32(after), large...), after+10)
		}
		stream(m, streamOf(l, 1, 56, large...), "stream_full")
		if got := m.Node.Applied(); got != applied {
			t.Errorf("streaming added %d log entries", got-applied)
		}
		behind.expect("")
		if text, _ := m.ReadAllOutput(&pb.GetOutputRequest{Id: id}); text != "log" {
			t.Errorf("the task's output is %.20q", text)
		}

		number, err := task.ParseID(id)
		m.Check(err)
		stored := func() bool {
			m.Check(m.Node.SweepOutput(m.Ctx()))
			records, err := m.Node.ReadStream(raftfsm.OutputQuery{Task: uint64(number)})
			return len(records) > 0 || err != nil
		}
		if m.CompleteWith(l, nil); !stored() {
			t.Error("no chunk is stored")
		}
		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: []string{id}}))
		m.Until("the stream is erased", func() bool { return !stored() })
	})
}

func TestStreamWithoutStorageHasOnlyTheResult(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Output.Bytes = -1 })
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(m.Session("q"))
		stream(m, streamOf(l, 1, 0, "a"), "no_output")
		readStream(m, id, "").wokenBy(m, func() { m.Record(l, rpctest.StepOf("answer", []byte("!"))) }, "[result!]")
	})
}

func TestStreamOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, l := m.Enqueue(rpctest.Some(1, "q")...)[0], m.LeaseNext(m.Session("q"))
		for fields, want := range map[string]string{
			`"step":"a/b","run":1,"chunks":["aGk="]`: `"stored":1`,
			`"step":"a/b","chunks":["aGk="]`:         "run is required",
			`"step":"a/b","run":1,"chunks":[""]`:     "chunks must have",
			`"run":1`:                                "step is required",
		} {
			m.ExpectCall("POST", "/v1/streams/write", fmt.Sprintf(`{"writes":[{"task_id":%q,"token":"%d",%s}]}`, id, l.GetToken(), fields), want)
		}
		path := "/v1/tasks/" + strings.ToLower(id) + "/stream?step=a%2Fb"
		m.ExpectCall("GET", path, "", `"type":"text"`, `"data":"aGk="`, `"task_id":"`+id)
		m.ExpectCall("GET", path+"&after=1.2", "", "is not a position")
		m.ExpectCall("GET", path+"&wait_seconds=61", "", "wait_seconds must be")
	})
}

func TestStreamsAndRoles(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m, admin := group[0], rpctest.WithToken(group[0].Ctx(), root)
		m.Must(m.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: rpctest.Some(1, "own")}))
		s, err := m.Workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "own"}}}})
		m.Check(err)
		leased, err := m.Workers.Lease(admin, &pb.LeaseRequest{SessionId: s.GetSessionId(), WaitSeconds: 30})
		m.Check(err)
		l := leased.GetTasks()[0]
		for _, role := range []string{"worker", "reader", "viewer"} {
			for _, queue := range []string{"own", "foreign"} {
				token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(admin, &pb.CreateTokenRequest{
					Name: role + queue, Grants: []*pb.Grant{{Role: role, Queues: []string{queue}}},
				})
				m.Check(err)
				ctx := rpctest.WithToken(m.Ctx(), token.GetSecret())
				out, err := m.Steps().WriteStream(ctx, &pb.WriteStreamRequest{Writes: []*pb.StreamWrite{streamOf(l, 1, 0, "secret")}})
				if accepted := err == nil && out.GetResults()[0].GetError() == nil; accepted != (role == "worker" && queue == "own") {
					t.Errorf("a write of %s:%s: %v, %v", role, queue, out, err)
				}
				want := codes.PermissionDenied
				if role == "reader" && queue == "own" {
					want = codes.OK
				}
				if _, err = m.Steps().ReadStream(ctx, &pb.ReadStreamRequest{TaskId: l.GetId(), Step: "answer"}); status.Code(err) != want {
					t.Errorf("a read of %s:%s: %v, want %s", role, queue, err, want)
				}
			}
		}
	})
}
