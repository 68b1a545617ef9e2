package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// results are what was measured so far.
type results struct {
	rounds int
	each   time.Duration
	date   time.Time
	load   string // of the machine, at the start
	rows   []row
}

// row is one peer.
type row struct {
	peer    peer
	version string
	syncs   float64 // calls that write to the disk for each acknowledged task; negative: not counted
	rounds  []figures
	absent  *missingError // it wasn't measured
}

// missing is true for a peer whose programs aren't installed.
func (r *results) missing(p peer) bool {
	return slices.ContainsFunc(r.rows, func(row row) bool { return row.peer.name == p.name && row.absent != nil })
}

// median of a column over the rounds; false where it wasn't measured.
func (r row) median(c column) (float64, bool) {
	var values []float64
	for _, f := range r.rounds {
		if v, ok := f[c]; ok {
			values = append(values, v)
		}
	}
	return median(values)
}

func median(values []float64) (float64, bool) {
	if len(values) == 0 {
		return 0, false
	}
	slices.Sort(values)
	middle := len(values) / 2
	if len(values)%2 == 0 {
		return (values[middle-1] + values[middle]) / 2, true
	}
	return values[middle], true
}

// of returns those that were measured with so many members, Rowlock first.
func (r *results) of(members int) []row {
	return slices.DeleteFunc(slices.Clone(r.rows), func(row row) bool { return row.peer.members != members || row.absent != nil })
}

// better is true if a is the better figure of a column.
func (c column) better(a, b float64) bool {
	if c.lower {
		return a < b
	}
	return a > b
}

// toBest divides the median of the first row by the best median of the others, so that the ratio agrees with the table.
func toBest(rows []row, c column) (float64, bool) {
	best := 0.0
	for _, other := range rows[1:] {
		if v, ok := other.median(c); ok && (best == 0 || c.better(v, best)) {
			best = v
		}
	}
	ours, ok := rows[0].median(c)
	return ours / best, ok && best > 0
}

// markdown is the whole of the results, without the charts.
func (r *results) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s, Linux on %d cores (%s) with a load of %s at the start. Medians of %d interleaved rounds, %s per measurement.\n",
		r.date.Format(time.DateOnly), runtime.Version(), runtime.NumCPU(), processor(), r.load, r.rounds, r.each)
	b.WriteString(table("one server", r.of(1), baseColumns))
	b.WriteString(table("one server, enqueue only", r.of(1), clientColumns))
	b.WriteString(table("three members", r.of(3), baseColumns))
	b.WriteString(table("three members, enqueue only", r.of(3), clientColumns))
	for _, rtt := range roundTrips {
		b.WriteString(table(setup{rtt: rtt}.String(), r.of(3), delayedColumns(rtt)))
	}
	b.WriteString(table("components alone", r.of(0), baseColumns))
	b.WriteString(r.setup())
	return b.String()
}

// measured returns the rows that have a figure in a column.
func measured(rows []row, c column) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { _, ok := r.median(c); return !ok })
}

// table has a row for each, and compares Rowlock with the best of the others. It is empty if none of the columns was measured.
func table(title string, rows []row, columns []column) string {
	shown := slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return len(measured(rows, c)) == 0 })
	if len(shown) == 0 {
		return ""
	}
	members := rows[0].peer.members
	var b strings.Builder
	fmt.Fprintf(&b, "\n| %s |", title)
	for _, c := range shown {
		fmt.Fprintf(&b, " %s |", c.name)
	}
	b.WriteString("\n|---|" + strings.Repeat("---:|", len(shown)) + "\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s |", r.peer.name)
		for _, c := range shown {
			v, ok := r.median(c)
			best := members > 0 && !c.context && !slices.ContainsFunc(rows, func(other row) bool {
				o, measured := other.median(c)
				return measured && c.better(o, v)
			})
			switch {
			case !ok:
				b.WriteString(" – |")
			case best:
				fmt.Fprintf(&b, " **%s** |", c.format(v))
			default:
				fmt.Fprintf(&b, " %s |", c.format(v))
			}
		}
		b.WriteString("\n")
	}
	if members == 0 || len(rows) < 2 || !strings.HasPrefix(rows[0].peer.name, "Rowlock") {
		return b.String()
	}
	b.WriteString("| Rowlock : best of the others |")
	var behind []string
	compared := false
	for _, c := range shown {
		ratio, ok := toBest(rows, c)
		if !ok || c.context {
			b.WriteString(" – |")
			continue
		}
		compared = true
		fmt.Fprintf(&b, " %.2g |", ratio)
		if !c.better(ratio, 1) {
			behind = append(behind, strings.ToLower(c.short[:1])+c.short[1:])
		}
	}
	switch {
	case !compared:
		b.WriteString("\n")
	case len(behind) == 0:
		b.WriteString("\n\nRowlock is ahead in every comparison.\n")
	default:
		fmt.Fprintf(&b, "\n\n**Another system leads** in: %s.\n", strings.Join(behind, "; "))
	}
	return b.String()
}

// setup says what was measured, and how it was set up.
func (r *results) setup() string {
	var b strings.Builder
	b.WriteString("\n| set-up | version | fsyncs per acknowledged task | settings |\n|---|---|---:|---|\n")
	for _, row := range r.rows {
		if row.absent != nil {
			fmt.Fprintf(&b, "| %s | not measured | | %s |\n", row.peer.name, row.absent)
			continue
		}
		syncs := ""
		if row.syncs >= 0 {
			syncs = fmt.Sprintf("%.1f", row.syncs)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", row.peer.name, row.version, syncs, row.peer.settings)
	}
	return b.String()
}

// format writes a figure with two or three digits.
func (c column) format(v float64) string {
	switch {
	case c.trips:
		return fmt.Sprintf("%.2f", v)
	case c.lower && v < 10:
		return fmt.Sprintf("%.2f ms", v)
	case c.lower && v < 100:
		return fmt.Sprintf("%.1f ms", v)
	case c.lower:
		return fmt.Sprintf("%.0f ms", v)
	case v >= 10_000:
		return fmt.Sprintf("%.0fk/s", v/1000)
	case v >= 1000:
		return fmt.Sprintf("%.1fk/s", v/1000)
	default:
		return fmt.Sprintf("%.0f/s", v)
	}
}

// Marks of the part of the README that is written here.
const (
	firstMark = "<!-- make bench-peers writes from here -->\n"
	lastMark  = "<!-- to here -->\n"
)

// write puts the results into the README of a directory, and the charts beside it.
func (r *results) write(dir string) error {
	images := filepath.Join(dir, "images")
	errs := []error{os.MkdirAll(images, 0o755)}
	for name, colours := range map[string]theme{"light": light, "dark": dark} {
		errs = append(errs, os.WriteFile(filepath.Join(images, "peers-"+name+".svg"), []byte(r.chart(colours)), 0o644))
	}
	const picture = `<picture>
  <source media="(prefers-color-scheme: dark)" srcset="images/peers-dark.svg">
  <img src="images/peers-light.svg" alt="Bars of the main figures below">
</picture>

`
	return errors.Join(append(errs, page.Replace(filepath.Join(dir, "README.md"), firstMark, lastMark, picture+r.markdown()))...)
}

// moduleVersion is that of a module in this program.
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == path {
				return strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return "of unknown version"
}

// processor is the model of the machine's.
func processor() string {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "unknown"
	}
	for line := range strings.Lines(string(text)) {
		if name, model, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(model)
		}
	}
	return runtime.GOARCH
}
