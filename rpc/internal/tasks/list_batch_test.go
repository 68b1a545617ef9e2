package tasks_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// batchReader reads the finished tasks of a batch in one way. It returns what it found, and how many tasks it read.
type batchReader func(m *rpctest.Member, query *pb.ListTasksRequest) (found []string, visited uint64)

// batchReaders are the ways to read a history. The query has either a batch ID or a filter.
func batchReaders() map[string]batchReader {
	return map[string]batchReader{
		"list":   listPages,
		"search": searchPages,
		"count":  countMatches,
		"newest first": func(m *rpctest.Member, query *pb.ListTasksRequest) ([]string, uint64) {
			query = proto.CloneOf(query)
			query.NewestFirst = true
			return listPages(m, query)
		},
		"list with another filter": func(m *rpctest.Member, query *pb.ListTasksRequest) ([]string, uint64) {
			query = proto.CloneOf(query)
			if query.GetWhere() != "" {
				query.Where += " && "
			}
			query.Where += `kind != "other"`
			return listPages(m, query)
		},
	}
}

func listPages(m *rpctest.Member, query *pb.ListTasksRequest) (found []string, visited uint64) {
	req := proto.CloneOf(query)
	for more := true; more; more = req.GetCursor() != "" {
		resp, err := m.Tasks.ListTasks(m.Ctx(), req)
		m.Check(err)
		for _, t := range resp.GetTasks() {
			found = append(found, t.GetId())
		}
		visited += resp.GetVisited()
		req.Cursor = resp.GetNextCursor()
	}
	return found, visited
}

// filterOf returns a query's filter, or the filter that is equivalent to its batch ID.
func filterOf(query *pb.ListTasksRequest) string {
	if query.GetBatchId() != "" {
		return fmt.Sprintf("batch_id == %q", query.GetBatchId())
	}
	return query.GetWhere()
}

func searchPages(m *rpctest.Member, query *pb.ListTasksRequest) (found []string, visited uint64) {
	req := &pb.SearchTasksRequest{Queue: query.GetQueue(), States: query.GetStates(), Limit: query.GetLimit(), Where: filterOf(query)}
	for more := true; more; more = req.GetCursor() != "" {
		resp, err := m.Tasks.SearchTasks(m.Ctx(), req)
		m.Check(err)
		for _, t := range resp.GetTasks() {
			found = append(found, t.GetId())
		}
		visited += resp.GetVisited()
		req.Cursor = resp.GetNextCursor()
	}
	return found, visited
}

// countMatches returns an empty string for each match.
func countMatches(m *rpctest.Member, query *pb.ListTasksRequest) (found []string, visited uint64) {
	selection := &pb.Selection{Queue: query.GetQueue(), States: query.GetStates(), Where: filterOf(query)}
	resp, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_delete, Selection: selection})
	m.Check(err)
	return make([]string, resp.GetMatched()), resp.GetVisited()
}

// cancelNew puts n tasks of a batch, or of none, into a queue's history.
func cancelNew(m *rpctest.Member, n int, queue, batch string) {
	m.CancelAll(m.Enqueue(slices.Repeat([]*pb.NewTask{{Queue: queue, BatchId: batch}}, n)...)...)
}

func awaitCheckpoint(m *rpctest.Member) {
	m.Enqueue(&pb.NewTask{Queue: "unread"}) // a checkpoint needs a change
	applied := m.Node.Status().AppliedIndex
	m.Until("a checkpoint", func() bool { return m.Node.Status().DurableIndex >= applied })
}

func TestReadingABatchSkipsOtherHistory(t *testing.T) {
	dir := t.TempDir()
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.StartIn(t, dir)
		cancelNew(m, 600, "other", "")
		cancelNew(m, 600, "q", "")
		batch := createBatch(m, &pb.CreateBatchRequest{}).GetId()
		query := &pb.ListTasksRequest{BatchId: batch, States: []pb.Task_State{pb.Task_cancelled}, Limit: 4}
		check := func(when string, members int) {
			for name, read := range batchReaders() {
				// A filtered page may read again what the previous one has read ahead.
				if found, visited := read(m, query); len(found) != members || visited > uint64(3*members) {
					t.Errorf("%s, %s: found %d tasks and read %d, want %d", name, when, len(found), visited, members)
				}
			}
		}
		check("before any result", 0)
		cancelNew(m, 10, "q", batch)
		cancelNew(m, 600, "q", "")
		cancelNew(m, 600, "other", "")
		check("in memory", 10)
		awaitCheckpoint(m)
		check("on disk", 10)

		// A restart forgets where the last member is, so the list must count the members.
		m.Stop()
		m = servertest.StartIn(t, dir)
		if found, visited := listPages(m, query); len(found) != 10 || visited != 10 {
			t.Errorf("after a restart: found %d tasks and read %d, want 10", len(found), visited)
		}
	})
}

// The full scan is a filter from which no batch can be derived.
func TestReadingABatchFindsWhatAFullScanFinds(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := t.TempDir()
			rpctest.Simulate(t, func(t *testing.T) {
				w := &batchWorld{Member: servertest.StartIn(t, dir), dir: dir, random: rand.New(rand.NewPCG(seed, 0))}
				found := 0
				for range 5 {
					w.batches = append(w.batches, createBatch(w.Member, &pb.CreateBatchRequest{}).GetId())
					for range 60 {
						w.change()
					}
					found += w.compare()
				}
				if found < 100 {
					t.Errorf("only %d results were compared", found)
				}
			})
		})
	}
}

// batchWorld changes the tasks of some batches at random. The server refuses many of the changes.
type batchWorld struct {
	*rpctest.Member
	dir     string
	random  *rand.Rand
	batches []string
	tasks   []string
}

func (w *batchWorld) oneOf(values ...string) string { return values[w.random.IntN(len(values))] }

func (w *batchWorld) queue() string { return w.oneOf("a", "b", "c") }

func (w *batchWorld) someTasks() []string {
	from := w.random.IntN(len(w.tasks))
	return w.tasks[from:min(from+3, len(w.tasks))]
}

func (w *batchWorld) change() {
	switch n := w.random.IntN(30); {
	case n < 8 || len(w.tasks) == 0:
		w.add()
	case n < 16:
		w.work()
	case n < 19:
		w.Must(w.Tasks.CancelTasks(w.Ctx(), &pb.CancelTasksRequest{Ids: w.someTasks()}))
	case n < 22:
		w.Must(w.Tasks.MoveTasks(w.Ctx(), &pb.MoveTasksRequest{Ids: w.someTasks(), Queue: w.queue()}))
	case n < 25:
		w.Must(w.Tasks.RetryTasks(w.Ctx(), &pb.RetryTasksRequest{Ids: w.someTasks()}))
	case n < 26:
		w.Must(w.Tasks.DeleteTasks(w.Ctx(), &pb.DeleteTasksRequest{Ids: w.someTasks()}))
	case n < 27:
		cancelNew(w.Member, 1+w.random.IntN(300), w.queue(), "")
	case n < 28:
		w.Must(w.Batches.CloseBatch(w.Ctx(), &pb.CloseBatchRequest{Id: w.batches[0]}))
	case n < 29:
		awaitCheckpoint(w.Member)
	default:
		w.Stop()
		w.Member = servertest.StartIn(w.T, w.dir)
	}
}

// add enqueues tasks. A unique key may make a task of another batch join instead.
func (w *batchWorld) add() {
	req := &pb.EnqueueRequest{}
	for range 5 {
		t := &pb.NewTask{Queue: w.queue(), BatchId: w.oneOf(w.oneOf(w.batches...), w.oneOf(w.batches...), "")}
		if w.random.IntN(4) == 0 {
			t.UniqueKey = w.oneOf("x", "y")
			t.UniqueMode = pb.UniqueMode_return
		}
		req.Tasks = append(req.Tasks, t)
	}
	ids, _ := enqueueResults(w.Member, req)
	for _, id := range ids {
		if id != "" && !slices.Contains(w.tasks, id) {
			w.tasks = append(w.tasks, id)
		}
	}
}

// work completes some tasks of a queue, and makes others dead letters.
func (w *batchWorld) work() {
	for _, l := range w.Lease(&pb.LeaseRequest{SessionId: w.Session(w.queue()), MaxTasks: 4}) {
		if w.random.IntN(3) == 0 {
			w.Kill(l, "broken")
		} else {
			w.CompleteWith(l, nil)
		}
	}
}

// compare reads every batch in every way, and returns the number of results.
func (w *batchWorld) compare() (results int) {
	for _, batch := range w.batches {
		for name, read := range batchReaders() {
			states := [][]pb.Task_State{{pb.Task_completed}, {pb.Task_cancelled}, {pb.Task_completed, pb.Task_cancelled}}
			query := &pb.ListTasksRequest{Queue: w.oneOf("", "", w.queue()), States: states[w.random.IntN(3)], Limit: 1 + w.random.Uint32N(5)}
			query.Where = fmt.Sprintf("batch_id.startsWith(%q)", batch)
			want, _ := read(w.Member, query)
			query.Where = fmt.Sprintf("batch_id == %q", batch)
			byFilter, _ := read(w.Member, query)
			query.Where = ""
			query.BatchId = batch
			byID, _ := read(w.Member, query)
			if !slices.Equal(byID, want) || !slices.Equal(byFilter, want) {
				w.T.Fatalf("%s of %v: got %q by ID and %q by filter, want %q", name, query, byID, byFilter, want)
			}
			results += len(want)
		}
	}
	return results
}
