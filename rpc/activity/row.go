package activity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// series identifies a row. If other is set, the row sums the queue's kinds that have no row of their own. If queue is also empty, it sums
// the queues that have no rows.
type series struct {
	queue, kind string
	other       bool
}

func (s series) compare(o series) int {
	if c := strings.Compare(s.queue, o.queue); c != 0 {
		return c
	}
	if s.other != o.other {
		if s.other {
			return 1
		}
		return -1
	}
	return strings.Compare(s.kind, o.kind)
}

// counts holds the event counts of a series. started and ended are the totals of its two histograms.
type counts struct{ enqueued, completed, deadLettered, failed, started, ended uint64 }

func (c *counts) add(o *counts) {
	c.enqueued += o.enqueued
	c.completed += o.completed
	c.deadLettered += o.deadLettered
	c.failed += o.failed
	c.started += o.started
	c.ended += o.ended
}

func (c *counts) events() uint64 {
	return c.enqueued + c.completed + c.deadLettered + c.failed + c.started + c.ended
}

// backlog is a sample of a queue's tasks by state.
type backlog struct {
	pending, running, scheduled, blocked, dead uint64
	oldestMillis                               uint64 // the age of the oldest pending task
}

func (b *backlog) add(o *backlog) {
	b.pending += o.pending
	b.running += o.running
	b.scheduled += o.scheduled
	b.blocked += o.blocked
	b.dead += o.dead
	b.oldestMillis = max(b.oldestMillis, o.oldestMillis)
}

// row is one series in one step. A queue's backlog is in its row for other kinds.
type row struct {
	series
	counts
	backlog
	waited, ran histogram
}

// sum accumulates rows.
type sum struct {
	counts
	backlog
	waited, ran task.Durations
}

func (s *sum) add(r *row) {
	s.counts.add(&r.counts)
	s.backlog.add(&r.backlog)
	r.waited.addTo(&s.waited)
	r.ran.addTo(&s.ran)
}

// combine sorts rows, merges those of the same series and drops empty ones. It reuses the slice.
func combine(rows []row) []row {
	slices.SortFunc(rows, func(a, b row) int { return a.series.compare(b.series) })
	out := rows[:0]
	for i := 0; i < len(rows); {
		r, end := rows[i], i+1
		for end < len(rows) && rows[end].series == r.series {
			end++
		}
		if end > i+1 {
			var s sum
			for k := i; k < end; k++ {
				s.add(&rows[k])
			}
			r = row{r.series, s.counts, s.backlog, pack(&s.waited), pack(&s.ran)}
		}
		if r != (row{series: r.series}) {
			out = append(out, r)
		}
		i = end
	}
	return out
}

// weight decides which queues and kinds keep their names when there are too many: those with failures first, then the busiest.
type weight struct{ failed, events, waiting uint64 }

func (w weight) plus(r *row) weight {
	return weight{w.failed + r.failed + r.deadLettered, w.events + r.events(), w.waiting + r.pending + r.running + r.dead}
}

// heaviest returns up to n series in the order of their weights.
func heaviest(weights map[series]weight, n int) []series {
	names := make([]series, 0, len(weights))
	for name := range weights {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b series) int {
		x, y := weights[a], weights[b]
		return cmp.Or(cmp.Compare(y.failed, x.failed), cmp.Compare(y.events, x.events), cmp.Compare(y.waiting, x.waiting), a.compare(b))
	})
	return names[:min(n, len(names))]
}

// fairest returns up to n series. The teams take turns to add their heaviest one, so those that have the most series lose theirs first.
func fairest(weights map[series]weight, n int, teams *task.Teams) []series {
	names := heaviest(weights, len(weights))
	if teams != nil && len(names) > n {
		turn, taken := make(map[series]int, len(names)), map[task.Team]int{}
		for _, name := range names {
			team := teams.Of(name.queue)
			turn[name] = taken[team]
			taken[team]++
		}
		slices.SortStableFunc(names, func(a, b series) int { return turn[a] - turn[b] })
	}
	return names[:min(n, len(names))]
}

// fold reduces rows to the given numbers of named queues and kinds. The rest is added to the rows for others, so totals do not change.
func fold(rows []row, queues, kinds int, teams *task.Teams) []row {
	byQueue, byKind := map[series]weight{}, map[series]weight{}
	for i := range rows {
		r := &rows[i]
		if queue := (series{queue: r.queue, other: true}); r.queue != "" {
			byQueue[queue] = byQueue[queue].plus(r)
		}
		if !r.other {
			byKind[r.series] = weight{}.plus(r)
		}
	}
	kept := map[series]bool{}
	for _, name := range append(fairest(byQueue, queues, teams), fairest(byKind, kinds, teams)...) {
		kept[name] = true
	}
	for i := range rows {
		switch queue := (series{queue: rows[i].queue, other: true}); {
		case !kept[queue]:
			rows[i].series = series{other: true}
		case !kept[rows[i].series]:
			rows[i].series = queue
		}
	}
	return combine(rows)
}
