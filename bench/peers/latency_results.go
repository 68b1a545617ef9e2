package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// maxP99Ratio is the target for the p99 during background work, relative to the p99 without it.
const maxP99Ratio = 3

// latencyRound holds the results of a trial. Latencies are in milliseconds.
type latencyRound struct {
	overloaded     bool // nothing else is set
	p50, p99, p999 float64
	quietP99       float64 // of the same server without background work; 0 if there is nothing to compare
	probeP99       float64
	lateP99        float64 // from when a task was due until the load generator sent it
	seconds        float64
}

// summarize computes the percentiles of the operations that were due in a window.
func summarize(w window, sent, acked, synced *timings) (latencyRound, error) {
	late, enqueue, probe := sent.dueIn(w), acked.dueIn(w), synced.dueIn(w)
	if len(enqueue) == 0 || len(probe) == 0 {
		return latencyRound{}, errors.New("no task or no probe was due in the measured window: increase -time")
	}
	return latencyRound{
		p50: quantile(enqueue, 0.5), p99: quantile(enqueue, 0.99), p999: quantile(enqueue, 0.999),
		probeP99: quantile(probe, 0.99), lateP99: quantile(late, 0.99), seconds: w.length().Seconds(),
	}, nil
}

// latencyRow holds the rounds of one phase of one peer.
type latencyRow struct {
	name   string
	rounds []latencyRound
}

// median returns the median of a figure. An overloaded round counts as infinite.
func (r latencyRow) median(figure func(latencyRound) float64) float64 {
	values := make([]float64, len(r.rounds))
	for i, round := range r.rounds {
		if values[i] = figure(round); round.overloaded {
			values[i] = math.Inf(1)
		}
	}
	middle, _ := median(values)
	return middle
}

// quietP99 returns the p99 that the table shows for the same server without background work. It is infinite if the table shows none.
func (r latencyRow) quietP99() float64 {
	values := make([]float64, len(r.rounds))
	for i, round := range r.rounds {
		values[i] = cmp.Or(round.quietP99, math.Inf(1))
	}
	middle, _ := median(values)
	return middle
}

// markdown formats the row. The ratio divides two medians, so that it agrees with the table.
func (r latencyRow) markdown(details bool) string {
	p50 := r.median(func(r latencyRound) float64 { return r.p50 })
	p99 := r.median(func(r latencyRound) float64 { return r.p99 })
	ratio := "–"
	if quiet := r.quietP99(); !math.IsInf(quiet, 1) {
		ratio = page.Mark(fmt.Sprintf("%.1f", p99/quiet), p99/quiet <= maxP99Ratio)
	}
	cells := []string{
		fmt.Sprintf("%.1f ms", p50),
		fmt.Sprintf("%.1f ms", p99),
		fmt.Sprintf("%.1f ms", r.median(func(r latencyRound) float64 { return r.p999 })),
		ratio,
		fmt.Sprintf("%.1f ms", r.median(func(r latencyRound) float64 { return r.probeP99 })),
	}
	if details {
		cells = append(cells,
			fmt.Sprintf("%.1f ms", r.median(func(r latencyRound) float64 { return r.lateP99 })),
			fmt.Sprintf("%.1f s", r.median(func(r latencyRound) float64 { return r.seconds })))
	}
	if math.IsInf(p50, 1) {
		cells = append([]string{"overloaded"}, slices.Repeat([]string{"–"}, len(cells)-1)...)
	}
	return fmt.Sprintf("| %s | %s |\n", r.name, strings.Join(cells, " | "))
}

// latencyResults holds the rows in the order of their first round.
type latencyResults []latencyRow

func (r *latencyResults) add(row latencyRow) {
	if at := slices.IndexFunc(*r, func(other latencyRow) bool { return other.name == row.name }); at >= 0 {
		(*r)[at].rounds = append((*r)[at].rounds, row.rounds...)
	} else {
		*r = append(*r, row)
	}
}

// markdown formats the table. The details help to judge a run, and are not published.
func (r *latencyResults) markdown(details bool) string {
	columns := []string{"enqueue p50", "p99", "p99.9", "p99 / quiet p99", "fdatasync p99"}
	if details {
		columns = append(columns, "sent late, p99", "window")
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n| | %s |\n|---|%s\n", strings.Join(columns, " | "), strings.Repeat("---:|", len(columns)))
	for _, row := range *r {
		b.WriteString(row.markdown(details))
	}
	return b.String()
}
