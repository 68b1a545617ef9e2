package task_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

var update = flag.Bool("update", false, "rewrite the outputs of the transcripts in testdata")

// TestTranscripts runs the transcripts in testdata. A transcript consists of blocks: lines with commands and queries, then "----", then
// their expected output up to an empty line. Lines that start with # are comments. Consecutive commands in a block share one entry.
//
// transcript_commands_test.go and transcript_features_test.go list the commands, and transcript_views_test.go the queries.
//
// The flag -update rewrites the expected output, so that changes can be reviewed as a diff.
func TestTranscripts(t *testing.T) {
	runTranscripts(t, "testdata/*.txt", func(t *testing.T) func([]string) string { return (&stage{group: newGroup(1), t: t, term: 1}).run })
}

// runTranscripts checks the transcripts that match a pattern. newStage returns the function that executes the blocks of one transcript.
func runTranscripts(t *testing.T, pattern string, newStage func(*testing.T) func(block []string) string) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts in testdata: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := play(t, string(text), newStage(t))
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(text) {
				t.Errorf("%s differs; -update rewrites it:\n%s", file, firstDifference(got, string(text)))
			}
		})
	}
}

// play runs a transcript and returns it with the actual output of its blocks.
func play(t *testing.T, text string, run func(block []string) string) string {
	var out strings.Builder
	var block []string
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		out.WriteString(line + "\n")
		switch {
		case line == "----":
			out.WriteString(run(block))
			block = nil
			for i+1 < len(lines) && lines[i+1] != "" { // skip the recorded output
				i++
			}
		case line == "" || strings.HasPrefix(line, "#"):
			if len(block) > 0 {
				t.Fatalf("line %d: a block without ----: %q", i+1, block)
			}
		default:
			block = append(block, line)
		}
	}
	return out.String()
}

func firstDifference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return fmt.Sprintf("line %d:\n got %s\nwant %s", i+1, g[i], w[i])
		}
	}
	return fmt.Sprintf("%d lines, want %d", len(g), len(w))
}

// stage runs a transcript on a machine with a disk, and continuously compares it with the model.
type stage struct {
	*group
	t       *testing.T
	term    uint64
	pending []task.Command // commands of the next entry
	out     strings.Builder
}

func (s *stage) machine() *task.Machine { return s.replicas[0].machine }
func (s *stage) view() task.View        { return s.machine().View() }

func (s *stage) printf(format string, args ...any) {
	fmt.Fprintf(&s.out, format+"\n", args...)
}

// run executes a block and returns what it prints.
func (s *stage) run(block []string) string {
	s.out.Reset()
	for _, line := range block {
		a := s.parse(line)
		if ask := s.query(a); ask != nil {
			a.done()
			s.flush()
			ask()
		} else {
			s.pending = append(s.pending, s.command(a))
			a.done()
		}
	}
	s.flush()
	s.check(s.t)
	return s.out.String()
}

// flush applies the pending commands as one entry.
func (s *stage) flush() {
	commands := s.pending
	s.pending = nil
	if len(commands) > 0 {
		s.propose(commands...)
	}
}

// propose applies an entry and prints its results and effects.
func (s *stage) propose(commands ...task.Command) {
	h, entry := s.encode(commands)
	want, wantEffects := s.model.apply(s.term, h, commands)
	got, effects, err := s.replicas[0].apply(s.term, entry)
	if err != nil {
		s.t.Fatalf("%s: %v", show(commands), err)
	}
	if err := s.replicas[0].hydrateLeased(got); err != nil {
		s.t.Fatal(err)
	}
	same(s.t, "results of "+show(commands), got, want)
	same(s.t, "effects of "+show(commands), effects, wantEffects)
	for i, c := range commands {
		s.printResult(c, got[i])
	}
	s.printEffects(effects)
}

// wait lets time pass, with the Ticks that a leader proposes when a timer is due.
func (s *stage) wait(d task.Duration) {
	until := s.clock + d
	for range 1000 {
		next, ok := s.view().NextTimer()
		if !ok || next > until {
			break
		}
		s.clock = max(s.clock, next)
		before := s.out.Len()
		s.out.WriteString("at " + clock(s.clock) + ":\n")
		header := s.out.Len()
		s.propose(&task.Tick{})
		if s.out.Len() == header { // the Tick had no visible effect
			kept := s.out.String()[:before]
			s.out.Reset()
			s.out.WriteString(kept)
		}
	}
	s.clock = until
	s.propose(&task.Tick{})
}

// clock formats a time as seconds since the start of the transcript.
func clock(at task.Time) string {
	if at == 0 {
		return "never"
	}
	return fmt.Sprintf("+%v", goDuration(at-start))
}

// arguments is a line of a transcript: a verb, words and key=value pairs. Quotes preserve spaces.
type arguments struct {
	t     *testing.T
	line  string
	verb  string
	words []string
	pairs map[string]string
}

func (s *stage) parse(line string) *arguments {
	a := &arguments{t: s.t, line: line, pairs: map[string]string{}}
	for _, f := range fields(line) {
		switch key, value, pair := strings.Cut(f, "="); {
		case a.verb == "":
			a.verb = f
		case pair:
			a.pairs[key] = value
		default:
			a.words = append(a.words, f)
		}
	}
	return a
}

// fields splits a line at spaces outside of double quotes.
func fields(line string) []string {
	quoted := false
	fs := strings.FieldsFunc(line, func(c rune) bool {
		if c == '"' {
			quoted = !quoted
		}
		return c == ' ' && !quoted
	})
	for i := range fs {
		fs[i] = strings.ReplaceAll(fs[i], `"`, "")
	}
	return fs
}

// done fails the test if any argument was not consumed.
func (a *arguments) done() {
	a.t.Helper()
	if len(a.words) > 0 || len(a.pairs) > 0 {
		a.t.Fatalf("%s: unused arguments %q and %q", a.line, a.words, a.pairs)
	}
}

func (a *arguments) check(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatalf("%s: %v", a.line, err)
	}
}

// word consumes the next word, or returns "" if there is none.
func (a *arguments) word() string {
	if len(a.words) == 0 {
		return ""
	}
	w := a.words[0]
	a.words = a.words[1:]
	return w
}

func (a *arguments) value(key string) string {
	v := a.pairs[key]
	delete(a.pairs, key)
	return v
}

func (a *arguments) has(key string) bool { _, ok := a.pairs[key]; return ok }

// flag consumes a word if it is present, and reports whether it was.
func (a *arguments) flag(word string) bool {
	i := slices.Index(a.words, word)
	if i >= 0 {
		a.words = slices.Delete(a.words, i, i+1)
	}
	return i >= 0
}

func (a *arguments) list(key string) []string {
	if v := a.value(key); v != "" {
		return strings.Split(v, ",")
	}
	return nil
}

func (a *arguments) number(key string) uint64 {
	v := a.value(key)
	if v == "" {
		return 0
	}
	return a.parseNumber(v)
}

func (a *arguments) parseNumber(v string) uint64 {
	n, err := strconv.ParseUint(v, 10, 64)
	a.check(err)
	return n
}

func (a *arguments) numbers(values []string) []uint64 {
	var ns []uint64
	for _, v := range values {
		ns = append(ns, a.parseNumber(v))
	}
	return ns
}

// labels reads key:value,….
func (a *arguments) labels(key string) (list []task.Label) {
	for _, l := range a.list(key) {
		k, v, _ := strings.Cut(l, ":")
		list = append(list, task.Label{Key: k, Value: v})
	}
	return list
}

// rate reads tasks/time/burst.
func (a *arguments) rate(key string) task.Rate {
	parts := strings.Split(a.value(key), "/")
	if len(parts) != 3 {
		return task.Rate{}
	}
	return task.Rate{Tasks: uint32(a.parseNumber(parts[0])), Per: a.parseDuration(parts[1]), Burst: uint32(a.parseNumber(parts[2]))}
}

// ids consumes the remaining words as IDs.
func (a *arguments) ids() []task.ID { return a.parseIDs(a.rest()) }

func (a *arguments) rest() []string {
	words := a.words
	a.words = nil
	return words
}

func (a *arguments) parseIDs(values []string) []task.ID {
	var ids []task.ID
	for _, n := range a.numbers(values) {
		ids = append(ids, task.ID(n))
	}
	return ids
}

func (a *arguments) duration(key string) task.Duration { return a.parseDuration(a.value(key)) }

func (a *arguments) parseDuration(v string) task.Duration {
	if v == "" {
		return 0
	}
	d, err := time.ParseDuration(v)
	a.check(err)
	return d.Microseconds()
}

// time consumes a time that is given as an offset from the start of the transcript.
func (a *arguments) time(key string) task.Time {
	if !a.has(key) {
		return 0
	}
	return start + a.duration(key)
}

func (a *arguments) durations(key string) []task.Duration {
	var ds []task.Duration
	for _, v := range a.list(key) {
		ds = append(ds, a.parseDuration(v))
	}
	return ds
}
