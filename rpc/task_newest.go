package rpc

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

// place is where a finished task stands in the list of all, the newest first: by the time at which it finished, then by the number of
// its queue, then by its sequence in the queue's history, which no two share.
type place struct {
	at       task.Time
	queue    uint32
	sequence uint64
}

func placeOf(t *task.Task) place { return place{t.FinishedAt, t.QueueNumber, t.HistorySequence} }

// newer reports whether p comes before q in the list.
func (p place) newer(q place) bool {
	if p.at != q.at {
		return p.at > q.at
	}
	if p.queue != q.queue {
		return p.queue > q.queue
	}
	return p.sequence > q.sequence
}

// past is a queue's history on the way from the newest task to the oldest.
type past struct {
	queue  uint32
	first  uint64 // of the sequences
	before uint64 // what follows has smaller sequences
	tasks  []task.Task
	sifted uint64 // sequence above which the tasks that the sieve rejected have been counted
	batch  int    // size of the last read
}

// nextBatch doubles the size of each read, because every read decodes a whole chunk of the history.
func (h *past) nextBatch() int {
	h.batch = min(max(2*h.batch, 64), 256)
	return h.batch
}

// pasts is a heap of histories; the one with the newest task is on top.
type pasts []*past

func (p pasts) Len() int           { return len(p) }
func (p pasts) Less(i, j int) bool { return placeOf(&p[i].tasks[0]).newer(placeOf(&p[j].tasks[0])) }
func (p pasts) Swap(i, j int)      { p[i], p[j] = p[j], p[i] }
func (p *pasts) Push(x any)        { *p = append(*p, x.(*past)) }
func (p *pasts) Pop() any {
	last := (*p)[len(*p)-1]
	*p = (*p)[:len(*p)-1]
	return last
}

// readNewest fills a page with finished tasks, the newest first, over all queues. It isn't of one moment: the member is held up only
// while a piece of one history is read. What finishes meanwhile is newer than the page.
func (p *page) readNewest(ctx context.Context, n node.Reader, stale bool) error {
	after, err := p.after()
	if err != nil {
		return err
	}
	if after == nil && p.finishedUntil != 0 {
		after = &place{at: p.finishedUntil}
	}
	if judge := p.filter.At(p.now, ctx.Err); judge.Sifts() {
		p.sieve = func(record, payload []byte) bool { return judge.MayEncoded("", "", record, payload) }
	}
	begin := time.Now()
	var all []*past
	if err := n.Read(ctx, stale, func(v *raftfsm.View) error {
		p.from, p.now = v.Index(), max(p.now, v.Now())
		for _, q := range v.Queues("", math.MaxInt) {
			if q.History.Next > q.History.First && p.selectsQueue(q.Name) {
				all = append(all, &past{queue: q.Number, first: q.History.First, before: q.History.Next})
			}
		}
		return nil
	}); err != nil {
		return err
	}
	var open pasts
	for _, h := range all {
		if after != nil {
			if err := h.skip(ctx, n, *after); err != nil {
				return err
			}
		}
		if err := p.more(ctx, n, h, max(1, min(p.limit/len(all), 256))); err != nil {
			return err
		}
		if len(h.tasks) > 0 {
			open = append(open, h)
		}
	}
	heap.Init(&open)
	// With many queues, opening their histories can use up the time of a search page. Scan for at least as long.
	if least := time.Now().Add(time.Since(begin)); !p.yield.IsZero() && least.After(p.yield) {
		p.yield = least
	}
	within, cancel := context.WithDeadline(ctx, p.until)
	defer cancel()
	judge := p.filter.At(p.now, within.Err)
	for last := after; len(open) > 0; {
		h := open[0]
		t := h.tasks[0]
		if t.FinishedAt < p.finishedSince {
			return nil
		}
		if p.matches(&t) {
			yes, err := judge.Match(&t)
			if err != nil && within.Err() != nil { // the next page begins with it
				if p.seen == 0 {
					return err
				}
				p.endBehind(last)
				return nil
			}
			if yes && err == nil {
				p.add(&t)
			}
		}
		if p.seen++; p.sieve != nil {
			p.passed += int(h.sifted - t.HistorySequence - 1)
			h.sifted = t.HistorySequence
		}
		at := placeOf(&t)
		last = &at
		if h.tasks = h.tasks[1:]; len(h.tasks) == 0 {
			if err := p.more(ctx, n, h, h.nextBatch()); err != nil {
				return err
			}
		}
		if len(h.tasks) == 0 {
			heap.Pop(&open)
		} else {
			heap.Fix(&open, 0)
		}
		if p.full() && len(open) > 0 {
			p.endBehind(last)
			return nil
		}
	}
	return nil
}

// endBehind ends the page behind a place.
func (p *page) endBehind(last *place) {
	p.at.name = strconv.FormatUint(last.sequence, 10)
	p.setNext(uint64(last.at), uint64(last.queue))
}

// after is the last place of the page before; nil: this is the first page.
func (p *page) after() (*place, error) {
	if p.at.name == "" {
		return nil, nil
	}
	sequence, err := strconv.ParseUint(p.at.name, 10, 64)
	if err != nil {
		return nil, fault.Invalid("cursor is not the next_cursor of this list")
	}
	return &place{at: task.Time(p.at.a), queue: uint32(p.at.b), sequence: sequence}, nil
}

// maxPass is how many tasks of a history are passed over while the member is held up.
const maxPass = 4096

// more reads the next tasks of a history, some so many; none: there are no more. It passes over those before them that the page isn't about.
func (p *page) more(ctx context.Context, n node.Reader, h *past, some int) error {
	for len(h.tasks) == 0 && h.before > h.first {
		err := n.Read(ctx, true, func(v *raftfsm.View) (err error) {
			if wanted, err := p.pass(v, h); err != nil || !wanted {
				return err
			}
			if h.sifted = h.before; p.sieve != nil {
				h.tasks, err = v.SiftFinished(h.queue, h.before, some, p.sieve)
			} else {
				h.tasks, err = v.FinishedBefore(h.queue, h.before, some)
			}
			if len(h.tasks) == 0 { // so many were deleted and still are on disk, or there are none
				h.before -= min(h.before-h.first, uint64(some))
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
	return nil
}

// pass goes on to the next task that the page is about, as far as the history is on disk. It reports whether the next ones are to be read.
func (p *page) pass(v *raftfsm.View, h *past) (wanted bool, err error) {
	if p.kind == "" && slices.Contains(p.states, task.Completed) && slices.Contains(p.states, task.Cancelled) {
		return true, nil
	}
	if recent := v.RecentFinished(h.queue, h.first, 1); len(recent) > 0 && recent[0].HistorySequence < h.before {
		return true, nil
	}
	passed := 0
	err = v.PassFinished(h.queue, h.first, h.before, true, func(sequence uint64, t task.Headline) bool {
		if wanted = slices.Contains(p.states, t.State) && (p.kind == "" || t.Kind == p.kind); wanted {
			h.before = sequence + 1
			return false
		}
		h.before = sequence
		passed++
		return passed < maxPass
	})
	if !wanted && passed < maxPass {
		h.before = h.first
	}
	p.passed += passed
	return wanted, err
}

// skip goes to the first task behind a place. A history is in the order in which its tasks finished.
func (h *past) skip(ctx context.Context, n node.Reader, after place) (err error) {
	length := int(h.before - h.first)
	h.before = h.first + uint64(sort.Search(length, func(i int) bool {
		var next []task.Task
		for some := 1; err == nil && len(next) == 0 && i+some/8 < length; some *= 8 { // deleted ones are left out
			err = n.Read(ctx, true, func(v *raftfsm.View) (err error) {
				next, err = v.FinishedFrom(h.queue, h.first+uint64(i), some)
				return err
			})
		}
		return err != nil || len(next) == 0 || !after.newer(placeOf(&next[0]))
	}))
	return err
}
