package task_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func failureWith(l task.Leased, detail string) *task.Finish {
	failure := task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent, Data: []byte("KeyError"), Detail: []byte(detail)}
	return &task.Finish{Outcomes: []task.Outcome{failure}}
}

func TestDetailIsKeptOrDroppedWhole(t *testing.T) {
	for name, c := range map[string]struct {
		limit task.ErrorDetail
		size  int
		kept  bool
	}{
		"the largest":         {task.DetailFull, task.MaxAttemptDetail, true},
		"too large":           {task.DetailFull, task.MaxAttemptDetail + 1, false},
		"brief, and small":    {task.DetailBrief, 512, true},
		"brief, and larger":   {task.DetailBrief, 513, false},
		"when memory is full": {task.DetailNone, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRerunning(t)
			l := s.begin(task.NewTask{})
			detail := strings.Repeat("x", c.size)
			s.do(&task.LimitErrorDetail{Detail: c.limit}, failureWith(l, detail))
			s.reload()

			got := s.get(l.ID).Errors[0]
			same(t, "detail", []any{got.Detail, got.DetailDropped}, []any{map[bool]string{true: detail}[c.kept], !c.kept})
		})
	}
}

func TestDetailCountsInMemoryAndIsCut(t *testing.T) {
	s := newRerunning(t)
	s.setQuota("q", task.QuotaLimits{MemoryBytes: 1 << 30})
	s.pass(second)
	l := s.begin(task.NewTask{})
	s.do(failureWith(l, strings.Repeat("x", 4000)))
	before := s.quotaUse("q").MemoryBytes

	s.cutAll()
	got := s.get(l.ID).Errors[0]
	same(t, "after the cut", []any{got.Detail, got.DetailDropped}, []any{"", true})
	same(t, "the cut has freed it", before-s.quotaUse("q").MemoryBytes >= 3900, true)
}

func TestOutcomeFieldsNeedTheirLevel(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		l := s.begin(task.NewTask{})
		failure := failureWith(l, "sealed")
		same(t, "level of a detail", task.LevelOf(failure), rerunLevel)
		s.do(failure)
		same(t, "the detail is stored", s.get(l.ID).Errors[0].Detail != "", changed)

		l = s.begin(task.NewTask{})
		completion := &task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Data: []byte("1T"), TypesLen: 1}}}
		same(t, "level of types", task.LevelOf(completion), rerunLevel)
		s.do(completion)
		same(t, "the types are stored", s.get(l.ID).ResultTypes != nil, changed)

		child := task.JournalEntry{Kind: task.EntryChild, State: task.EntryDone, Name: "c", Child: 1, Value: []byte("1T"), TypesLen: 1}
		rerun := task.NewTask{Queue: "q", Steps: []task.JournalEntry{child}}
		same(t, "level of a child's types", task.LevelOf(&task.Enqueue{Tasks: []task.NewTask{rerun}}), rerunLevel)
		same(t, "a child's types are accepted", s.offer(rerun).Code == task.OK, changed)
	})
}
