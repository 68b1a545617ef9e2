package activity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// series identifies a row. If other is set, the row sums the queue's kinds that have no row of
// their own. If queue is also empty, it sums the queues that have no rows.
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
		r := rows[i]
		end := i + 1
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

// weight decides which queues and kinds keep their names when there are too many: those with
// failures first, then the busiest.
type weight struct{ failed, events, waiting uint64 }

func (w weight) plus(r *row) weight {
	return weight{w.failed + r.failed + r.deadLettered, w.events + r.events(), w.waiting + r.pending + r.running + r.dead}
}

// candidate is a series that is either reported by name or merged into a row for others. In fold,
// row is the index of its first row.
type candidate struct {
	series
	weight
	row  int
	turn int // how many heavier candidates its team has
}

// fairest returns up to n candidates, the heaviest first. If there are teams, they take turns to
// add their heaviest candidate, so the teams that have the most series lose theirs first.
func fairest(all []*candidate, n int, teams *task.Teams) []*candidate {
	order := func(a, b *candidate) int {
		if a.turn == b.turn && a.weight == b.weight {
			return a.compare(b.series)
		}
		return cmp.Or(a.turn-b.turn, cmp.Compare(b.failed, a.failed), cmp.Compare(b.events, a.events), cmp.Compare(b.waiting, a.waiting))
	}
	slices.SortFunc(all, order)
	if teams != nil && len(all) > n {
		taken := map[task.Team]int{}
		for _, c := range all {
			team := teams.Of(c.queue)
			c.turn = taken[team]
			taken[team]++
		}
		slices.SortFunc(all, order)
	}
	return all[:min(n, len(all))]
}

// fold reduces rows to the given numbers of named queues and kinds. The rest is added to the rows
// for others, so totals do not change. The rows must be a result of combine, and their slice is
// reused.
func fold(rows []row, queues, kinds int, teams *task.Teams) []row {
	var byQueue, byKind []*candidate
	for i := range rows {
		r := &rows[i]
		if r.queue == "" {
			continue
		}
		if i == 0 || r.queue != rows[i-1].queue {
			byQueue = append(byQueue, &candidate{series: r.series, row: i})
		}
		last := byQueue[len(byQueue)-1]
		last.weight = last.plus(r)
	}
	names := slices.Repeat([]series{{other: true}}, len(rows))
	for _, q := range fairest(byQueue, queues, teams) {
		for i := q.row; i < len(rows) && rows[i].queue == q.queue; i++ {
			names[i].queue = q.queue
			if r := &rows[i]; !r.other {
				byKind = append(byKind, &candidate{series: r.series, weight: weight{}.plus(r), row: i})
			}
		}
	}
	for _, k := range fairest(byKind, kinds, teams) {
		names[k.row] = k.series
	}
	for i := range rows {
		rows[i].series = names[i]
	}
	return combine(rows)
}
