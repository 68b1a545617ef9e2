package task_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestLimitErrorDetail(t *testing.T) {
	d := newDirect(t)
	id, session := d.add(task.NewTask{Queue: "q"}), d.session("q")
	text := strings.Repeat("x", 1000)
	brief, none := &task.LimitErrorDetail{Detail: task.DetailBrief}, &task.LimitErrorDetail{Detail: task.DetailNone}
	for i, step := range []struct {
		prefix task.Command
		errors int
		last   string
	}{
		{brief, 1, text}, // ignored below its level
		{&task.RaiseFeatureLevel{Level: task.SupportedLevel}, 2, text},
		{brief, 1, text[:256]},
		{none, 1, "(memory was full)"},
		{&task.Tick{}, 2, text}, // the limit ended with its entry
	} {
		token := d.do(&task.Retry{IDs: []task.ID{id}}, &task.Lease{Session: session, Max: 1})[1].Leased[0].Token
		d.do(step.prefix, &task.Finish{Outcomes: []task.Outcome{{ID: id, Token: token, Kind: task.OutcomeFail, Data: []byte(text)}}})
		got, _ := d.machine().Task(id)
		if n := len(got.Errors); n != step.errors || got.Errors[n-1].Message != step.last || int(got.Errors[n-1].Attempt) != i+1 {
			t.Errorf("step %d: errors %+v", i, got.Errors)
		}
		d.checkInvariants()
	}
}
