package tasks_test

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// outcomes describes entries as "name state value", separated by commas.
func outcomes(entries []*pb.JournalEntry) string {
	var texts []string
	for _, e := range entries {
		texts = append(texts, strings.TrimSpace(fmt.Sprintf("%s %s %s%s", e.GetName(), e.GetState(), e.GetValue(), e.GetError())))
	}
	return strings.Join(texts, ", ")
}

func listSteps(m *rpctest.Member, id string) (entries []*pb.JournalEntry, pages int) {
	m.T.Helper()
	req := &pb.ListStepsRequest{TaskId: id}
	for {
		out, err := m.Steps().ListSteps(m.Ctx(), req)
		m.Check(err)
		entries, pages = append(entries, out.GetJournal().GetEntries()...), pages+1
		if !out.GetJournal().GetMore() {
			return entries, pages
		}
		req.After = entries[len(entries)-1].GetNumber()
	}
}

// hasSteps checks a journal as ListSteps and GetTask return it.
func hasSteps(m *rpctest.Member, id, want string) {
	m.T.Helper()
	listed, _ := listSteps(m, id)
	for _, got := range []string{outcomes(listed), outcomes(m.Get(id).GetJournal().GetEntries())} {
		if got != want {
			m.T.Errorf("journal: %s\nwant:    %s", got, want)
		}
	}
}

func TestHistoryShowsChildrenThatOutlivedTheirParent(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		l := m.LeaseNext(m.Session("q"))
		entries := m.Record(l, rpctest.ChildIn("c", "done"), rpctest.ChildIn("c", "dead"), rpctest.ChildIn("c", "cancelled"),
			rpctest.ChildIn("c", "deleted"), rpctest.ChildIn("c", "live"))
		m.CompleteWith(l, nil)
		worker := m.Session("c")
		m.CompleteWith(m.LeaseNext(worker), []byte("result"))
		m.FailWith(m.LeaseNext(worker), "broken")
		m.CancelAll(entries[2].GetChildId())
		m.Delete(entries[3].GetChildId())
		hasSteps(m, id, "done done result, dead failed broken, cancelled cancelled, "+
			"deleted failed the task is no longer live, and its outcome is unknown, live pending")
	})
}

func TestHistoryShowsChildrenThatWereCancelledWithTheirParent(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		l := m.LeaseNext(m.Session("q"))
		const children = 1001 // more than one page can look up
		for _, part := range [][2]int{{0, 1000}, {1000, children}} {
			var writes []*pb.JournalWrite
			for i := part[0]; i < part[1]; i++ {
				writes = append(writes, rpctest.ChildIn("c", fmt.Sprint(i)))
			}
			m.Record(l, writes...)
		}
		suspendAll(m, l)
		m.CancelAll(id)
		m.Until("the children are cancelled", func() bool {
			out, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "c"})
			return err == nil && out.GetQueue().GetPending() == 0
		})
		entries, pages := listSteps(m, id)
		if n := strings.Count(outcomes(entries), "cancelled"); n != children || len(entries) != children || pages != 2 {
			t.Errorf("%d of %d entries in %d pages are cancelled", n, len(entries), pages)
		}
		if e := m.Get(id).GetJournal().GetEntries()[0]; e.GetState() != pb.JournalEntry_cancelled || e.GetFinishedAt() == nil {
			t.Errorf("first entry of the task: %v", e)
		}
	})
}

func TestListStepsReadsAFinishedTaskOnce(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := servertest.Start(t)
		id := m.Enqueue(&pb.NewTask{Queue: "q", Payload: make([]byte, 1<<20)})[0]
		l := m.LeaseNext(m.Session("q"))
		m.Record(l, rpctest.StepOf("a", nil))
		m.CompleteWith(l, nil)
		least := uint64(math.MaxUint64) // other goroutines can only add to a sample
		m.Until("a request copies the payload only once", func() bool {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			listSteps(m, id)
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
			return least < 2<<20
		})
	})
}

// exportFamily returns a suspended parent and its two pending children, exported from a separate cluster.
func exportFamily(t *testing.T) []*pb.Task {
	from := servertest.Start(t, rpctest.WithIDsFromOne)
	from.Enqueue(&pb.NewTask{Queue: "q"})
	l := from.LeaseNext(from.Session("q"))
	from.Record(l, rpctest.ChildIn("good", "good"), rpctest.ChildIn("bad", "bad"))
	suspendAll(from, l)
	list, err := from.Tasks.ListTasks(from.Ctx(), &pb.ListTasksRequest{Where: "priority == 5"})
	from.Check(err)
	return list.GetTasks()
}

// TestImportOfChildrenInAnyOrder imports each task in a separate request, into clusters in which some of the IDs are taken.
func TestImportOfChildrenInAnyOrder(t *testing.T) {
	var family []*pb.Task
	rpctest.SimulateAlone(t, func(t *testing.T) { family = exportFamily(t) })
	// Lower case imports the parent, the good child or the bad child. Upper case runs it. x enqueues an unrelated task.
	for _, test := range []struct{ taken, events string }{
		{"", "pPxgGbB"}, {"", "gGbBp"}, {"p", "pPgbBG"}, {"p", "gbpPGB"}, {"p", "gGbBp"}, {"gb", "pPbBgG"}, {"pgb", "gGpPbB"},
	} {
		t.Run(test.taken+"/"+test.events, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := servertest.Start(t, rpctest.WithIDsFromOne)
				time.Sleep(time.Second) // an import recognizes a task by its ID and the time of its creation
				if test.taken != "" {
					for i, id := range m.Enqueue(&pb.NewTask{Queue: "other"}, &pb.NewTask{Queue: "other"}, &pb.NewTask{Queue: "other"}) {
						if !strings.Contains(test.taken, "pgb"[i:i+1]) {
							m.Delete(id)
						}
					}
				}
				for _, event := range test.events {
					switch event {
					case 'x':
						m.Enqueue(&pb.NewTask{Queue: "other"})
					case 'P':
						suspendAll(m, m.LeaseNext(m.Session("q")))
					case 'G':
						m.CompleteWith(m.LeaseNext(m.Session("good")), []byte("result"))
					case 'B':
						m.FailWith(m.LeaseNext(m.Session("bad")), "broken")
					default:
						line := family[strings.IndexRune("pgb", event)]
						r := m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{line}})[0]
						if r.GetError() != nil || (r.GetNewId() != "") != strings.ContainsRune(test.taken, event) {
							t.Fatal(r)
						}
					}
				}
				if got := outcomes(m.LeaseNext(m.Session("q")).GetJournal().GetEntries()); got != "good done result, bad failed broken" {
					t.Errorf("journal: %s", got)
				}
			})
		})
	}
}

func TestExplainAChildThatIsNotImportedYet(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Import(&pb.ImportTasksRequest{Tasks: exportFamily(t)[:1]})[0].GetId()
		suspendAll(m, m.LeaseNext(m.Session("q")))
		if _, text := m.Call("GET", "/v1/tasks/"+id+":explain", ""); !strings.Contains(text, "which fails unless it is imported by") {
			t.Errorf("explanation: %s", text)
		}
	})
}
