package query

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

const (
	// scanTasks is how many tasks one look of a Scan returns at most, and scanPayloads how many with their payloads, which may have to be read
	// from disk.
	scanTasks    = 512
	scanPayloads = 64
	// scanLooks is how many live tasks it examines while it holds the member's lock.
	scanLooks = 8192
	// ScanTime is the longest time for which it holds that lock.
	ScanTime = time.Millisecond
	// scanHistory is how many finished tasks it reads from disk.
	scanHistory = 256
	// countHistory is how many it counts there.
	countHistory = 4096
	// siftBytes is how many bytes are sifted in the time that counting one task takes.
	siftBytes = 256
	// quickPayload is up to how many bytes of a payload are looked through while the member stands still.
	quickPayload = 4 << 10
)

// Scan goes through tasks in portions. The member stands still for a millisecond at a time, however many tasks there are and whatever the filter
// says: what isn't seen at once is evaluated for copies. What it finds is of different moments; each task is met once at most.
type Scan struct {
	Queue   string         // only tasks of this queue; "": of any
	Within  []string       // only tasks of queues that match one of these patterns; nil: of any
	Kind    string         // only tasks of this kind; "": of any
	States  []task.State   // live ones only, or finished ones only
	Below   task.ID        // only tasks with smaller IDs; 0: all
	Filter  *filter.Filter // only tasks that match it; nil: all
	Now     task.Time      // for the filter
	Payload bool           // with payloads

	// At is where it is; the zero value is the beginning. See task.OperationCursor.
	At task.OperationCursor
	// End: nothing is left.
	End bool

	Visited uint64    // tasks that it has met, whether they match or not
	Failed  []task.ID // those of them for which the filter couldn't be evaluated; it stops at task.MaxOperationStep of them

	Examples int         // so many of the tasks that it looks at and counts Count keeps
	Found    []task.Task // here, without their payloads

	surveyed bool
	poll     *task.Poll // what the filter says of each sort of live tasks; nil: it isn't known
	portion  portion    // memory for the next one
}

// After is where a scan goes on behind a task that it returned.
func (s *Scan) After(t *task.Task) task.OperationCursor {
	if t.State.Finished() {
		return task.OperationCursor{A: uint64(t.QueueNumber), B: t.HistorySequence + 1}
	}
	return task.OperationCursor{A: uint64(t.ID), B: s.At.B}
}

// Reader runs fn on a view of the state, as Node.Read does. A scan calls it several times.
type Reader func(fn func(*View) error) error

// Next returns the next tasks, so many at most, maybe none though more follow. A payload that can't be read stays on disk: PayloadOnDisk.
func (s *Scan) Next(ctx context.Context, read Reader, most int) (found []task.Task, err error) {
	if most = min(most, scanTasks); s.Payload {
		most = min(most, scanPayloads)
	}
	p, err := s.fill(ctx, read, false)
	if err != nil {
		return nil, err
	}
	defer p.close()
	err = s.sift(ctx, p, func(i int) bool {
		found = append(found, p.copy(i, s.Payload))
		return len(found) < most
	})
	return found, err
}

// Each goes on as Next does, and shows the tasks instead of copying them: they are valid during the call only, and may have none of their rarer
// fields but the last error. Look takes less than a microsecond: without a filter the member stands still meanwhile.
func (s *Scan) Each(ctx context.Context, read Reader, look func(t *task.Task)) error {
	if s.Live() && s.Filter.All() {
		return read(func(v *View) error {
			s.show(v, look)
			return nil
		})
	}
	p, err := s.fill(ctx, read, false)
	if err != nil {
		return err
	}
	defer p.close()
	return s.sift(ctx, p, func(i int) bool {
		look(p.whole(i))
		return true
	})
}

// Count goes on as Next does, and only counts. What follows from the sorts of the tasks is known at once.
func (s *Scan) Count(ctx context.Context, read Reader) (n uint64, err error) {
	if !s.Live() {
		if err := read(func(v *View) error {
			n, err = s.pass(ctx, v)
			return err
		}); n > 0 || err != nil {
			return n, err
		}
	} else if s.At == (task.OperationCursor{}) && s.Below == 0 {
		if n, known, err := s.total(ctx, read); known || err != nil {
			return n, err
		}
	}
	p, err := s.fill(ctx, read, true)
	if err != nil {
		return 0, err
	}
	defer p.close()
	err = s.sift(ctx, p, func(i int) bool {
		p.counted++
		if len(s.Found) < s.Examples {
			s.Found = append(s.Found, p.copy(i, false))
		}
		return true
	})
	return p.counted, err
}

// Live reports whether it goes through live tasks.
func (s *Scan) Live() bool { return len(s.States) == 0 || !s.States[0].Finished() }

func (s *Scan) listFilter() task.ListFilter {
	return task.ListFilter{Queue: s.Queue, Within: s.Within, Kind: s.Kind, States: s.States}
}

// total counts all live tasks that match, if that takes no look at any.
func (s *Scan) total(ctx context.Context, read Reader) (n uint64, known bool, err error) {
	var all uint64
	if s.Filter.All() {
		f := s.listFilter()
		err, known = read(func(v *View) error {
			n = v.Total(&f)
			return nil
		}), true
		all = n
	} else if err = s.survey(ctx, read); err == nil && s.poll != nil {
		all, n, known = s.poll.Total()
	}
	if known && err == nil {
		s.End, s.Visited = true, s.Visited+all
	}
	return n, known, err
}

// survey asks once what the filter says of each sort of tasks.
func (s *Scan) survey(ctx context.Context, read Reader) error {
	if s.surveyed || s.Filter.All() {
		return nil
	}
	f := s.listFilter()
	if err := read(func(v *View) error {
		s.poll = v.Poll(&f)
		return nil
	}); err != nil {
		return err
	}
	if s.surveyed = true; s.poll != nil {
		s.poll.Ask(s.Filter.At(s.Now, ctx.Err).Chance)
	}
	return nil
}

// fill puts the next tasks into a portion. To tally is to count those that match for sure instead.
func (s *Scan) fill(ctx context.Context, read Reader, tally bool) (*portion, error) {
	p := &s.portion
	p.reset(s, tally)
	if !s.Live() {
		return p, read(func(v *View) error { return s.finished(v, p) })
	}
	if err := s.survey(ctx, read); err != nil {
		return nil, err
	}
	return p, read(func(v *View) error { return s.live(ctx, v, p) })
}

func (s *Scan) search(tally bool) task.Search {
	f := task.Search{Tally: tally, Poll: s.poll, ListFilter: s.listFilter()}
	f.Below, f.After, f.Scan = s.Below, task.ID(s.At.A), scanLooks
	if s.At.Backwards() {
		f.Below, f.After, f.Backwards = f.After, 0, true
	}
	if s.Filter.All() {
		f.Other = task.FullChance
	} else {
		f.Label = s.Filter.Label()
	}
	return f
}

// live looks at the next live tasks, and copies those that may match. It asks them what takes no time: the member stands still meanwhile.
func (s *Scan) live(ctx context.Context, v *View, p *portion) error {
	search, judge := s.search(p.tally), s.Filter.At(s.Now, ctx.Err)
	payload := s.Payload || s.Filter.NeedsPayload()
	count := p.tally && judge.Sure()
	begin, looks, rarely := time.Now(), 0, 64 // as the clock takes longer than most looks
	if judge.Asks(filter.Whole) {
		rarely = 8
	}
	next := v.Search(&search, func(t *task.Sight) bool {
		switch {
		case !may(judge, t):
		case count && len(s.Found)+p.live.Len() >= s.Examples:
			p.counted++
		default:
			p.live.Add(t, payload)
			p.places = append(p.places, place{task.OperationCursor{A: uint64(t.ID), B: s.At.B}, s.Visited + search.Visited})
			if p.live.Len() == portionTasks || p.live.Size() >= portionBytes {
				return false
			}
		}
		looks++
		return looks%rarely != 0 || time.Since(begin) < ScanTime
	})
	p.counted += search.Sure
	s.Visited += search.Visited
	if s.End = next == 0; !s.End {
		s.At.A = uint64(next)
	}
	if !payload {
		return nil
	}
	var err error
	p.disk, err = v.takeDisk()
	return err
}

// show shows the next live tasks where they are.
func (s *Scan) show(v *View, look func(t *task.Task)) {
	const rarely = 8 // looks at a clock
	search, begin, looks := s.search(false), time.Now(), 0
	next := v.Search(&search, func(t *task.Sight) bool {
		t.FillLastError()
		look(&t.Task)
		looks++
		return looks%rarely != 0 || time.Since(begin) < ScanTime
	})
	s.Visited += search.Visited
	if s.End = next == 0; !s.End {
		s.At.A = uint64(next)
	}
}

// may reports whether a task may match, part by part: most don't, and that is mostly seen in the first.
func may(judge *filter.Judge, t *task.Sight) bool {
	if !judge.May(&t.Task, filter.Outline) {
		return false
	}
	if judge.Sifts() && t.PayloadLen <= quickPayload && len(t.Encoded()) <= quickPayload {
		if t.FillPayload(); !t.PayloadOnDisk && !judge.MayEncoded(t.Queue, t.Kind, t.Encoded(), t.Payload) {
			return false
		}
	}
	if judge.Asks(filter.Whole) {
		if t.Fill(); !judge.May(&t.Task, filter.Whole) {
			return false
		}
	}
	if judge.Asks(filter.Payload) && t.PayloadLen <= quickPayload {
		t.FillPayload()
		return t.PayloadOnDisk || judge.May(&t.Task, filter.Payload)
	}
	return true
}

// finished reads a part of one queue's history.
func (s *Scan) finished(v *View, p *portion) error {
	number := uint32(max(s.At.A, 1))
	if uint64(number) != s.At.A {
		s.At = task.OperationCursor{A: uint64(number)}
	}
	q, ok := v.QueueByNumber(number)
	if !ok {
		s.End = true
		return nil
	}
	s.At.B = max(s.At.B, q.History.First)
	if s.At.B >= q.History.Next || !s.selectsQueue(q.Name) {
		s.At = task.OperationCursor{A: uint64(number) + 1}
		return nil
	}
	tasks, err := v.FinishedFrom(number, s.At.B, scanHistory)
	if err != nil {
		return err
	}
	for i := range tasks {
		t := &tasks[i]
		s.At.B = t.HistorySequence + 1
		if s.selects(t.ID, t.State, t.Kind) {
			s.Visited++
			p.finished = append(p.finished, *t)
			p.places = append(p.places, place{s.At, s.Visited})
		}
	}
	if len(tasks) == 0 { // so many were deleted and still are on disk, or there are none
		s.At.B = min(s.At.B+scanHistory, q.History.Next)
	}
	return nil
}

// pass counts finished tasks as long as they need not be decoded for it, and they are on disk.
func (s *Scan) pass(ctx context.Context, v *View) (n uint64, err error) {
	q, ok := v.QueueByNumber(uint32(s.At.A))
	if !ok || !s.selectsQueue(q.Name) {
		return 0, nil
	}
	left, judge := countHistory, s.Filter.At(s.Now, ctx.Err)
	var last task.Headline // and what is known of all like it
	var chance task.Chance
	err = v.PassEncoded(q.Number, s.At.B, q.History.Next, false, func(sequence uint64, h task.EncodedTask) bool {
		if s.selects(h.ID, h.State, h.Kind) {
			if s.Filter != nil && (h.State != last.State || h.Kind != last.Kind || h.Priority != last.Priority) {
				last, chance = h.Headline, judge.Chance(&task.Sort{Queue: q.Name, Kind: h.Kind, State: h.State, Priority: h.Priority, Failed: true}) // maybe it has
			}
			if chance == task.SomeChance {
				if !judge.Sifts() || judge.MayEncoded("", "", h.Record, h.Payload) {
					return false
				}
				left -= (len(h.Record) + len(h.Payload)) / siftBytes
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

func (s *Scan) selects(id task.ID, state task.State, kind string) bool {
	return slices.Contains(s.States, state) && (s.Kind == "" || kind == s.Kind) && (s.Below == 0 || id < s.Below)
}

func (s *Scan) selectsQueue(name string) bool {
	return (s.Queue == "" || name == s.Queue) && (s.Within == nil || task.MatchAnyQueue(s.Within, name))
}
