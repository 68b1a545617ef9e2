//go:build system

package compat

import (
	"maps"
	"testing"
)

// The archive debounced-0.12.0 has two tasks in each of two queues, and make.sh, which created them:
//
//   - In index, the task with the payload "old" runs on the worker slow. It is the predecessor of the debounced task with the payload "new".
//   - In invoices, the steps and the checkpoint of a waiting and a completed task have Python's types. The Python SDK's tests resume the
//     waiting task, in test_stored_types.py.
func unpackDebounced(t *testing.T) *stored {
	t.Helper()
	return unpackArchive(t, release{level: 14}, "debounced-0.12.0")
}

func TestPredecessorAndTypesSurvive(t *testing.T) {
	t.Parallel()
	for _, from := range []string{"data", "killed", "full.backup", "archive"} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			s := unpackDebounced(t)
			restored := from == "full.backup" || from == "archive"
			if restored {
				s.serve(s.restore(from))
				s.command("cluster", "resume")
			} else {
				s.serve(from)
			}
			s.awaitSupportedLevel()
			s.checkTasksThatDoNotRun()
			if !restored { // a restore has ended the session
				s.command("workers", "evict", "slow", "--yes")
			}
			s.checkOrderOfDebouncedRuns()
			s.command("check")
		})
	}
}

// checkTasksThatDoNotRun compares the successor's predecessor, and the values and types of all steps, with the release's export.
func (s *stored) checkTasksThatDoNotRun() {
	s.t.Helper()
	was := s.tasksByID(readFile(s.t, s.path("tasks.jsonl")))
	maps.DeleteFunc(was, func(_ string, t any) bool {
		fields, _ := t.(map[string]any)
		return fields["state"] == "running"
	})
	if len(was) != 3 {
		s.t.Fatalf("got %d stored tasks that do not run, want 3", len(was))
	}
	s.checkSubset("task", was, s.exportTasks())
}

// checkOrderOfDebouncedRuns fails the predecessor, which has lost its worker. It must give way to its successor instead of being retried.
func (s *stored) checkOrderOfDebouncedRuns() {
	s.t.Helper()
	handler := `p=$(cat); echo "$p" >>'` + s.path("runs") + `'; [ "$p" = '"new"' ]`
	s.command("worker", "--queues", "index", "--concurrency", "2", "--max-tasks", "2", "--exec", handler)
	if got, want := string(readFile(s.t, s.path("runs"))), "\"old\"\n\"new\"\n"; got != want {
		s.t.Errorf("order of the runs: got %q, want %q", got, want)
	}

	var cancelled []struct{ Reason string }
	s.decode(s.command("task", "list", "--queue", "index", "--state", "cancelled", "-o", "json"), &cancelled)
	if len(cancelled) != 1 || cancelled[0].Reason != "replaced" {
		s.t.Errorf("cancelled tasks: got %+v, want the predecessor, as replaced", cancelled)
	}
}
