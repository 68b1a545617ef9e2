package query

import (
	"cmp"
	"context"
	"slices"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// scanHistory is the number of finished tasks that a scan reads from disk at a time.
const scanHistory = 256

// fillFinished reads the next part of one queue's history into p.
func (s *Scan) fillFinished(ctx context.Context, v *View, p *portion) error {
	number := uint32(max(s.At.A, 1))
	if uint64(number) != s.At.A {
		s.At = task.OperationCursor{A: uint64(number)}
	}
	q, ok := v.QueueByNumber(number)
	if !ok {
		s.End = true
		return nil
	}
	from, before := s.historyRange(v, &q)
	s.At.B = max(s.At.B, from)
	if s.At.B >= before {
		s.At = task.OperationCursor{A: uint64(number) + 1}
		return nil
	}

	start := s.At
	count := min(scanHistory, before-s.At.B)
	if err := s.fillSifted(ctx, v, p, count); err != nil || s.At != start {
		return err
	}

	tasks, err := v.FinishedFrom(number, s.At.B, int(count))
	if err != nil {
		return err
	}
	for i := range tasks {
		t := &tasks[i]
		s.At.B = t.HistorySequence + 1
		if s.selects(t.ID, t.State, t.Kind) {
			s.Visited++
			s.addFinished(p, t)
		}
	}
	if len(tasks) == 0 { // the range is empty, or holds only deleted tasks that are still on disk
		s.At.B += count
	}
	return nil
}

// historyRange returns the sequences of a queue's history that the scan must read.
func (s *Scan) historyRange(v *View, q *task.Queue) (from, before uint64) {
	if !s.selectsQueue(q.Name) {
		return 0, 0
	}
	return v.HistoryRange(q, cmp.Or(s.Batch, s.Filter.Batch()))
}

// fillSifted reads the next count tasks on disk into p, except those that the filter rejects without
// decoding them. It does not advance the scan if the filter cannot do that, or if none of the next
// tasks is on disk.
func (s *Scan) fillSifted(ctx context.Context, v *View, p *portion, count uint64) error {
	pass := store.Pass{Queue: uint32(s.At.A), From: s.At.B, Before: s.At.B + count}
	pass.Prefilter.Record, pass.Prefilter.Payload = s.Filter.At(s.Now, ctx.Err).Prefilters()
	if pass.Prefilter.Empty() {
		return nil
	}
	disk, err := v.openDisk()
	if err != nil {
		return err
	}

	examined := 0
	return disk.Walk(pass, func(e *store.Encoded) (bool, error) {
		h, err := e.Headline()
		if err != nil {
			return false, err
		}
		s.At.B = e.Sequence + 1
		if v.Erased(h.ID) || !s.selects(h.ID, h.State, h.Kind) {
			return true, nil
		}
		s.Visited++
		examined += e.Size()
		if e.Rejected() {
			return examined < task.ReadBytes, nil
		}

		t, err := e.Decode()
		if err != nil {
			return false, err
		}
		v.CorrectFinished(&t)
		s.addFinished(p, &t)
		return examined < task.ReadBytes, nil
	})
}

func (s *Scan) addFinished(p *portion, t *task.Task) {
	p.finished = append(p.finished, *t)
	p.positions = append(p.positions, scanPosition{s.At, s.Visited})
}

func (s *Scan) selects(id task.ID, state task.State, kind string) bool {
	return slices.Contains(s.States, state) && (s.Kind == "" || kind == s.Kind) && (s.Below == 0 || id < s.Below)
}
