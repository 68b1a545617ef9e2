package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func blankDriver(t *testing.T) *driver {
	t.Helper()
	d := &driver{t: t, m: task.NewMachine(), s: openTest(t, t.TempDir())}
	d.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return d
}

// enqueueWord adds a task to the queue q, with a word in its record and in its payload.
func (d *driver) enqueueWord(word string, repeats int) task.ID {
	return d.apply(&task.Enqueue{Tasks: []task.NewTask{
		{Queue: "q", Kind: "kind-" + word, Payload: bytes.Repeat([]byte("payload-"+word), repeats)},
	}}).Items[0].ID
}

func (d *driver) deleteFinished(id task.ID, sequence uint64) {
	d.apply(&task.DeleteFinished{Refs: []task.FinishedRef{{ID: id, Queue: 1, Sequence: sequence}}})
}

func (d *driver) fileHas(word string) bool {
	b, err := os.ReadFile(d.s.dir.State())
	must(d.t, err)
	return bytes.Contains(b, []byte(word))
}

func TestVacuumRemovesDeletedTasks(t *testing.T) {
	for name, c := range map[string]struct {
		live, dropsOthers bool
		remove            func(d *driver, id task.ID)
	}{
		"live":     {live: true, remove: func(d *driver, id task.ID) { d.apply(&task.Delete{IDs: []task.ID{id}}) }},
		"purge":    {live: true, remove: func(d *driver, _ task.ID) { d.apply(&task.PurgeQueue{Queue: "q"}); d.apply(&task.Tick{}) }},
		"finished": {remove: func(d *driver, id task.ID) { d.deleteFinished(id, 1) }},
		"queue":    {dropsOthers: true, remove: func(d *driver, _ task.ID) { d.apply(&task.DeleteQueue{Queue: "q"}) }},
		"bulk": {remove: func(d *driver, id task.ID) {
			op := d.apply(&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationDelete, States: []task.State{task.Cancelled}}})
			d.apply(&task.StepOperation{ID: op.Items[0].ID, Tasks: []task.OperationTask{{ID: id, State: task.Cancelled, Queue: 1, Sequence: 1}}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, repeats := range []int{1, chunkBytes / 8} {
				d := blankDriver(t)
				id, other := d.enqueueWord("secret", repeats), d.enqueueWord("public", 1)
				if !c.live {
					d.apply(&task.Cancel{IDs: []task.ID{id}})
				}
				d.apply(&task.Cancel{IDs: []task.ID{other}})
				d.checkpoint(0)
				if !d.fileHas("secret") {
					t.Fatal("the task is not in the file")
				}
				c.remove(d, id)
				d.checkpoint(0)
				_, err := d.s.Vacuum(t.Context(), unthrottled(nil))
				must(t, err)
				if d.fileHas("secret") {
					t.Error("the file has the deleted task")
				}
				kept, _, err := viewTest(t, d.s).Finished(other)
				if err != nil || !c.dropsOthers && string(kept.Payload) != "payload-public" {
					t.Errorf("the other task: %q, %v", kept.Payload, err)
				}
				m, _, err := d.s.Load()
				must(t, err)
				if m.Hash() != d.m.Hash() {
					t.Error("the state hash has changed")
				}
			}
		})
	}
}

// TestVacuumRemovesTrimmedTasks moves the watermark into a chunk. That also drops the tombstones below it.
func TestVacuumRemovesTrimmedTasks(t *testing.T) {
	d := blankDriver(t)
	ids := []task.ID{d.enqueueWord("secret", 1), d.enqueueWord("secret", 1), d.enqueueWord("public", 1)}
	d.apply(&task.Cancel{IDs: ids})
	d.deleteFinished(ids[0], 1)
	d.checkpoint(0)
	must(t, d.s.Commit(&task.Checkpoint{Trims: []task.HistoryTrim{{Queue: 1, Before: 3}}}, d.s.Position()))
	_, err := d.s.Vacuum(t.Context(), unthrottled(nil))
	must(t, err)
	if d.fileHas("secret") || !d.fileHas("public") {
		t.Errorf("the file has the trimmed tasks: %v, the retained one: %v", d.fileHas("secret"), d.fileHas("public"))
	}
}

func TestVacuumFreesSpaceOfDeletedHistory(t *testing.T) {
	d, ids := largeDriver(t)
	d.apply(&task.Cancel{IDs: ids})
	for i, id := range ids {
		d.deleteFinished(id, uint64(i+1))
	}
	d.checkpoint(0)
	r, err := d.s.Vacuum(t.Context(), unthrottled(nil))
	must(t, err)
	if r.After > r.Before/4 || d.fileHas(string(largeOf(largeTasks-1))) {
		t.Errorf("from %d to %d bytes", r.Before, r.After)
	}
	must(t, d.s.Close())
	_, err = PrepareImage(d.s.dir.State())
	must(t, err)
}

// TestBlankKeepsDamageVisible damages the neighbor of a deleted task. Only a damaged record keeps the chunk from being blanked.
func TestBlankKeepsDamageVisible(t *testing.T) {
	for damaged, want := range map[string]error{"payload-public": nil, "kind-public": ErrCorrupt} {
		d := blankDriver(t)
		ids := []task.ID{d.enqueueWord("secret", 1), d.enqueueWord("public", 1)}
		d.apply(&task.Cancel{IDs: ids})
		d.deleteFinished(ids[0], 1)
		d.checkpoint(0)
		s := rot(t, d.s, damaged)
		if _, err := s.Vacuum(t.Context(), VacuumOptions{MinFree: 1, Erase: true}); !errors.Is(err, want) {
			t.Errorf("%s: erase: got %v, want %v", damaged, err, want)
		}
		_, err := s.Vacuum(t.Context(), unthrottled(nil))
		must(t, err)
		if _, _, err := viewTest(t, s).Finished(ids[1]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: read: got %v, want %v", damaged, err, ErrCorrupt)
		}
	}
}

// The blank skips the chunks between deleted tasks. It must find every deleted task, in any chunk of any queue.
func TestBlankFindsScatteredTasks(t *testing.T) {
	const queues, chunks, perChunk = 3, 12, 3
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 1))
		d := blankDriver(t)
		var deleted []task.FinishedRef
		words := map[string]bool{} // whether the file must keep each
		for chunk := range chunks {
			for i := range queues * perChunk {
				word := fmt.Sprintf("<word %d %d>", chunk, i)
				n := task.NewTask{Queue: fmt.Sprint("q", i%queues), Payload: bytes.Repeat([]byte(word), 1+random.IntN(400))}
				id := d.apply(&task.Enqueue{Tasks: []task.NewTask{n}}).Items[0].ID
				d.apply(&task.Cancel{IDs: []task.ID{id}})
				words[word] = random.IntN(12) > 0
				if !words[word] {
					deleted = append(deleted, task.FinishedRef{ID: id, Queue: uint32(1 + i%queues), Sequence: uint64(1 + chunk*perChunk + i/queues)})
				}
			}
			d.checkpoint(0)
		}
		d.apply(&task.DeleteFinished{Refs: deleted})
		d.checkpoint(0)
		_, err := d.s.Vacuum(t.Context(), unthrottled(nil))
		must(t, err)
		for word, want := range words {
			if got := d.fileHas(word); got != want {
				t.Errorf("seed %d: the file has %s: got %t, want %t", seed, word, got, want)
			}
		}
	}
}
