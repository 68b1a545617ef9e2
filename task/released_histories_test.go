package task_test

import (
	"compress/gzip"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestLevel5IsFrozen(t *testing.T) { replayHistories(t, "testdata/level5.log.gz") }

func TestLevel6IsFrozen(t *testing.T) { replayHistories(t, "testdata/level6.log.gz") }

func TestLevel7IsFrozen(t *testing.T) { replayHistories(t, "testdata/level7.log.gz") }

func TestLevel8IsFrozen(t *testing.T) { replayHistories(t, "testdata/level8.log.gz") }

func TestLevel9IsFrozen(t *testing.T) { replayHistories(t, "testdata/level9.log.gz") }

func TestLevel10IsFrozen(t *testing.T) { replayHistories(t, "testdata/level10.log.gz") }

func TestLevel11IsFrozen(t *testing.T) { replayHistories(t, "testdata/level11.log.gz") }

func TestLevel12IsFrozen(t *testing.T) { replayHistories(t, "testdata/level12.log.gz") }

func TestLevel13IsFrozen(t *testing.T) { replayHistories(t, "testdata/level13.log.gz") }

// TestLevel14IsFrozen also checks that the log leaves no command of that level untested.
func TestLevel14IsFrozen(t *testing.T) {
	accepted := replayHistories(t, "testdata/level14.log.gz")
	for _, c := range task.EmptyCommands()[:task.Opcode(&task.CutErrors{})] {
		if !accepted[commandUse{opcode: task.Opcode(c), level: 14}] {
			t.Errorf("the log has no %T that is accepted at level 14", c)
		}
	}
}

// commandUse is a type of command, and the feature level at which it was applied.
type commandUse struct {
	opcode int
	level  uint32
}

// replayHistories replays histories that a release recorded, and expects the same outcome of every entry. They come
// from its own tests and from random commands, selected to cover the branches of Apply. If the test fails, the change needs a new feature
// level. Do not record the file again: members of that release apply these entries the old way. It returns the commands that were accepted.
//
// The file has three kinds of lines:
//
//	history NAME                  starts an empty machine
//	limit NAME VALUE...           calls the Tighten method of that name
//	entry TERM INDEX HEX OUTCOME  applies an entry; see recordedHistory.apply for the outcome
func replayHistories(t *testing.T, path string) map[commandUse]bool {
	t.Helper()
	histories := strings.Split(string(readGzip(t, path)), "history ")[1:]
	if len(histories) < 50 {
		t.Fatalf("got %d histories, want at least 50", len(histories))
	}
	accepted := map[commandUse]bool{}
	for _, history := range histories {
		lines := strings.Split(strings.TrimSpace(history), "\n")
		h := &recordedHistory{replica: newReplica(), accepted: accepted}
		for i, line := range lines[1:] {
			if err := h.replay(strings.Fields(line), i == len(lines)-2); err != nil {
				t.Errorf("history %s, line %d: %v", lines[0], i+1, err)
				break
			}
		}
	}
	return accepted
}

// recordedHistory is a replica that replays one history.
type recordedHistory struct {
	*replica
	limits   [][]string // the limit lines so far, which a restart applies again
	entries  int
	accepted map[commandUse]bool
}

func (h *recordedHistory) replay(fields []string, last bool) error {
	if fields[0] == "limit" {
		h.limits = append(h.limits, fields[1:])
		return h.setLimit(fields[1:])
	}
	numbers, err := parseNumbers(fields[1:3])
	if err != nil {
		return err
	}
	entry, err := hex.DecodeString(fields[3])
	if err != nil {
		return err
	}
	got, err := h.apply(uint64(numbers[0]), uint64(numbers[1]), entry, last)
	if want := strings.Join(fields[4:], " "); err == nil && got != want {
		return fmt.Errorf("at level %d: got %s, want %s", h.machine.View().FeatureLevel(), got, want)
	}
	return err
}

// apply returns the outcome of an entry: the state hash and a checksum of the results and effects. Every 7th entry and the last one are
// followed by a checkpoint, and add a checksum of the saved records. Every 49th is followed by a restart.
func (h *recordedHistory) apply(term, index uint64, entry []byte, last bool) (string, error) {
	level := h.machine.View().FeatureLevel()
	h.machine.BeginEntry(index)
	results, effects, err := h.machine.Apply(term, entry, true)
	if err != nil {
		return "", err
	}
	if err := h.noteAccepted(level, entry, results); err != nil {
		return "", err
	}
	sum := crc32.NewIEEE()
	printSetFields(sum, "results", reflect.ValueOf(results))
	printSetFields(sum, "effects", reflect.ValueOf(effects))
	outcome := fmt.Sprintf("state=%x results=%x", h.machine.Hash(), sum.Sum32())
	if h.entries++; h.entries%7 != 0 && !last {
		return outcome, nil
	}
	if err := h.checkpoint(); err != nil {
		return "", err
	}
	sum.Reset()
	h.disk.print(sum)
	if h.entries%49 == 0 {
		err = h.reload()
	}
	return fmt.Sprintf("%s saved=%x", outcome, sum.Sum32()), err
}

func (h *recordedHistory) noteAccepted(level uint32, entry []byte, results []task.Result) error {
	_, commands, err := task.ReadEntry(entry)
	if err != nil {
		return err
	}
	for i, c := range commands {
		if results[i].Code == task.OK {
			h.accepted[commandUse{opcode: task.Opcode(c), level: level}] = true
		}
	}
	return nil
}

func (h *recordedHistory) reload() error {
	if err := h.restart(); err != nil {
		return err
	}
	for _, limit := range h.limits {
		if err := h.setLimit(limit); err != nil {
			return err
		}
	}
	return nil
}

func (h *recordedHistory) setLimit(fields []string) error {
	values, err := parseNumbers(fields[1:])
	if err != nil {
		return err
	}
	switch fields[0] {
	case "Tighten":
		h.machine.Tighten()
	case "TightenAudit":
		h.machine.TightenAudit(values[0])
	case "TightenEviction":
		h.machine.TightenEviction(values[0])
	case "TightenHeldBytes":
		h.machine.TightenHeldBytes(uint64(values[0]))
	case "TightenHistoryBytes":
		h.machine.TightenHistoryBytes(uint64(values[0]))
	case "TightenJournals":
		h.machine.TightenJournals(values[0], values[1])
	case "TightenQueues":
		h.machine.TightenQueues(values[0])
	case "TightenRequests":
		h.machine.TightenRequests(values[0])
	default:
		return fmt.Errorf("unknown limit %s", fields[0])
	}
	return nil
}

// printSetFields prints the exported fields that are not zero, so that adding a field for a later level changes nothing.
func printSetFields(w io.Writer, path string, v reflect.Value) {
	switch {
	case v.IsZero():
	case v.Kind() == reflect.Pointer:
		printSetFields(w, path, v.Elem())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				printSetFields(w, path+"."+field.Name, v.Field(i))
			}
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			fmt.Fprintf(w, "%s[%d]\n", path, i)
			printSetFields(w, path, v.Index(i))
		}
	case v.Kind() == reflect.Slice && v.Len() == 0:
	default:
		fmt.Fprintf(w, "%s=%#v\n", path, v)
	}
}

func parseNumbers(fields []string) ([]int, error) {
	numbers := make([]int, len(fields))
	for i, field := range fields {
		var err error
		if numbers[i], err = strconv.Atoi(field); err != nil {
			return nil, err
		}
	}
	return numbers, nil
}

func readGzip(t *testing.T, path string) []byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	return content
}
