package query

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

const (
	// scanTasks is the most tasks that one call of Next returns. The limit is scanPayloads if
	// payloads are included, because they may have to be read from disk.
	scanTasks    = 512
	scanPayloads = 64
	// scanVisits is the most live tasks that a scan examines per acquisition of the state lock.
	scanVisits = 8192
	// ScanTime is the longest time for which a scan of live tasks holds the state lock.
	ScanTime = time.Millisecond
	// quickPayload is the size in bytes of the largest payload that is examined under the state lock.
	quickPayload = 4 << 10
)

// Scan iterates over tasks in portions. It holds the state lock for about a millisecond at a time,
// regardless of the number of tasks and the filter. Expensive conditions are evaluated on copies,
// outside the lock.
//
// The results are not a consistent snapshot, but each task is visited at most once.
type Scan struct {
	Queue   string         // if not empty, selects tasks of this queue
	Within  []string       // if not nil, selects tasks of queues that match one of these patterns
	Kind    string         // if not empty, selects tasks of this kind
	States  []task.State   // must be all live or all finished states
	Below   task.ID        // if not 0, selects tasks with smaller IDs
	Filter  *filter.Filter // if not nil, selects tasks that match
	Now     task.Time      // current time for the filter
	Payload bool           // whether to include payloads

	// At is the scan's position. The zero value is the beginning. See task.OperationCursor.
	At task.OperationCursor
	// End reports that the scan is complete.
	End bool

	Visited uint64    // number of tasks visited, matching or not
	Failed  []task.ID // tasks for which the filter returned an error; the scan pauses at task.MaxOperationStep of them

	Examples int         // maximum number of matching tasks that Count adds to Found
	Found    []task.Task // examples collected by Count, without payloads

	pacer    cpuquota.Pacer
	surveyed bool
	poll     *task.Poll // the filter's result for each group of live tasks, or nil if unknown
	portion  portion    // reused for each portion
	lanes    []lane     // the queues that a count of finished tasks has yet to complete; nil until it starts
}

// After returns the cursor that resumes the scan after t, which the scan has returned.
func (s *Scan) After(t *task.Task) task.OperationCursor {
	if t.State.Finished() {
		return task.OperationCursor{A: uint64(t.QueueNumber), B: t.HistorySequence + 1}
	}
	return task.OperationCursor{A: uint64(t.ID), B: s.At.B}
}

// Reader runs fn on a view of the state, as Node.Read does. A scan calls it several times.
type Reader func(fn func(*View) error) error

// Next returns up to limit matching tasks, and fewer once their weight reaches task.WorkBytes. It
// may return none before the scan is complete, so callers must check End. A task whose payload
// cannot be read is returned with PayloadOnDisk set.
func (s *Scan) Next(ctx context.Context, read Reader, limit int) (found []task.Task, err error) {
	s.pacer.Rest()
	limit = min(limit, scanTasks)
	if s.Payload {
		limit = min(limit, scanPayloads)
	}
	p, err := s.fill(ctx, read, false)
	if err != nil {
		return nil, err
	}
	defer p.close()
	bytes := 0
	err = s.sift(ctx, p, func(i int) bool {
		found = append(found, p.copy(i, s.Payload))
		bytes += weight(&found[len(found)-1])
		return len(found) < limit && bytes < task.WorkBytes
	})
	return found, err
}

// weight approximates the bytes of a task, with its whole journal.
func weight(t *task.Task) int { return t.Size() + t.Journal.Bytes }

// Each advances the scan like Next, but passes the tasks to visit instead of copying them. A task
// is valid only during that call, and may lack its rarely used fields, except for the last error
// and the schedule. visit should take less than a microsecond, because without a filter it runs
// under the state lock.
func (s *Scan) Each(ctx context.Context, read Reader, visit func(t *task.Task)) error {
	s.pacer.Rest()
	if s.Live() && s.Filter.All() {
		return read(func(v *View) error {
			s.visitLive(v, visit)
			return nil
		})
	}
	p, err := s.fill(ctx, read, false)
	if err != nil {
		return err
	}
	defer p.close()
	return s.sift(ctx, p, func(i int) bool {
		visit(p.whole(i))
		return true
	})
}

// Count advances the scan like Next, but only counts the matching tasks. If the summary index
// determines the count, the scan completes in one call. A count of finished tasks alternates
// between the queues, so it cannot be resumed from At.
func (s *Scan) Count(ctx context.Context, read Reader) (n uint64, err error) {
	s.pacer.Rest()
	if !s.Live() {
		return s.countFinished(ctx, read)
	}
	if s.At == (task.OperationCursor{}) && s.Below == 0 {
		if n, known, err := s.total(ctx, read); known || err != nil {
			return n, err
		}
	}
	return s.countPortion(ctx, read)
}

// countPortion counts the matching tasks of the next portion.
func (s *Scan) countPortion(ctx context.Context, read Reader) (n uint64, err error) {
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

// Live reports whether the scan covers live tasks rather than finished ones.
func (s *Scan) Live() bool { return len(s.States) == 0 || !s.States[0].Finished() }

func (s *Scan) listFilter() task.ListFilter {
	return task.ListFilter{Queue: s.Queue, Within: s.Within, Kind: s.Kind, States: s.States}
}

// total counts all matching live tasks if that is possible without examining individual tasks.
func (s *Scan) total(ctx context.Context, read Reader) (n uint64, known bool, err error) {
	var all uint64
	if s.Filter.All() {
		f := s.listFilter()
		err = read(func(v *View) error {
			n = v.Total(&f)
			return nil
		})
		known = true
		all = n
	} else if err = s.survey(ctx, read); err == nil && s.poll != nil {
		all, n, known = s.poll.Total()
	}
	if known && err == nil {
		s.End = true
		s.Visited += all
	}
	return n, known, err
}

// survey evaluates the filter for each group in the summary index. It does so only once per scan.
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
	s.surveyed = true
	if s.poll != nil {
		s.poll.Ask(s.Filter.At(s.Now, ctx.Err).Chance)
	}
	return nil
}

// fill loads the next tasks into a portion. If tally is set, tasks that certainly match are counted
// instead of loaded.
func (s *Scan) fill(ctx context.Context, read Reader, tally bool) (*portion, error) {
	p := &s.portion
	p.reset(s, tally)
	if !s.Live() {
		return p, read(func(v *View) error { return s.fillFinished(ctx, v, p) })
	}
	if err := s.survey(ctx, read); err != nil {
		return nil, err
	}
	return p, read(func(v *View) error { return s.fillLive(ctx, v, p) })
}

func (s *Scan) search(tally bool) task.Search {
	f := task.Search{Tally: tally, Poll: s.poll, ListFilter: s.listFilter()}
	f.Below = s.Below
	f.After = task.ID(s.At.A)
	f.Scan = scanVisits
	if s.At.Backwards() {
		f.Below = f.After
		f.After = 0
		f.Backwards = true
	}
	if s.Filter.All() {
		f.Other = task.FullChance
	} else {
		f.Label = s.Filter.Label()
	}
	return f
}

// fillLive copies the next live tasks that may match into p. It runs under the state lock, so it
// evaluates only cheap conditions.
func (s *Scan) fillLive(ctx context.Context, v *View, p *portion) error {
	search := s.search(p.tally)
	judge := s.Filter.At(s.Now, ctx.Err)
	payload := s.Payload || s.Filter.NeedsPayload()
	count := p.tally && judge.Sure()
	begin := time.Now()
	visits := 0
	clockEvery := 64 // reading the clock costs more than examining most tasks
	if judge.Asks(filter.Whole) {
		clockEvery = 8
	}
	next := v.Search(&search, func(t *task.Sight) bool {
		switch {
		case !mayMatch(judge, t):
		case count && len(s.Found)+p.live.Len() >= s.Examples:
			p.counted++
		default:
			p.live.Add(t, payload)
			p.positions = append(p.positions, scanPosition{task.OperationCursor{A: uint64(t.ID), B: s.At.B}, s.Visited + search.Visited})
			if p.live.Len() == portionTasks || p.live.Size() >= portionBytes {
				return false
			}
		}
		visits++
		return visits%clockEvery != 0 || time.Since(begin) < ScanTime
	})
	p.counted += search.Sure
	s.Visited += search.Visited
	s.End = next == 0
	if !s.End {
		s.At.A = uint64(next)
	}
	if !payload {
		return nil
	}
	var err error
	p.disk, err = v.takeDisk()
	return err
}

// visitLive calls visit for the next live tasks without copying them.
func (s *Scan) visitLive(v *View, visit func(t *task.Task)) {
	const clockEvery = 8 // tasks between two readings of the clock
	search := s.search(false)
	begin := time.Now()
	visits := 0
	next := v.Search(&search, func(t *task.Sight) bool {
		t.FillLastError()
		visit(&t.Task)
		visits++
		return visits%clockEvery != 0 || time.Since(begin) < ScanTime
	})
	s.Visited += search.Visited
	s.End = next == 0
	if !s.End {
		s.At.A = uint64(next)
	}
}

// mayMatch reports whether a task may match the filter. It checks the cheapest parts first, because
// they rule out most tasks.
func mayMatch(judge *filter.Judge, t *task.Sight) bool {
	if !judge.May(&t.Task, filter.Outline) {
		return false
	}
	if judge.Sifts() && t.PayloadLen <= quickPayload && len(t.Encoded()) <= quickPayload {
		t.FillPayload()
		if !t.PayloadOnDisk && !judge.MayEncoded(t.Queue, t.Kind, t.Encoded(), t.Payload) {
			return false
		}
	}
	if judge.Asks(filter.Whole) {
		t.Fill()
		if !judge.May(&t.Task, filter.Whole) {
			return false
		}
	}
	if judge.Asks(filter.Payload) && t.PayloadLen <= quickPayload {
		t.FillPayload()
		return t.PayloadOnDisk || judge.May(&t.Task, filter.Payload)
	}
	return true
}

func (s *Scan) selectsQueue(name string) bool {
	return (s.Queue == "" || name == s.Queue) && (s.Within == nil || task.MatchAnyQueue(s.Within, name))
}
