package tasks_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// equalityWords need escapes in JSON, contain each other, or have a length of two bytes in a record.
var equalityWords = []string{"7", "47", "a/b", `say "7"`, `back\slash`, "müller", "Müller", "<&>", "😀", "\ufffd", strings.Repeat("x", 128)}

// equalityTask returns a task that has a word in one field. Its payload may be escaped in several ways, or not be JSON at all.
func equalityTask(random *rand.Rand) *pb.NewTask {
	word := equalityWords[random.IntN(len(equalityWords))]
	n := &pb.NewTask{Queue: []string{"p", "q"}[random.IntN(2)], Payload: []byte(`{"note":"line\n"}`)}
	quoted, _ := json.Marshal(word)
	switch random.IntN(12) {
	case 0:
		n.Labels = map[string]string{"a": word}
	case 1:
		n.Labels = map[string]string{"b": word, "a": ""}
	case 2:
		n.FairKey = word
	case 3:
		n.SingletonKey = word
	case 4:
		n.StickyKey = word
	case 5:
		n.UniqueKey = word
	case 6:
		n.Payload = fmt.Appendf(nil, `{"a": %s}`, quoted)
		n.FairKey = word
	case 7:
		escape := strings.NewReplacer("ü", `\u00fc`, "/", `\/`, `"7`, `"\u0037`, "😀", `\ud83d\ude00`, "\ufffd", `\ud800`)
		n.Payload = fmt.Appendf(nil, `{"a":%s,"list":[%[1]s]}`, escape.Replace(string(quoted)))
	case 8:
		n.Payload = fmt.Appendf(nil, `{"a":%s}`, quoted)
		n.Payload[random.IntN(len(n.Payload))] = []byte{0xff, '\\', '"'}[random.IntN(3)]
	}
	return n
}

// A top-level equality rejects finished tasks before they are decoded, and one inside a macro is evaluated by CEL. Both must select the same
// tasks, in lists of either order, counts and bulk operations.
func TestSiftedEqualityAgreesWithCEL(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		random := rand.New(rand.NewPCG(5, 6))
		var ids []string
		finish := func(n int) {
			var tasks []*pb.NewTask
			for range n {
				task := equalityTask(random)
				if task.GetUniqueKey() != "" { // the key must be free again before the next task uses it
					m.CancelAll(m.Enqueue(task)...)
					continue
				}
				tasks = append(tasks, task)
			}
			batch := m.Enqueue(tasks...)
			m.CancelAll(batch...)
			ids = append(ids, batch...)
		}
		finish(1200)
		m.Delete(ids[300:850]...)
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
		m.Delete(ids[:20]...)
		finish(40)

		cancelled := []pb.Task_State{pb.Task_cancelled}
		inPagesOf := func(limit int, where string, newest bool) []string {
			return m.ListAll(&pb.ListTasksRequest{States: cancelled, Where: where, NewestFirst: newest, Limit: uint32(limit)})
		}
		list := func(where string, newest bool) []string { return inPagesOf(1000, where, newest) }
		count := func(where string) [2]uint64 {
			selection := &pb.Selection{Where: where, States: cancelled}
			out, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_delete, Selection: selection})
			m.Check(err)
			return [2]uint64{out.GetMatched(), out.GetVisited()}
		}

		found := 0
		for _, field := range []string{"labels.a", `labels["b"]`, "fair_key", "singleton_key", "sticky_key", "unique_key", "payload.a", "payload.list[0]"} {
			for _, word := range append([]string{""}, equalityWords...) {
				where := []string{
					"%s == %s", "%[2]s == %[1]s", `queue == "q" && %s == %s`, `%s == %s && (fair_key != "" || priority < 9)`, "payload.a == %[2]s && %[1]s == %[2]s",
				}[random.IntN(5)]
				where = fmt.Sprintf(where, field, strconv.Quote(word))
				plain := "[1].all(x, " + where + ")"
				newest := random.IntN(2) == 0
				want := list(plain, newest)
				if got := inPagesOf(2+random.IntN(20), where, newest); !slices.Equal(got, want) {
					t.Errorf("%s, newest first %t: got %v, want %v", where, newest, got, want)
				}
				if got, want := count(where), count(plain); got != want {
					t.Errorf("%s: matched and visited %v, want %v", where, got, want)
				}
				found += len(want)
			}
		}
		if found < 500 {
			t.Errorf("only %d matches: the test compares too little", found)
		}

		const customer = `fair_key == "7"`
		want := list("!("+customer+")", false)
		m.Must(m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{
			Action: pb.Operation_delete, Selection: &pb.Selection{Where: customer, States: cancelled},
		}))
		m.Until("the deletion", func() bool { return len(list(customer+" || false", false)) == 0 })
		if got := list("", false); !slices.Equal(got, want) {
			t.Errorf("after the deletion, %d tasks are left, want %d", len(got), len(want))
		}
	})
}

func TestEqualityDoesNotDecodeOtherTasks(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := servertest.Start(t)
		tasks := rpctest.Some(5000, "q")
		for _, n := range tasks {
			n.Payload = []byte(`{"order":"M\u00fcller"}`)
		}
		m.CancelAll(m.Enqueue(tasks...)...)
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })

		cancelled := []pb.Task_State{pb.Task_cancelled}
		for _, where := range []string{`labels.order == "4711"`, `priority < 9 && unique_key == "4711"`, `payload.order == "4711"`} {
			count := &pb.CountOperationRequest{Action: pb.Operation_delete, Selection: &pb.Selection{Where: where, States: cancelled}}
			for name, request := range map[string]func(){
				"oldest first": func() { m.ListAll(&pb.ListTasksRequest{States: cancelled, Where: where}) },
				"newest first": func() { m.ListAll(&pb.ListTasksRequest{States: cancelled, Where: where, NewestFirst: true}) },
				"count":        func() { m.Must(m.Operations().CountOperation(m.Ctx(), count)) },
			} {
				if allocations := testing.AllocsPerRun(2, request); allocations > float64(len(tasks)) {
					t.Errorf("%s, %s: %v allocations for %d tasks", where, name, allocations, len(tasks))
				}
			}
		}
	})
}
