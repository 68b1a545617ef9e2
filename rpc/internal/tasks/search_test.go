package tasks_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

// searchAll returns the IDs on all pages of a search.
func searchAll(m *rpctest.Member, req *pb.SearchTasksRequest) (ids []string) {
	m.T.Helper()
	for more := true; more; more = req.GetCursor() != "" {
		out, err := m.Tasks.SearchTasks(m.Ctx(), req)
		m.Check(err)
		for _, t := range out.GetTasks() {
			ids = append(ids, t.GetId())
		}
		req.Cursor = out.GetNextCursor()
	}
	return ids
}

func order(queue string, n int) *pb.NewTask {
	return &pb.NewTask{
		Queue: queue, Kind: "order.place", Payload: fmt.Appendf(nil, `{"order":%d,"to":"ada@example.com"}`, n),
		Labels: map[string]string{"customer": fmt.Sprint(n % 500)},
	}
}

func TestSearchTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		dead := m.DeadLetter("mail", m.Session("mail"), "Traceback:\n  File \"a.py\"\nRefused: order 4711: mailbox full")[0]
		large := order("a", 4711)
		large.Payload = append(large.Payload, strings.Repeat(" ", 100_000)...)
		ids := m.Enqueue(order("a", 4711), order("b", 4711), order("a", 14711), large, order("b", 4711), order("b", 1))
		m.CancelAll(ids[0])
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
		m.CancelAll(ids[1])
		first, second := m.Get(ids[0]).GetFinishedAt(), m.Get(ids[1]).GetFinishedAt()

		for _, c := range []struct {
			req  *pb.SearchTasksRequest
			want []string
		}{
			{&pb.SearchTasksRequest{}, []string{ids[5], ids[4], ids[3], ids[2], dead, ids[1], ids[0]}},
			{&pb.SearchTasksRequest{Text: "4711"}, []string{dead, ids[4], ids[3], ids[1], ids[0]}},
			{&pb.SearchTasksRequest{Text: "customer=211", Queue: "a", OmitPayload: true}, []string{ids[3], ids[2], ids[0]}},
			{&pb.SearchTasksRequest{Text: "mailbox full"}, []string{dead}},
			{&pb.SearchTasksRequest{Text: "4711", States: []pb.Task_State{pb.Task_cancelled, pb.Task_dead_letter}}, []string{dead, ids[1], ids[0]}},
			{&pb.SearchTasksRequest{Text: "4711", Where: `queue == "b" // comment`}, []string{ids[4], ids[1]}},
			{&pb.SearchTasksRequest{Since: first}, []string{ids[1], ids[0]}},
			{&pb.SearchTasksRequest{Since: first, Until: second}, []string{ids[0]}},
			{&pb.SearchTasksRequest{Text: "4711", Until: first}, []string{dead, ids[4], ids[3]}},

			{&pb.SearchTasksRequest{Ids: []string{ids[0], "0000000ZZZZZZ", dead, ids[3], ids[0]}}, []string{ids[3], ids[0], dead}},
			{&pb.SearchTasksRequest{Ids: ids, Text: "4711", Queue: "a", OmitPayload: true}, []string{ids[3], ids[0]}},
			{&pb.SearchTasksRequest{Ids: ids, States: []pb.Task_State{pb.Task_cancelled}, Until: second}, []string{ids[0]}},
			{&pb.SearchTasksRequest{Ids: []string{dead, ids[5]}, Kind: "order.place", Where: "payload.order == 1"}, []string{ids[5]}},
		} {
			for _, c.req.Limit = range []uint32{1, 2, 100} {
				if got := searchAll(m, c.req); !slices.Equal(got, c.want) {
					t.Errorf("%v: got %v, want %v", c.req, got, c.want)
				}
			}
		}

		out, err := m.Tasks.SearchTasks(m.Ctx(), &pb.SearchTasksRequest{Text: "mailbox", Limit: 1})
		if err != nil || out.GetTotal() != 7 || out.GetTasks()[0].GetErrors()[0].GetSummary() != "Refused: order 4711: mailbox full" {
			t.Fatalf("want a total of 7 and the last line of the error: %v, %v", out, err)
		}
		preview, err := m.Tasks.SearchTasks(m.Ctx(), &pb.SearchTasksRequest{Where: "payload_bytes > 1000", PayloadPreviewBytes: 8})
		if err != nil || string(preview.GetTasks()[0].GetPayload()) != `{"order"` || preview.GetTasks()[0].GetPayloadBytes() < 100_000 {
			t.Errorf("want the first 8 bytes and the full length: %.300v, %v", preview, err)
		}
		for want, req := range map[string]*pb.SearchTasksRequest{
			"cursor": {Text: "other", Cursor: out.GetNextCursor()}, "before until": {Since: second, Until: first}, "empty": {Text: `""`},
			"valid time": {Since: &timestamppb.Timestamp{Nanos: -1}}, "states[0]": {States: []pb.Task_State{99}}, "where": {Where: "a) || (b"},
		} {
			if _, err := m.Tasks.SearchTasks(m.Ctx(), req); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: got %v, want %q", req, err, want)
			}
		}
	})
}

// A top-level search is prefiltered on encoded tasks, and a search inside || is not. Both must find and count the same tasks.
func TestSiftedSearchEqualsPlainSearch(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		random := rand.New(rand.NewPCG(1, 2))
		words := []string{"4711", "47", "Mail", "mail", "MÜLLER", "müller", "\u212aelvin", "kelvin", "日本", "a/b", "x=y", "x", "y", "İd", "id"}
		word := func() string { return words[random.IntN(len(words))] }
		escape := strings.NewReplacer("ü", `\u00fc`, "/", `\/`, "M", `\u004D`)
		var tasks []*pb.NewTask
		for range 1500 {
			n := &pb.NewTask{Queue: []string{"mail", "q"}[random.IntN(2)], Payload: []byte(`{}`)}
			switch random.IntN(25) {
			case 0:
				n.Payload = fmt.Appendf(nil, `{"%s": "%s"}`, word(), word())
			case 1:
				n.Payload = []byte(escape.Replace(word()) + strings.Repeat(" ", 5000*random.IntN(2)))
			case 2:
				n.Labels = map[string]string{"x": word()}
			case 3:
				n.FairKey, n.Kind = word(), "kelvin"
			}
			tasks = append(tasks, n)
		}
		dead := m.DeadLetter("d", m.Session("d"), words...)
		ids := m.Enqueue(tasks...)
		m.CancelAll(slices.Concat(ids[:1100], dead[:8])...)
		m.Delete(ids[100:700]...)
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
		m.CancelAll(ids[1100:1200]...)

		texts := append([]string{ids[50], "x=4711", "x=müller", "=y"}, words...)
		for range 10 {
			texts = append(texts, word()+" "+word())
		}
		found := 0
		for _, text := range texts {
			plain := filter.Search(text) + " || false"
			want := searchAll(m, &pb.SearchTasksRequest{Where: plain, Limit: 1000})
			if got := searchAll(m, &pb.SearchTasksRequest{Where: filter.Search(text), Limit: uint32(1 + len(want)/3)}); !slices.Equal(got, want) {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
			found += len(want)
			for _, state := range []pb.Task_State{pb.Task_pending, pb.Task_cancelled} {
				var counts [2][2]uint64
				for i, where := range []string{filter.Search(text), plain} {
					selection := &pb.Selection{Where: where, States: []pb.Task_State{state}}
					req := &pb.CountOperationRequest{Action: pb.Operation_delete, Selection: selection}
					out, err := m.Operations().CountOperation(m.Ctx(), req)
					m.Check(err)
					counts[i] = [2]uint64{out.GetMatched(), out.GetVisited()}
				}
				if counts[0] != counts[1] {
					t.Errorf("%s, %s: matched and visited %v, want %v", text, state, counts[0], counts[1])
				}
			}
		}
		if found < 1000 {
			t.Errorf("only %d matches: the test compares too little", found)
		}
	})
}

func TestSearchDoesNotAllocatePerTask(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := servertest.Start(t)
		ids := m.Enqueue(rpctest.Some(5000, "q")...)
		m.CancelAll(ids...)
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
		var out *pb.SearchTasksResponse
		allocations := testing.AllocsPerRun(3, func() {
			out, _ = m.Tasks.SearchTasks(m.Ctx(), &pb.SearchTasksRequest{Text: "4711"})
		})
		if out == nil || allocations > float64(len(ids)) || out.GetNextCursor() == "" && out.GetVisited() != uint64(len(ids)) {
			t.Errorf("%v allocations for %d tasks: %v", allocations, len(ids), out)
		}
	})
}

// A page that runs out of time returns a cursor, and the pages together visit each task once. This test runs in real time, because
// only computation uses up the time of a page.
func TestSearchTasksYields(t *testing.T) {
	m := servertest.Start(t)
	ids := m.Enqueue(rpctest.Some(24, "q")...)
	m.CancelAll(ids[:12]...)
	list := "[" + strings.Repeat("1,", 149) + "1]"
	req := &pb.SearchTasksRequest{Where: list + ".all(x, " + list + ".all(y, x == y))"} // milliseconds per task
	got := searchAll(m, req)
	if slices.Sort(got); !slices.Equal(got, ids) {
		t.Errorf("got %v, want %v", got, ids)
	}
}

func TestCountByState(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.DeadLetter("q", m.Session("q"), "a", "b")
		for range 7 {
			m.Enqueue(&pb.NewTask{Queue: "q", DelaySeconds: 3600})
		}
		count := func(req *pb.CountOperationRequest) (string, *pb.CountOperationResponse) {
			req.Action = pb.Operation_retry
			out, err := m.Operations().CountOperation(m.Ctx(), req)
			m.Check(err)
			var states []string
			for _, s := range out.GetStates() {
				states = append(states, fmt.Sprint(s.GetTasks(), " ", s.GetState()))
			}
			return strings.Join(states, ", "), out
		}
		both := &pb.Selection{States: []pb.Task_State{pb.Task_scheduled, pb.Task_dead_letter}}
		got, out := count(&pb.CountOperationRequest{Selection: both})
		if got != "2 dead_letter, 7 scheduled" || out.GetMatched() != 9 || out.GetExamples()[4].GetState() != pb.Task_scheduled {
			t.Errorf("all: %v", out)
		}
		scheduled := &pb.Selection{States: []pb.Task_State{pb.Task_scheduled}}
		if got, _ := count(&pb.CountOperationRequest{FailedOnly: true, Selection: scheduled}); got != "7 scheduled" {
			t.Errorf("with a state: %s", got)
		}
		if got, out = count(&pb.CountOperationRequest{FailedOnly: true}); got != "2 dead_letter" {
			t.Errorf("failed only: %s", got)
		}
		started, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: out.GetSelection()})
		m.Check(err)
		if op := m.AwaitOperation(started.GetOperation().GetId()); op.GetChanged() != 2 {
			t.Errorf("the operation did not change what was counted: %v", op)
		}
	})
}

var searchTasks = flag.Int("search.tasks", 20_000, "number of tasks in BenchmarkSearch")

// BenchmarkSearch measures searches through tasks of which half are pending and half are in the history.
func BenchmarkSearch(b *testing.B) {
	m := servertest.Start(b, rpctest.OverTCP)
	for from := 0; from < *searchTasks; from += 5000 {
		var tasks []*pb.NewTask
		for n := from; n < min(from+5000, *searchTasks); n++ {
			tasks = append(tasks, order(fmt.Sprint("q", n%8), n))
		}
		ids := m.Enqueue(tasks...)
		m.CancelAll(ids[:len(ids)/2]...)
	}
	for _, text := range []string{"4711", "customer=211", "mailbox full"} {
		b.Run(text, func(b *testing.B) {
			var firstPage, slowestPage time.Duration
			for b.Loop() {
				req := &pb.SearchTasksRequest{Text: text}
				for first := true; first || req.GetCursor() != ""; first = false {
					begin := time.Now()
					out, err := m.Tasks.SearchTasks(m.Ctx(), req)
					if err != nil {
						b.Fatal(err)
					}
					if slowestPage = max(slowestPage, time.Since(begin)); first {
						firstPage = max(firstPage, time.Since(begin))
					}
					req.Cursor = out.GetNextCursor()
				}
			}
			b.ReportMetric(firstPage.Seconds()*1000, "first-page-ms")
			b.ReportMetric(slowestPage.Seconds()*1000, "slowest-page-ms")
		})
	}
}
