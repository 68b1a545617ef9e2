package query

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// A scan finds the tasks that match a filter. Reading the state blocks the application of log
// entries, and a filter can be slow, so each call advances the scan by one portion, which is a
// bounded batch of tasks. A call has two phases:
//
//  1. fill holds the state lock. It evaluates only the cheap conditions of the filter, and copies
//     the tasks that may match into the portion.
//  2. sift runs without the lock, and evaluates the whole filter for those copies
//     (scan_portion.go).
//
// The machine's summary index groups similar live tasks, which are the tasks that have not
// finished. Before the first portion, survey evaluates the filter once for each group, so that the
// scan can skip or count whole groups.
//
// This file fills portions with live tasks. scan_finished.go fills them with finished tasks, and
// scan_count.go counts those.

const (
	// scanTasks is the most tasks that one call of Next returns. The limit is scanPayloads if
	// payloads are included, because they may have to be read from disk.
	scanTasks    = 512
	scanPayloads = 64
	// scanVisits is the most live tasks that a scan examines per acquisition of the state lock.
	scanVisits = 8192
	// ScanTime is the longest time for which a scan of live tasks holds the state lock.
	ScanTime = time.Millisecond
	// quickPayload is the size in bytes of the largest payload that is examined under the state
	// lock.
	quickPayload = 4 << 10
	// A scan reads the clock only after this many tasks, because that costs more than examining
	// most tasks. The smaller number applies if more is needed than a task's outline: its queue,
	// kind, state, times and counts.
	outlinesPerClockCheck   = 64
	wholeTasksPerClockCheck = 8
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

	// Batch, if not 0, lets the scan skip the history that has no task of this batch. The scan may
	// still return other tasks.
	Batch task.ID

	// At is the scan's position. The zero value is the beginning. See task.OperationCursor.
	At task.OperationCursor
	// End reports that the scan is complete.
	End bool

	// Visited is the number of tasks visited, matching or not.
	Visited uint64
	// Failed has the tasks for which the filter returned an error. The scan pauses at
	// task.MaxOperationStep of them.
	Failed []task.ID

	Examples int         // maximum number of matching tasks that Count adds to Found
	Found    []task.Task // examples collected by Count, without payloads

	pacer    cpuquota.Pacer
	surveyed bool       // survey has set poll
	poll     *task.Poll // the filter's result for each group of live tasks, or nil if unknown
	portion  portion    // reused for each portion
	lanes    []lane     // the queues left in a count of finished tasks; nil until it starts
}

// After returns the cursor that resumes the scan after t, which the scan has returned. For finished
// tasks, the cursor's A is the queue's number and its B is the next position in that queue's
// history.
func (s *Scan) After(t *task.Task) task.OperationCursor {
	if t.State.Finished() {
		return task.OperationCursor{A: uint64(t.QueueNumber), B: t.HistorySequence + 1}
	}
	return s.afterLive(t.ID)
}

// afterLive returns the cursor that resumes the scan after a live task. For live tasks, the
// cursor's A is the last visited ID and its B is the direction, which stays the same.
func (s *Scan) afterLive(id task.ID) task.OperationCursor {
	return task.OperationCursor{A: uint64(id), B: s.At.B}
}

// Reader runs fn on a view of the state, as Node.Read does. A scan calls it several times.
type Reader func(fn func(*View) error) error

// Next returns up to limit matching tasks, and fewer once their size (see weight) reaches
// task.WorkBytes. It may return none before the scan is complete, so callers must check End. A task
// whose payload cannot be read is returned with PayloadOnDisk set.
func (s *Scan) Next(ctx context.Context, read Reader, limit int) (found []task.Task, err error) {
	s.pacer.Rest()
	limit = min(limit, scanTasks)
	if s.Payload {
		limit = min(limit, scanPayloads)
	}

	portion, err := s.fill(ctx, read, false /* tally */)
	if err != nil {
		return nil, err
	}
	defer portion.close()

	bytes := 0
	err = s.sift(ctx, portion, func(i int) (more bool) {
		found = append(found, portion.copy(i, s.Payload))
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

	portion, err := s.fill(ctx, read, false /* tally */)
	if err != nil {
		return err
	}
	defer portion.close()

	return s.sift(ctx, portion, func(i int) (more bool) {
		visit(portion.whole(i))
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

	coversAllIDs := s.At == (task.OperationCursor{}) && s.Below == 0
	if coversAllIDs {
		matching, known, err := s.tryCountAll(ctx, read)
		if known || err != nil {
			return matching, err
		}
	}
	return s.countPortion(ctx, read)
}

// countPortion counts the matching tasks of the next portion.
func (s *Scan) countPortion(ctx context.Context, read Reader) (uint64, error) {
	portion, err := s.fill(ctx, read, true /* tally */)
	if err != nil {
		return 0, err
	}
	defer portion.close()

	err = s.sift(ctx, portion, func(i int) (more bool) {
		portion.counted++
		if len(s.Found) < s.Examples {
			s.Found = append(s.Found, portion.copy(i, false /* withPayload */))
		}
		return true
	})
	return portion.counted, err
}

// Live reports whether the scan covers live tasks rather than finished ones.
func (s *Scan) Live() bool { return len(s.States) == 0 || !s.States[0].Finished() }

func (s *Scan) listFilter() task.ListFilter {
	return task.ListFilter{Queue: s.Queue, Within: s.Within, Kind: s.Kind, States: s.States}
}

// tryCountAll counts all matching live tasks and completes the scan, if that is possible without
// examining individual tasks. known reports whether it is.
func (s *Scan) tryCountAll(
	ctx context.Context, read Reader,
) (matching uint64, known bool, err error) {
	var visited uint64
	if s.Filter.All() {
		selection := s.listFilter()
		err = read(func(v *View) error {
			matching = v.Total(&selection)
			return nil
		})
		visited = matching
		known = true
	} else {
		err = s.survey(ctx, read)
		if err == nil && s.poll != nil {
			visited, matching, known = s.poll.Total()
		}
	}

	if known && err == nil {
		s.End = true
		s.Visited += visited
	}
	return matching, known, err
}

// survey evaluates the filter for each group in the summary index. It does so only once per scan.
func (s *Scan) survey(ctx context.Context, read Reader) error {
	if s.surveyed || s.Filter.All() {
		return nil
	}

	// List the groups under the state lock, and evaluate the filter without it.
	selection := s.listFilter()
	err := read(func(v *View) error {
		s.poll = v.Poll(&selection)
		return nil
	})
	if err != nil {
		return err
	}
	s.surveyed = true
	if s.poll != nil {
		judge := s.Filter.At(s.Now, ctx.Err)
		s.poll.Ask(judge.Chance)
	}
	return nil
}

// fill loads the next tasks into a portion. If tally is set, tasks that certainly match are counted
// instead of loaded.
func (s *Scan) fill(ctx context.Context, read Reader, tally bool) (*portion, error) {
	portion := &s.portion
	portion.reset(s, tally)
	if !s.Live() {
		err := read(func(v *View) error { return s.fillFinished(ctx, v, portion) })
		return portion, err
	}

	if err := s.survey(ctx, read); err != nil {
		return nil, err
	}
	err := read(func(v *View) error { return s.fillLive(ctx, v, portion) })
	return portion, err
}

// search returns the search of the live tasks that continues from the scan's position.
func (s *Scan) search(tally bool) task.Search {
	search := task.Search{ListFilter: s.listFilter(), Poll: s.poll, Tally: tally}
	search.Scan = scanVisits

	lastVisited := task.ID(s.At.A)
	if s.At.Backwards() {
		search.Backwards = true
		search.Below = lastVisited
	} else {
		search.After = lastVisited
		search.Below = s.Below
	}

	if s.Filter.All() {
		search.Other = task.FullChance // without a filter, every selected task matches
	} else {
		search.Label = s.Filter.Label()
	}
	return search
}

// endSearch advances the scan past a search of the live tasks. cursor is the result of the search,
// which is 0 if no tasks remain.
func (s *Scan) endSearch(search *task.Search, cursor task.ID) {
	s.Visited += search.Visited
	s.End = cursor == 0
	if !s.End {
		s.At = s.afterLive(cursor)
	}
}

// lockTimer limits the time for which a search holds the state lock to about ScanTime.
type lockTimer struct {
	begin      time.Time
	checkEvery int // the number of visits between two readings of the clock
	visits     int
}

func startLockTimer(checkEvery int) lockTimer {
	return lockTimer{begin: time.Now(), checkEvery: checkEvery}
}

// recordVisit counts the visit of one task, and reports whether the search may continue.
func (t *lockTimer) recordVisit() (more bool) {
	t.visits++
	return t.visits%t.checkEvery != 0 || time.Since(t.begin) < ScanTime
}

// fillLive copies the next live tasks that may match into p. It runs under the state lock, so it
// evaluates only cheap conditions.
func (s *Scan) fillLive(ctx context.Context, v *View, p *portion) error {
	search := s.search(p.tally)
	judge := s.Filter.At(s.Now, ctx.Err)
	needsPayload := s.Payload || s.Filter.NeedsPayload()
	countsWithoutCopy := p.tally && judge.Sure() // the cheap conditions decide the filter
	timer := startLockTimer(outlinesPerClockCheck)
	if judge.Asks(filter.Whole) {
		timer.checkEvery = wholeTasksPerClockCheck
	}

	cursor := v.Search(&search, func(t *task.Sight) (more bool) {
		switch {
		case !mayMatch(judge, t):
			// The task is skipped.
		case countsWithoutCopy && len(s.Found)+p.live.Len() >= s.Examples:
			p.counted++ // there are enough examples already
		default:
			p.live.Add(t, needsPayload)
			after := scanPosition{at: s.afterLive(t.ID), visited: s.Visited + search.Visited}
			p.positions = append(p.positions, after)
			if p.live.Len() == portionTasks || p.live.Size() >= portionBytes {
				return false
			}
		}
		return timer.recordVisit()
	})
	p.counted += search.Sure
	s.endSearch(&search, cursor)

	if !needsPayload {
		return nil
	}
	// Payloads that are not in memory are read later, from the state file as it is now.
	var err error
	p.disk, err = v.takeDisk()
	return err
}

// visitLive calls visit for the next live tasks without copying them.
func (s *Scan) visitLive(v *View, visit func(t *task.Task)) {
	search := s.search(false /* tally */)
	timer := startLockTimer(wholeTasksPerClockCheck)
	cursor := v.Search(&search, func(t *task.Sight) (more bool) {
		t.FillLastError()
		visit(&t.Task)
		return timer.recordVisit()
	})
	s.endSearch(&search, cursor)
}

// mayMatch reports whether a task may match the filter. It checks the cheapest parts first, because
// they rule out most tasks, and decodes each part only if the filter needs it. Payloads that are
// large or on disk are left to sift.
func mayMatch(judge *filter.Judge, t *task.Sight) bool {
	if !judge.May(&t.Task, filter.Outline) {
		return false
	}

	// Look in the encoded task for the text that the filter requires.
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

// selectsQueue reports whether a queue satisfies both Queue and Within.
func (s *Scan) selectsQueue(name string) bool {
	if s.Queue != "" && name != s.Queue {
		return false
	}
	return s.Within == nil || task.MatchAnyQueue(s.Within, name)
}
