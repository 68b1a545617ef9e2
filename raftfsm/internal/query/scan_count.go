package query

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// countHistory is the number of finished tasks that a scan counts on disk at a time.
const countHistory = 4096

// lane is the progress of a count in one queue's history.
//
// Tasks that finished at about the same time are close together in the state file, whatever their
// queues. A count therefore continues with the lane that has reached the oldest task, which is
// likely to use what the other lanes have read ahead.
type lane struct {
	at      task.OperationCursor
	reached task.ID
}

// countFinished counts the next tasks of the first lane.
func (s *Scan) countFinished(ctx context.Context, read Reader) (n uint64, err error) {
	if s.lanes == nil {
		if err := read(s.openLanes); err != nil {
			return 0, err
		}
	}
	if len(s.lanes) > 0 {
		l := s.lanes[0]
		s.At = l.at
		n, err = s.countLane(ctx, read, &l)
		s.lanes = s.lanes[1:]
		if s.At.A == l.at.A {
			l.at = s.At
			i, _ := slices.BinarySearchFunc(s.lanes, l, func(a, b lane) int { return cmp.Compare(a.reached, b.reached) })
			s.lanes = slices.Insert(s.lanes, i, l)
		}
	}
	s.End = len(s.lanes) == 0
	return n, err
}

// openLanes adds a lane for each selected queue that has a history to read.
func (s *Scan) openLanes(v *View) error {
	s.lanes = []lane{}
	for _, q := range v.Queues("", math.MaxInt) {
		if from, before := s.historyRange(v, &q); from < before {
			s.lanes = append(s.lanes, lane{at: task.OperationCursor{A: uint64(q.Number), B: from}})
		}
	}
	slices.SortFunc(s.lanes, func(a, b lane) int { return cmp.Compare(a.at.A, b.at.A) })
	return nil
}

// countLane counts tasks by their headlines, or evaluates the filter if those do not suffice. At
// the end of the lane's queue, it moves the scan to the next queue.
func (s *Scan) countLane(ctx context.Context, read Reader, l *lane) (n uint64, err error) {
	err = read(func(v *View) (err error) {
		n, err = s.countEncoded(ctx, v, l)
		return err
	})
	if n > 0 || err != nil || s.At.B-l.at.B >= countHistory {
		return n, err
	}
	return s.countPortion(ctx, read)
}

// countEncoded counts the finished tasks on disk, and stops at the first one whose headline does
// not decide the filter.
func (s *Scan) countEncoded(ctx context.Context, v *View, l *lane) (n uint64, err error) {
	q, ok := v.QueueByNumber(uint32(s.At.A))
	if !ok {
		return 0, nil
	}
	_, before := s.historyRange(v, &q)
	if s.At.B >= before {
		return 0, nil
	}
	left := countHistory
	judge := s.Filter.At(s.Now, ctx.Err)
	var last task.Headline // chance caches the filter's result for tasks with the same state, kind and priority as last
	var chance task.Chance
	err = v.PassFinished(q.Number, s.At.B, before, false, func(sequence uint64, h task.Headline) bool {
		l.reached = h.ID
		if s.selects(h.ID, h.State, h.Kind) {
			if s.Filter != nil && (h.State != last.State || h.Kind != last.Kind || h.Priority != last.Priority) {
				// A headline does not say whether the task has failed, so assume that it may have.
				last = h
				chance = judge.Chance(&task.Sort{Queue: q.Name, Kind: h.Kind, State: h.State, Priority: h.Priority, Failed: true})
			}
			if chance == task.SomeChance {
				return false
			}
			s.Visited++
			if s.Filter == nil || chance == task.FullChance {
				n++
			}
		}
		s.At.B = sequence + 1
		left--
		return left > 0
	})
	return n, err
}
