package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func newDirectAt(t *testing.T, level uint32) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: level})
	return d
}

func (d *direct) offer(n task.NewTask) task.Item {
	return d.do(&task.Enqueue{Tasks: []task.NewTask{n}})[0].Items[0]
}

func keyed(kind string, mode task.UniqueMode) task.NewTask {
	return task.NewTask{Queue: "q", Kind: kind, UniqueKey: "order-7", UniqueMode: mode}
}

func TestKeyOfAnotherKindIsAConflict(t *testing.T) {
	for name, leave := range map[string]func(task.ID) task.Command{
		"waiting":   func(task.ID) task.Command { return &task.Tick{} },
		"cancelled": func(id task.ID) task.Command { return &task.Cancel{IDs: []task.ID{id}} },
		"deleted":   func(id task.ID) task.Command { return &task.Delete{IDs: []task.ID{id}} },
		"moved and deleted": func(id task.ID) task.Command {
			return &task.Move{IDs: []task.ID{id}, Queue: "other"}
		},
	} {
		for _, mode := range []task.UniqueMode{task.UniqueReturn, task.UniqueReplace} {
			t.Run(fmt.Sprint(name, "/mode ", mode), func(t *testing.T) {
				d := newDirectAt(t, task.SupportedLevel)
				invoice := keyed("invoice", mode)
				invoice.UniqueWindow = hour
				holder := d.add(invoice)
				d.do(leave(holder))
				if d.get(holder).Queue == "other" {
					d.do(&task.Delete{IDs: []task.ID{holder}})
				}
				d.reload()

				ship := keyed("ship", mode)
				same(t, "another kind", d.offer(ship), task.Item{ID: holder, Code: task.UniqueTaken})
				graph := d.do(&task.EnqueueGraph{Tasks: []task.NewTask{ship}})[0]
				same(t, "another kind in a workflow", graph.Code, task.UniqueTaken)
				same(t, "error of the same kind", d.offer(invoice).Code.Err(), nil)
			})
		}
	}
}

func TestKeyOfAnotherKindAtLevel13(t *testing.T) {
	d := newDirectAt(t, 13)
	invoice := keyed("invoice", task.UniqueReturn)
	invoice.UniqueWindow = hour
	holder := d.add(invoice)
	same(t, "code", d.offer(keyed("ship", task.UniqueReturn)).Code, task.Existing)

	// The window has no kind, and must still deduplicate after the upgrade.
	d.do(&task.Cancel{IDs: []task.ID{holder}}, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.reload()
	same(t, "code after the upgrade", d.offer(invoice).Code, task.Existing)
}

func TestDebounceTakesTheKeyOfAnotherKind(t *testing.T) {
	d := newDirectAt(t, task.SupportedLevel)
	running := d.running(keyed("subscribe", task.UniqueDebounce))
	next := d.add(keyed("unsubscribe", task.UniqueDebounce))
	same(t, "states", []task.State{d.state(running), d.state(next)}, []task.State{task.Running, task.Pending})
}

func TestRequestIDOfOtherKinds(t *testing.T) {
	invoice := task.KindDigest(0).Add("invoice")
	ship := task.KindDigest(0).Add("ship")
	for _, tt := range []struct {
		name          string
		first, second task.KindDigest
		want          task.Code
	}{
		{"the same kind", ship, ship, task.OK},
		{"another order", ship.Add("invoice"), invoice.Add("ship"), task.OK},
		{"first sent before the upgrade", 0, ship, task.OK},
		{"another kind", invoice, ship, task.RequestIDUsed},
	} {
		d := newDirectAt(t, task.SupportedLevel)
		enqueue := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}
		d.do(&task.Request{ID: "order-7", Kinds: tt.first, Command: enqueue})
		d.reload()

		result := d.do(&task.Request{ID: "order-7", Kinds: tt.second, Command: enqueue})[0]
		same(t, tt.name, result.Code, tt.want)
		same(t, tt.name+": tasks", d.queue("q").Enqueued, uint64(1))
	}
}

func TestKindDigestsAreStored(t *testing.T) {
	same(t, "digest of ship", task.KindDigest(0).Add("ship"), task.KindDigest(14662471520466337450))

	random := rand.New(rand.NewPCG(1, 2))
	d := newDirectAt(t, task.SupportedLevel)
	for i := range 100 {
		request := &task.Request{ID: fmt.Sprint(i), Owner: []string{"", "o"}[i%2], Command: &task.OpenProducer{}}
		request.Kinds = task.KindDigest(random.Uint64()>>random.IntN(64) | 1)
		d.do(request)
		d.reload()

		same(t, "replayed", d.do(request)[0].Replayed, true)
		request.Kinds ^= 2 << random.IntN(63)
		same(t, "code for another digest", d.do(request)[0].Code, task.RequestIDUsed)
	}
}

func TestTypeLabelsOfADebounceKeepTheOthers(t *testing.T) {
	team := task.Label{Key: "team", Value: "a"}
	types := task.Label{Key: "rowlock.types", Value: "new"}
	var full []task.Label
	for i := range 32 {
		full = append(full, task.Label{Key: fmt.Sprintf("k%02d", i)})
	}
	debounce := func(payload string, labels ...task.Label) *task.Enqueue {
		return &task.Enqueue{Tasks: []task.NewTask{{
			Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueDebounce, Delay: hour, Payload: []byte(payload), Labels: labels,
		}}}
	}

	for name, tt := range map[string]struct {
		level     uint32
		old, want []task.Label
		code      task.Code
	}{
		"level 13": {13, []task.Label{team}, []task.Label{types}, task.Existing},
		"level 14": {14, []task.Label{{Key: "rowlock.types.1"}, team}, []task.Label{types, team}, task.Existing},
		"no room":  {14, full, full, task.Invalid},
	} {
		d := newDirectAt(t, tt.level)
		id := d.do(debounce("old", tt.old...))[0].Items[0].ID
		same(t, name+": code", d.do(debounce("new", types))[0].Items[0].Code, tt.code)
		got, _ := d.view().Task(id)
		same(t, name+": labels", got.Labels, tt.want)
	}
}
