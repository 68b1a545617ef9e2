//go:build system

package main

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// sampleResults has a section of each kind that the headlines read. Rowlock loses only the
// enqueues of one caller, by a factor of 2.
const sampleResults = `<!-- begin date -->
These are the results of Rowlock 1.2.3 on Linux with 4 cores (a processor), measured on 2030-01-01.
<!-- end date -->
<!-- begin peers -->
| one server | enqueue, 1 caller | 64 callers | drain | p99 |
|---|---:|---:|---:|---:|
| Rowlock | 900/s | **40k/s** | **50k/s** | **1.00 ms** |
| A | **1.8k/s** | 10k/s | – | 2.00 ms |
| B | 950/s | 10k/s | 30k/s | 3.00 ms |
| ratio | 0.5 | 4 | 1.7 | 0.5 |

| 2 ms between members | measured round trip | batched |
|---|---:|---:|
| Rowlock, 3 members | 99.0 ms | **70k/s** |
| A, 3 members | 2.00 ms | 35k/s |
<!-- end peers -->
<!-- begin latency -->
| | enqueue p50 | p99 | p99.9 | fdatasync p99 |
|---|---:|---:|---:|---:|
| Rowlock, no other work | 2.1 ms | 5.0 ms | 9.0 ms | 99.0 ms |
| Rowlock, during a search | 99.0 ms | 99.0 ms | 99.0 ms | 1.0 ms |
| A, no other work | overloaded | – | – | – |
| B, no other work | 3.0 ms | 5.0 ms | 9.0 ms | 1.0 ms |
<!-- end latency -->
<!-- begin sdks -->
| tasks per second | Rowlock | peer | ratio |
|---|---:|---:|---:|
| Python drain | 3000 | Celery 300 | 10.00 |
<!-- end sdks -->
<!-- begin celery -->
| | Rowlock | Redis |
|---|---:|---:|
| Drain | 302/s | 238/s |
<!-- end celery -->
<!-- begin scheduling -->
| workload | result | TypeScript | BullMQ |
|---|---|---:|---:|
| burst | most tasks on one worker | 99 | 1 |
| heavy_tail | seconds for all tasks | 6.9 | 9.0 |
| tenants | seconds for the quick tasks | 1.9 | – |
<!-- end scheduling -->
<!-- begin outages -->
| scenario | result | BullMQ | Rowlock without a breaker |
|---|---|---:|---:|
| outage | seconds to catch up | 119.6 | 110.0 |
<!-- end outages -->
<!-- begin combine -->
| system | seconds with shared calls |
|---|---:|
| Rowlock, TypeScript | 1.50 |
| pg-boss | 2.01 |
<!-- end combine -->
<!-- begin steps -->
| | Rowlock | Restate | DBOS | ratio |
|---|---:|---:|---:|---:|
| 3 steps: runs per second, 64 callers | 2336 | 503 | 238 | 4.65 |
| 3 steps: median latency, one caller | 3.3 ms | 7.3 ms | 5.4 ms | 0.55 |
<!-- end steps -->
<!-- begin figures -->
| measurement | result |
|---|---:|
| Leader killed, median | 0.25 s |
<!-- end figures -->
`

const emptyHeadlines = "<!-- begin performance -->\n<!-- end performance -->\n"

// writeHeadlines runs `figures -measure=false` on copies of two pages, and returns the new README.
func writeHeadlines(t *testing.T, results, readme string) (string, error) {
	t.Helper()
	resultsFile := filepath.Join(t.TempDir(), "results.md")
	readmeFile := filepath.Join(t.TempDir(), "README.md")
	for file, text := range map[string]string{resultsFile: results, readmeFile: readme} {
		err := os.WriteFile(file, []byte(text), 0o644)
		if err != nil {
			t.Fatal(err)
		}
	}

	var command figures
	flags := flag.NewFlagSet("figures", flag.ContinueOnError)
	command.defineFlags(flags)
	err := flags.Parse([]string{"-measure=false", "-page", resultsFile, "-readme", readmeFile})
	if err != nil {
		t.Fatal(err)
	}
	err = command.run(t.Context())
	if got := readPage(t, resultsFile); got != results {
		t.Errorf("got the results\n%s\nwant them unchanged", got)
	}
	return readPage(t, readmeFile), err
}

func readPage(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestHeadlinesRepeatThePublishedFigures(t *testing.T) {
	got, err := writeHeadlines(t, sampleResults, emptyHeadlines)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"version 1.2.3", "4 cores", "faster in 1 of the 15 ",
		"| 40k/s | 10k/s (A and B) |",
		"| 50k/s | 30k/s (B) |",
		"| 3000/s | 300/s (Celery) |",
		"| 0.25 s | Not measured |",
		"(bench/README.md#rowlock-and-others) | 900/s | **1.8k/s** (A) |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant it to contain %q", got, want)
		}
	}
}

func TestHeadlinesReadTheOriginThatARunWrites(t *testing.T) {
	_, rest, _ := strings.Cut(sampleResults, "<!-- end date -->")
	results := "<!-- begin date -->\n" + origin("4.5.6", time.Now()) + "<!-- end date -->" + rest
	got, err := writeHeadlines(t, results, emptyHeadlines)
	if want := "version 4.5.6"; err != nil || !strings.Contains(got, want) {
		t.Errorf("got %v and\n%s\nwant it to contain %q", err, got, want)
	}
}

func TestWorstLossFollowsTheResults(t *testing.T) {
	for _, c := range []struct{ old, worse, want string }{
		{"**1.00 ms**", "4.10 ms", "| 4.10 ms | **2.00 ms** (A) |"},
		{"**70k/s**", "9.0k/s", "| 9.0k/s | **35k/s** (A) |"},
		{"2.1 ms", "9.0 ms", "| 9.0 ms | **3.0 ms** (B) |"},
		{"2.1 ms", "overloaded", "| overloaded | **3.0 ms** (B) |"},
		{"| 3000 |", "| 100 |", "| 100/s | **300/s** (Celery) |"},
		{"302/s", "100/s", "| 100/s | **238/s** (Redis) |"},
		{"6.9", "20.0", "| 20.0 s | **9.0 s** (BullMQ) |"},
		{"110.0", "300.0", "| 300.0 s | **119.6 s** (BullMQ) |"},
		{"1.50", "5.00", "| 5.00 s | **2.01 s** (pg-boss) |"},
		{"2336", "200", "| 200/s | **503/s** (Restate) |"},
		{"3.3 ms", "11.0 ms", "| 11.0 ms | **5.4 ms** (DBOS) |"},
		{"900/s", "2.0k/s", "faster in 0 of"},
	} {
		got, err := writeHeadlines(t, strings.Replace(sampleResults, c.old, c.worse, 1), emptyHeadlines)
		if err != nil || !strings.Contains(got, c.want) {
			t.Errorf("with %q, got %v and\n%s\nwant it to contain %q", c.worse, err, got, c.want)
		}
		if loses := !strings.Contains(c.want, "in 0 of"); strings.Contains(got, "worst loss") != loses {
			t.Errorf("with %q, got\n%s\nwant a worst loss: %v", c.worse, got, loses)
		}
	}
}

func TestUnreadableResultsLeaveTheReadmeUnchanged(t *testing.T) {
	for _, c := range []struct{ old, broken, want string }{
		{"<!-- begin steps -->", "", "markers"},
		{"302/s", "fast", `"fast"`},
		{"| Drain | 302/s | 238/s |", "| Drain | 302/s |", "cells"},
		{"| TypeScript | BullMQ |", "| Node.js | BullMQ |", "scheduling"},
		{"Python drain", "Ruby drain", "Python drain"},
		{"Leader killed, median", "Other", "Leader killed, median"},
		{"4 cores", "many cores", "version and cores"},
	} {
		got, err := writeHeadlines(t, strings.Replace(sampleResults, c.old, c.broken, 1), emptyHeadlines)
		if err == nil || !strings.Contains(err.Error(), c.want) || got != emptyHeadlines {
			t.Errorf("without %q, got %v and\n%s\nwant an error about %s, and no table", c.old, err, got, c.want)
		}
	}
}

func TestReadmeMatchesTheCommittedResults(t *testing.T) {
	got := readPage(t, "../../README.md")
	want, err := writeHeadlines(t, readPage(t, "../README.md"), got)
	if err != nil {
		t.Fatal(err)
	}
	if got != want {
		section := regexp.MustCompile(`(?s)<!-- begin performance -->.*<!-- end performance -->`)
		t.Errorf("README.md is stale: run `make figures-readme`. Got\n%s\nwant\n%s", section.FindString(got), section.FindString(want))
	}
}

func TestResultsStateTheirDateOnceAndHaveNoVerdictColumn(t *testing.T) {
	results := strings.ToLower(readPage(t, "../README.md"))
	for text, want := range map[string]int{"measured on": 1, "| met |": 0} {
		if got := strings.Count(results, text); got != want {
			t.Errorf("got %q %d times, want %d", text, got, want)
		}
	}
}
