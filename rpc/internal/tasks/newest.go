package tasks

import (
	"container/heap"
	"context"
	"math"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// historyPosition is a finished task's sort key in the newest-first list of all queues: its finish
// time, then its queue's number, then its sequence in that queue's history. It is unique.
type historyPosition struct {
	at       task.Time
	queue    uint32
	sequence uint64
}

func historyPositionOf(t *task.Task) historyPosition {
	return historyPosition{t.FinishedAt, t.QueueNumber, t.HistorySequence}
}

// newer reports whether p comes before q in the list.
func (p historyPosition) newer(q historyPosition) bool {
	if p.at != q.at {
		return p.at > q.at
	}
	if p.queue != q.queue {
		return p.queue > q.queue
	}
	return p.sequence > q.sequence
}

// historyCursor iterates over one queue's history, from the newest task to the oldest.
type historyCursor struct {
	queue       uint32
	first       uint64 // the oldest sequence to read
	before      uint64 // the next read returns smaller sequences
	tasks       []task.Task
	countedFrom uint64 // tasks that the prefilter rejected have been counted from this sequence upward
	batch       int    // size of the last read
	bytes       int    // size of the tasks of the last read
	parked      bool   // tasks has only the position of the next task, which must be read again
}

// maxReadAhead bounds the bytes of the tasks that the cursors of all queues hold together.
const maxReadAhead = 8 << 20

// park frees the tasks of a cursor that has to wait for its turn, if the cursors hold too much.
func (p *taskPage) park(h *historyCursor) {
	if p.held <= maxReadAhead || len(h.tasks) == 0 || h.parked {
		return
	}
	next := &h.tasks[0]
	h.before = next.HistorySequence + 1
	h.tasks = []task.Task{{FinishedAt: next.FinishedAt, QueueNumber: next.QueueNumber, HistorySequence: next.HistorySequence}}
	p.held -= h.bytes
	h.bytes = 0
	h.parked = true
}

// advance moves the top cursor past its first task, or reads that task again if the cursor is
// parked. It then restores the heap's order.
func (p *taskPage) advance(ctx context.Context, n node.Reader, open *historyHeap) error {
	h := (*open)[0]
	h.tasks = h.tasks[1:]
	h.parked = false
	if len(h.tasks) == 0 {
		if err := p.readMore(ctx, n, h, h.nextBatch()); err != nil {
			return err
		}
	}
	if len(h.tasks) == 0 {
		heap.Pop(open)
		return nil
	}
	heap.Fix(open, 0)
	if (*open)[0] != h {
		p.park(h)
	}
	return nil
}

// nextBatch doubles the size of each read, because every read decodes a whole chunk of the history.
func (h *historyCursor) nextBatch() int {
	h.batch = min(max(2*h.batch, 64), 256)
	return h.batch
}

// historyHeap is a heap of cursors, with the newest next task on top.
type historyHeap []*historyCursor

func (p historyHeap) Len() int { return len(p) }
func (p historyHeap) Less(i, j int) bool {
	return historyPositionOf(&p[i].tasks[0]).newer(historyPositionOf(&p[j].tasks[0]))
}
func (p historyHeap) Swap(i, j int) { p[i], p[j] = p[j], p[i] }
func (p *historyHeap) Push(x any)   { *p = append(*p, x.(*historyCursor)) }
func (p *historyHeap) Pop() any {
	last := (*p)[len(*p)-1]
	*p = (*p)[:len(*p)-1]
	return last
}

// readNewest fills a page with the finished tasks of all queues, newest first. The page is not a
// snapshot, because the state is locked only while a piece of one history is read. Tasks that
// finish meanwhile sort before the page, so they do not affect it.
func (p *taskPage) readNewest(ctx context.Context, n node.Reader, stale bool) error {
	after, err := p.after()
	if err != nil {
		return err
	}
	if after == nil && p.finishedUntil != 0 {
		after = &historyPosition{at: p.finishedUntil}
	}
	p.prefilter.Record, p.prefilter.Payload = p.filter.At(p.now, ctx.Err).Prefilters()
	begin := time.Now()
	var all []*historyCursor
	if err := n.Read(ctx, stale, func(v *raftfsm.View) error {
		p.from = v.WatchPosition()
		p.now = max(p.now, v.Now())
		for _, q := range v.Queues("", math.MaxInt) {
			if from, before := p.historyRange(v, &q); from < before {
				all = append(all, &historyCursor{queue: q.Number, first: from, before: before})
			}
		}
		return nil
	}); err != nil {
		return err
	}
	var open historyHeap
	for _, h := range all {
		if after != nil {
			if err := h.seekAfter(ctx, n, *after); err != nil {
				return err
			}
		}
		if err := p.readMore(ctx, n, h, max(1, min(p.limit/len(all), 256))); err != nil {
			return err
		}
		p.park(h)
		if len(h.tasks) > 0 {
			open = append(open, h)
		}
	}
	heap.Init(&open)
	// With many queues, opening their histories can use up the time of a search page. Scan for at
	// least as long.
	if least := time.Now().Add(time.Since(begin)); !p.yield.IsZero() && least.After(p.yield) {
		p.yield = least
	}
	within, cancel := context.WithDeadline(ctx, p.until)
	defer cancel()
	judge := p.filter.At(p.now, within.Err)
	for last := after; len(open) > 0; {
		h := open[0]
		if h.parked {
			if err := p.advance(ctx, n, &open); err != nil {
				return err
			}
			continue
		}
		t := h.tasks[0]
		if t.FinishedAt < p.finishedSince {
			return nil
		}
		if p.matches(&t) {
			yes, err := judge.Match(&t)
			if err != nil && within.Err() != nil { // out of time; the next page starts with this task
				if p.seen == 0 {
					return err
				}
				p.endAfter(last)
				return nil
			}
			if yes && err == nil {
				p.add(&t)
			}
		}
		p.seen++
		if !p.prefilter.Empty() {
			p.skipped += int(h.countedFrom - t.HistorySequence - 1)
			h.countedFrom = t.HistorySequence
		}
		at := historyPositionOf(&t)
		last = &at
		if err := p.advance(ctx, n, &open); err != nil {
			return err
		}
		if p.full() && len(open) > 0 {
			p.endAfter(last)
			return nil
		}
	}
	return nil
}

// endAfter ends the page, with a cursor that continues after last.
func (p *taskPage) endAfter(last *historyPosition) {
	p.at.Name = strconv.FormatUint(last.sequence, 10)
	p.setNext(uint64(last.at), uint64(last.queue))
}

// after returns the last position of the previous page, or nil for the first page.
func (p *taskPage) after() (*historyPosition, error) {
	if p.at.Name == "" {
		return nil, nil
	}
	sequence, err := strconv.ParseUint(p.at.Name, 10, 64)
	if err != nil {
		return nil, fault.Invalid("cursor is not the next_cursor of this list")
	}
	return &historyPosition{at: task.Time(p.at.A), queue: uint32(p.at.B), sequence: sequence}, nil
}

// maxSkip limits the tasks that skipUnmatched skips while it holds the state's lock.
const maxSkip = 4096

// readMore reads up to count more tasks into h, after skipping tasks that cannot match. If h.tasks
// is still empty afterward, the history is exhausted.
func (p *taskPage) readMore(ctx context.Context, n node.Reader, h *historyCursor, count int) error {
	for len(h.tasks) == 0 && h.before > h.first {
		p.pacer.Rest()
		err := n.Read(ctx, true, func(v *raftfsm.View) (err error) {
			if wanted, err := p.skipUnmatched(v, h); err != nil || !wanted {
				return err
			}
			h.countedFrom = h.before
			count = int(min(uint64(count), h.before-h.first))
			if !p.prefilter.Empty() {
				h.tasks, err = v.Sift(h.queue, h.before, count, p.prefilter)
			} else {
				h.tasks, err = v.FinishedBefore(h.queue, h.before, count)
			}
			if len(h.tasks) == 0 { // the range is empty, or has only deleted tasks that are still on disk
				h.before -= uint64(count)
			}
			return err
		})
		if err != nil {
			return err
		}
		if len(h.tasks) > 0 {
			h.before = h.tasks[len(h.tasks)-1].HistorySequence
		}
	}
	if len(h.tasks) == 0 {
		h.tasks = nil // an empty slice would keep the last read in memory
	}
	size := task.SizeOfAll(h.tasks)
	p.held = p.held + size - h.bytes
	h.bytes = size
	return nil
}

// skipUnmatched advances h to the next task with a matching state and kind, in the part of the
// history that is on disk. It reports whether the caller should read from the new position.
func (p *taskPage) skipUnmatched(v *raftfsm.View, h *historyCursor) (wanted bool, err error) {
	if p.kind == "" && slices.Contains(p.states, task.Completed) && slices.Contains(p.states, task.Cancelled) {
		return true, nil
	}
	if recent := v.RecentFinished(h.queue, h.first, 1); len(recent) > 0 && recent[0].HistorySequence < h.before {
		return true, nil
	}
	passed := 0
	err = v.PassFinished(h.queue, h.first, h.before, true, func(sequence uint64, t task.Headline) bool {
		wanted = slices.Contains(p.states, t.State) && (p.kind == "" || t.Kind == p.kind)
		if wanted {
			h.before = sequence + 1
			return false
		}
		h.before = sequence
		passed++
		return passed < maxSkip
	})
	if !wanted && passed < maxSkip {
		h.before = h.first
	}
	p.skipped += passed
	return wanted, err
}

// seekAfter moves h to the first task that sorts after the given position. It uses binary search,
// because a history is ordered by finish time.
func (h *historyCursor) seekAfter(ctx context.Context, n node.Reader, after historyPosition) (err error) {
	length := int(h.before - h.first)
	h.before = h.first + uint64(sort.Search(length, func(i int) bool {
		var next []task.Task
		for count := 1; err == nil && len(next) == 0 && i+count/8 < length; count *= 8 { // widen the read to get past deleted tasks
			err = n.Read(ctx, true, func(v *raftfsm.View) (err error) {
				next, err = v.FinishedFrom(h.queue, h.first+uint64(i), count)
				return err
			})
		}
		return err != nil || len(next) == 0 || !after.newer(historyPositionOf(&next[0]))
	}))
	return err
}
