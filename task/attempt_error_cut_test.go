package task_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

const cutMark = "… (cut to save memory)"

// failWith makes a task fail permanently a second later, after retrying it if necessary. It must be
// the only pending task of session 1.
func (d *direct) failWith(id task.ID, text string) {
	d.t.Helper()
	d.clock += second
	token := d.do(&task.Retry{IDs: []task.ID{id}}, &task.Lease{Session: 1, Max: 1})[1].Leased[0].Token
	outcome := task.Outcome{ID: id, Token: token, Kind: task.OutcomeFailPermanent, Data: []byte(text)}
	d.do(&task.Finish{Outcomes: []task.Outcome{outcome}})
}

// cutAll cuts the tasks that a scan finds, and returns their number.
func (d *direct) cutAll() int {
	d.t.Helper()
	var found []task.Cuttable
	for after, more := task.ID(0), true; more; more = after != 0 {
		found, after = d.view().ScanCuttable(found, after, 2)
	}
	for _, c := range found {
		d.do(&task.CutErrors{Through: c.FailedAt, IDs: []task.ID{c.ID}})
	}
	d.checkInvariants()
	return len(found)
}

func (d *direct) errorTexts(id task.ID) (texts []string) {
	for _, e := range d.get(id).Errors {
		texts = append(texts, e.Message)
	}
	return texts
}

func TestCutErrorsKeepsTheStartOfTheLastError(t *testing.T) {
	long := strings.Repeat("x", 4000)
	cases := []struct{ errors, want []string }{
		{[]string{long}, []string{long[:100] + cutMark}},
		{[]string{long, "short"}, []string{"short" + cutMark}},
		{[]string{"a" + strings.Repeat("é", 900)}, []string{"a" + strings.Repeat("é", 49) + cutMark}},
		{[]string{long[:110]}, []string{long[:110]}}, // the mark would make it longer
		{[]string{"a", "b"}, []string{"a", "b"}},
	}
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: cutLevel})
	d.session("q")
	var ids []task.ID
	for _, c := range cases {
		id := d.add(task.NewTask{Queue: "q"})
		for _, text := range c.errors {
			d.failWith(id, text)
		}
		ids = append(ids, id)
	}

	before := d.view().MemoryFootprint().Tasks
	same(t, "tasks that the scan finds", d.cutAll(), 3)
	if saved := before - d.view().MemoryFootprint().Tasks; saved < 9000 {
		t.Errorf("the cuts saved %d bytes, want at least 9000", saved)
	}
	same(t, "tasks that the next scan finds", d.cutAll(), 0)

	d.reload()
	for i, c := range cases {
		same(t, "errors", d.errorTexts(ids[i]), c.want)
	}
	same(t, "dead letters", d.queue("q").Live[task.DeadLetter], uint64(len(cases)))
	same(t, "cuts", maps.Collect(d.view().ErrorCuts()),
		map[string]task.ErrorCuts{"q": {Tasks: 3, LastAt: d.view().Now()}})
}

func TestCutErrorsSparesATaskThatHasFailedAgain(t *testing.T) {
	long := strings.Repeat("x", 4000)
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: cutLevel})
	d.session("q")
	id := d.add(task.NewTask{Queue: "q"})
	d.failWith(id, long)
	scanned := d.view().Now()
	d.failWith(id, long)
	d.do(&task.CutErrors{Through: scanned, IDs: []task.ID{id, id + 1}})
	same(t, "errors", d.errorTexts(id), []string{long, long})
}

func TestErrorsOfEarlierReleasesAreNeverCut(t *testing.T) {
	long := strings.Repeat("x", 4000)
	for _, rewinds := range []bool{false, true} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: cutLevel - 1})
		d.session("q")
		old := d.add(task.NewTask{Queue: "q"})
		d.failWith(old, long)
		both := d.add(task.NewTask{Queue: "q"})
		d.failWith(both, long)
		cutBoth := &task.CutErrors{Through: d.clock + day, IDs: []task.ID{old, both}}
		same(t, "code below the level", d.do(cutBoth)[0].Code, task.Invalid)

		d.do(&task.RaiseFeatureLevel{Level: cutLevel})
		d.reload()
		if rewinds {
			d.rewindTo(d.clock - hour)
		}
		d.failWith(both, long)
		d.failWith(both, long)
		same(t, "tasks that the scan finds", d.cutAll(), 1)
		d.do(cutBoth)
		same(t, "errors from before the upgrade", d.errorTexts(old), []string{long})
		same(t, "errors from before and after it", d.errorTexts(both), []string{long, long[:100] + cutMark})
	}
}
