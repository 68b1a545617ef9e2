package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// headlines are the comparisons that README.md always shows.
var headlines = []struct{ comparison, title string }{
	{"One server: " + peerColumns["64 callers"], "Enqueues to one server by 64 callers that share a Go client"},
	{"One server: " + peerColumns["drain"], "One Go worker draining a backlog"},
	{"Python drain", "One Python worker draining a backlog"},
}

// versionAndCores matches the text of origin.
var versionAndCores = regexp.MustCompile(`Rowlock (\S+) on Linux with (\d+) cores`)

// headlineTable returns the performance section of README.md. It copies its figures from the page
// of results, so that the two cannot disagree.
func headlineTable(results string) (string, error) {
	statement, err := page.Read(results, "date")
	if err != nil {
		return "", err
	}
	run := versionAndCores.FindStringSubmatch(statement)
	if run == nil {
		return "", fmt.Errorf("%s does not state the version and cores", results)
	}
	all, err := readComparisons(results)
	if err != nil {
		return "", err
	}
	downtime, err := readFigure(results, "Leader killed, median")
	if err != nil {
		return "", err
	}

	var b strings.Builder
	fmt.Fprintf(&b, "These results are for version %s, with every write fsynced. Servers and clients shared %s cores.\n\n", run[1], run[2])
	b.WriteString("| Measurement | Rowlock | Fastest other system |\n|---|---|---|\n")
	for _, headline := range headlines {
		i := slices.IndexFunc(all, func(c comparison) bool { return c.title == headline.comparison })
		if i < 0 {
			return "", fmt.Errorf("%s lacks the comparison %q", results, headline.comparison)
		}
		c := all[i]
		fmt.Fprintf(&b, "| %s | %s | %s (%s) |\n", headline.title, c.ours.text, c.best.text, c.best.system)
	}
	fmt.Fprintf(&b, "| Median write downtime after the leader of three servers is killed | %s | Not measured |\n", downtime)

	losses := slices.DeleteFunc(slices.Clone(all), func(c comparison) bool { return c.ours.cost <= c.best.cost })
	if len(losses) > 0 {
		c := slices.MaxFunc(losses, func(a, b comparison) int { return cmp.Compare(a.slowdown(), b.slowdown()) })
		fmt.Fprintf(&b, "| **Rowlock's worst loss.** [%s](bench/README.md#%s) | %s | **%s** (%s) |\n",
			c.title, c.anchor, c.ours.text, c.best.text, c.best.system)
	}
	fmt.Fprintf(&b, "\nBy the rounded figures, another system is faster in %d of the %d comparisons of rates and times.\n",
		len(losses), len(all))
	return b.String(), nil
}

// readFigure returns a published figure of Rowlock alone.
func readFigure(results, label string) (string, error) {
	tables, err := page.Tables(results, "figures")
	if err != nil {
		return "", err
	}
	for _, table := range tables {
		if row := table.Row(label); row != nil {
			return table.Cell(row, "result"), nil
		}
	}
	return "", fmt.Errorf("%s lacks the figure %q", results, label)
}
