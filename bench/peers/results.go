package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// results holds the measurements so far.
type results struct{ rows []row }

// row holds the results of one peer.
type row struct {
	peer    peer
	version string
	syncs   float64 // sync system calls per acknowledged task; negative if they were not counted
	rounds  []figures
	absent  *missingError // not nil if the peer is not installed
}

// missing reports whether a program that the peer needs is not installed.
func (r *results) missing(p peer) bool {
	return slices.ContainsFunc(r.rows, func(row row) bool { return row.peer.name == p.name && row.absent != nil })
}

// median returns the median of a column over the rounds, or false if the column was not measured.
func (r row) median(c column) (float64, bool) {
	if c.trips { // It divides two medians, so that it agrees with the table.
		pickup, measured := r.median(pickupP50.at(c.rtt))
		trip, ok := r.median(roundTrip.at(c.rtt))
		return pickup / trip, measured && ok
	}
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

// withMembers returns the measured peers with the given number of members, Rowlock first.
func (r *results) withMembers(members int) []row {
	return slices.DeleteFunc(slices.Clone(r.rows), func(row row) bool { return row.peer.members != members || row.absent != nil })
}

// better reports whether a is a better value than b in this column.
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

// markdown returns the tables that compare Rowlock with the other systems.
func (r *results) markdown() string {
	var b strings.Builder
	b.WriteString(table("one server", r.withMembers(1), baseColumns))
	b.WriteString(table("one server, enqueue only", r.withMembers(1), clientColumns))
	b.WriteString(r.toEmptyServer())
	b.WriteString(table("three members", r.withMembers(3), baseColumns))
	b.WriteString(table("three members, enqueue only", r.withMembers(3), clientColumns))
	for _, rtt := range roundTrips {
		b.WriteString(table(setup{rtt: rtt}.String(), r.withMembers(3), delayedColumns(rtt)))
	}
	return b.String()
}

// measured returns the rows that have a figure in a column.
func measured(rows []row, c column) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { _, ok := r.median(c); return !ok })
}

// table formats one row per peer, and compares Rowlock with the best of the others. It returns "" if none of the columns was measured.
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
			compared := members > 0 && !c.context && len(measured(rows, c)) > 1
			best := compared && !slices.ContainsFunc(rows, func(other row) bool {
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
	b.WriteString("| ratio |")
	for _, c := range shown {
		if ratio, ok := toBest(rows, c); ok && !c.context {
			fmt.Fprintf(&b, " %.2g |", ratio)
		} else {
			b.WriteString(" – |")
		}
	}
	return b.String() + "\n"
}

// setup returns a table of each peer's version and settings, and a table of the baselines.
func (r *results) setup() string {
	var b strings.Builder
	b.WriteString("\n| system | version | fsyncs per acknowledged task | settings |\n|---|---|---:|---|\n")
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
	return b.String() + table("components alone", r.withMembers(0), append(slices.Clone(baseColumns), ownConnections))
}

// toEmptyServer compares one Rowlock server with the empty server. It returns "" unless both were measured.
func (r *results) toEmptyServer() string {
	rows := slices.DeleteFunc(measured(r.rows, ownConnections), func(row row) bool {
		return row.peer.name != rowlockPeer(1).name && row.peer.name != emptyServerName
	})
	if len(rows) < 2 {
		return ""
	}
	ours, _ := rows[0].median(ownConnections)
	empty, _ := rows[1].median(ownConnections)
	return fmt.Sprintf("\nWith %s, Rowlock enqueues %s and an %s %s: a ratio of %.2f.\n",
		ownConnections.name, ownConnections.format(ours), emptyServerName, ownConnections.format(empty), ours/empty)
}

// format formats a value with two or three significant digits.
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

// write updates the charts, README.md and METHOD.md.
func (r *results) write(c config) error {
	images := filepath.Join(c.out, "images")
	errs := []error{os.MkdirAll(images, 0o755)}
	for name, colors := range map[string]theme{"light": light, "dark": dark} {
		errs = append(errs, os.WriteFile(filepath.Join(images, "peers-"+name+".svg"), []byte(r.chart(colors)), 0o644))
	}
	const picture = `<picture>
  <source media="(prefers-color-scheme: dark)" srcset="images/peers-dark.svg">
  <img src="images/peers-light.svg" alt="Bar charts of the results">
</picture>
`
	return errors.Join(append(errs, publish(c, "peers", picture+r.markdown(), r.setup()))...)
}

// publish replaces the named section of README.md with a comparison's results, and that of METHOD.md with its setup.
func publish(c config, section, results, setup string) error {
	heading := fmt.Sprintf("Medians of %d interleaved rounds of %s per measurement.\n", c.rounds, c.each)
	return errors.Join(
		page.Replace(filepath.Join(c.out, "README.md"), section, results),
		page.Replace(filepath.Join(c.out, "METHOD.md"), section, heading+setup))
}

// moduleVersion returns the version of a module that is linked into this program.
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
