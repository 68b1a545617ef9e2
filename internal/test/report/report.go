package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// event is a line of `go test -json`; see `go doc test2json` and `go help buildjson`.
type event struct {
	Action     string
	Package    string
	ImportPath string // set in build events
	Test       string
	Output     string
	Elapsed    float64 // seconds
}

// report accumulates the results of a test run.
type report struct {
	out      io.Writer
	output   map[testName][]string // the output of unfinished tests; the test "" is the package itself
	skipped  []testName
	why      map[testName]string // the message of each skipped test
	failed   []failure
	passed   int
	packages int
	slow     []timed
}

// failure is a failed test, package or build.
type failure struct {
	name    string
	excerpt []string // the most relevant lines of its output
}

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[testName][]string{}, why: map[testName]string{}}
}

// read processes events until the input ends. It copies other lines to the output.
func (r *report) read(from io.Reader) error {
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadString('\n')
		if strings.HasPrefix(line, "{") {
			var e event
			if json.Unmarshal([]byte(line), &e) == nil {
				r.add(e)
				line = ""
			}
		}
		fmt.Fprint(r.out, line)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (r *report) add(e event) {
	name := testName{e.Package, e.Test}
	switch e.Action {
	case "output":
		r.output[name] = append(r.output[name], e.Output)
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "build-fail":
		r.failed = append(r.failed, failure{name: "build of " + e.ImportPath})
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(name, e.Action)
		} else {
			r.endTest(name, e.Action)
			r.time(name, e.Elapsed)
		}
		delete(r.output, name)
	}
}

func (r *report) endTest(name testName, action string) {
	switch action {
	case "pass":
		r.passed++
	case "skip":
		r.skipped = append(r.skipped, name)
		r.why[name] = skipReason(r.output[name])
	case "fail":
		r.failed = append(r.failed, failure{name.pkg + " " + name.test, excerpt(r.output[name])})
		fmt.Fprint(r.out, strings.Join(r.output[name], ""))
	}
}

func (r *report) endPackage(name testName, action string) {
	switch action {
	case "pass":
		r.packages++
		for _, line := range r.output[name] {
			if strings.HasPrefix(line, "ok ") {
				fmt.Fprint(r.out, line)
			}
		}
	case "fail":
		r.packages++
		unfinished := r.showUnfinished(name.pkg)
		r.failed = append(r.failed, failure{name.pkg, excerpt(append(unfinished, r.output[name]...))})
		fmt.Fprint(r.out, strings.Join(r.output[name], ""))
	}
}

// showUnfinished prints and returns the output of the tests that were running when their package panicked or timed out.
func (r *report) showUnfinished(pkg string) []string {
	var unfinished []string
	for name, output := range r.output {
		if name.pkg == pkg && name.test != "" {
			unfinished = append(unfinished, output...)
			delete(r.output, name)
		}
	}
	fmt.Fprint(r.out, strings.Join(unfinished, ""))
	return unfinished
}

// maxExcerpt is how many lines of a failure are repeated at the end.
const maxExcerpt = 15

// excerpt returns the most relevant lines of a failure: those that begin at a panic, fatal error or race report, or else the last lines.
// It omits the logs of servers, which stop after the test has reported its error and would displace it.
func excerpt(output []string) []string {
	output = slices.DeleteFunc(slices.Clone(output), func(line string) bool {
		return strings.HasPrefix(line, "=== ") || strings.TrimSpace(line) == "" || strings.HasPrefix(strings.TrimSpace(line), "time=")
	})
	for i, line := range output {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") || strings.HasPrefix(line, "WARNING: DATA RACE") {
			return output[i:min(i+maxExcerpt, len(output))]
		}
	}
	return output[max(0, len(output)-maxExcerpt):]
}

// skipReason returns the message that the test passed to t.Skip.
func skipReason(output []string) string {
	reason := ""
	for _, line := range output {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "===") && !strings.HasPrefix(line, "---") {
			reason = line
		}
	}
	return reason
}

// close writes the summary. It returns an error if a test failed, none ran, or, in strict mode, an unlisted test was skipped.
func (r *report) close(allowed allowedSkips, strict, brief bool) error {
	unlisted := 0
	for _, name := range r.skipped {
		why, ok := allowed.reason(name)
		if !ok {
			unlisted++
			why = "not in the list of allowed skips"
		} else if brief {
			continue
		}
		fmt.Fprintf(r.out, "--- SKIP: %s %s: %s (%s)\n", name.pkg, name.test, r.why[name], why)
	}
	if !brief {
		r.showSlowest()
	}
	for _, f := range r.failed { // near the end, where people look first
		fmt.Fprintf(r.out, "--- FAIL: %s\n", f.name)
		for _, line := range f.excerpt {
			fmt.Fprintf(r.out, "    | %s\n", strings.TrimRight(line, "\n"))
		}
	}
	fmt.Fprintf(r.out, "%d tests passed, %d skipped, in %d packages\n", r.passed, len(r.skipped), r.packages)
	switch {
	case len(r.failed) > 0:
		return fmt.Errorf("%d packages and tests failed", len(r.failed))
	case r.passed == 0:
		return errors.New("no test ran")
	case strict && unlisted > 0:
		return fmt.Errorf("%d tests were skipped that the list of allowed skips doesn't name", unlisted)
	}
	return nil
}
