//go:build system && examples

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// example is a worker from examples/go or examples/shell. Each line of its log begins with the ID of the work that it reports.
type example struct {
	name, queue string
	script      bool
	program     string
	log         string
	worker      *process.Process
	// recorded holds the IDs of the work that was found in a journal after a kill. Each maps to the length of the worker's log at that
	// time.
	recorded map[string]int
}

func (e *example) start(t *testing.T, addrs string) {
	log, err := os.OpenFile(e.log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	program, options := e.program, process.Options{
		Dir:    filepath.Dir(e.log),
		Env:    []string{"ROWLOCK_ADDR=" + addrs, "TMPDIR=" + filepath.Dir(e.log), "PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH")},
		Change: func(cmd *exec.Cmd) { cmd.Stdout = log },
	}
	if e.script {
		program, options.Args = binary, []string{"worker", "--queues", e.queue, "--concurrency", "2", "--exec", "exec " + e.program}
	}
	w, err := process.Start(program, options)
	if err != nil {
		t.Fatal(err)
	}
	e.worker = w
	t.Cleanup(func() {
		if kill(t, w); t.Failed() {
			t.Logf("log of %s:\n%s", e.program, w.Stderr)
		}
	})
}

// work returns the ID of each line's work: a step's idempotency key, or a task ID and the end of an exported page.
func (e *example) work() (ids []string) {
	text, _ := os.ReadFile(e.log)
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if e.name == "export" {
			words[0] += "/" + words[len(words)-1]
		}
		ids = append(ids, words[0])
	}
	return ids
}

// updateRecorded adds the work that the journals now contain to e.recorded.
func (e *example) updateRecorded(t *testing.T, c *client.Client) {
	var done []string
	seen := map[string]bool{}
	for _, work := range e.work() {
		id, _, _ := strings.Cut(work, "/")
		if seen[id] {
			continue
		}
		seen[id] = true
		steps, err := c.Steps(limited(t), id)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range steps {
			switch s.Kind {
			case "step":
				done = append(done, id+"/"+s.Name)
			case "checkpoint":
				var cursor int
				if err := s.Decode(&cursor); err != nil {
					t.Fatal(err)
				}
				for ; cursor > 0; cursor -= 100 {
					done = append(done, fmt.Sprint(id, "/", cursor))
				}
			}
		}
	}
	length := len(e.work())
	for _, work := range done {
		if _, known := e.recorded[work]; !known {
			e.recorded[work] = length
		}
	}
}

// TestStepExamples runs the examples of durable steps in Go and in shell, while their workers and the leader are killed.
func TestStepExamples(t *testing.T) {
	t.Parallel()
	members := newCluster(t, 3, "--session-ttl", "2s")
	members.start(0, 1, 2)
	members.voters(0, 3)
	c, err := client.New(client.Config{Addrs: members.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var examples []*example
	for name, queue := range map[string]string{"export": "exports", "approval": "refunds", "crawl": "crawls"} {
		program, err := process.BuildTool(t.Context(), t.TempDir(), "./examples/go/"+name)
		script, absErr := filepath.Abs("../../examples/shell/" + name + ".sh")
		if err = errors.Join(err, absErr); err != nil {
			t.Fatal(err)
		}
		examples = append(examples, &example{name: name, queue: queue, program: program},
			&example{name: name, queue: queue + "-sh", program: script, script: true})
	}
	for _, e := range examples {
		e.log, e.recorded = filepath.Join(t.TempDir(), e.name+".log"), map[string]int{}
		members.at(0, "queue", "set", e.queue, "--max-worker-deaths", "100")
	}

	results := map[string]string{}
	add := func(queue, kind, payload, result string) string {
		receipt, err := c.Enqueue(limited(t), client.Raw(kind, []byte(payload)), client.Queue(queue))
		if err != nil {
			t.Fatal(err)
		}
		results[receipt.ID] = result
		return receipt.ID
	}
	signal := func(id, payload string, duplicate bool) {
		if r, err := c.Signal(limited(t), id, "approval", []byte(payload)); err != nil || r.Duplicate != duplicate {
			t.Fatalf("signal to %s: %+v, %v", id, r, err)
		}
	}
	add("exports", "export", `{"rows":5000}`, "5000")
	add("exports-sh", "", "3000", "3000")
	add("crawls", "crawl", `{"url":"site"}`, "40")
	add("crawls-sh", "", "site", "13")
	var late []func()
	for _, form := range []struct{ queue, order, decision string }{{"refunds", `{"order":7}`, `{"approved":%t}`}, {"refunds-sh", "7", "%t"}} {
		early := add(form.queue, "refund", form.order, `"paid"`)
		signal(early, fmt.Sprintf(form.decision, true), false)
		signal(early, fmt.Sprintf(form.decision, false), true)
		paid, rejected := add(form.queue, "refund", form.order, `"paid"`), add(form.queue, "refund", form.order, `"rejected"`)
		late = append(late, func() {
			signal(paid, fmt.Sprintf(form.decision, true), false)
			signal(rejected, fmt.Sprintf(form.decision, false), false)
		})
	}
	want := map[string]int{"exports": 50, "exports-sh": 30, "crawls": 40, "crawls-sh": 13, "refunds": 5, "refunds-sh": 5}

	for round := 1; round <= 2; round++ {
		for _, e := range examples {
			e.start(t, members.AddrList())
		}
		if round == 2 { // while the workers are writing
			leader := members.leader(0)
			export := examples[slices.IndexFunc(examples, func(e *example) bool { return e.queue == "exports" })]
			before := min(len(export.work()), want[export.queue]-1)
			cluster.Eventually(t, "the export continues", func(context.Context) (bool, error) { return len(export.work()) > before, nil })
			kill(t, members.Node(leader).Process)
		}
		cluster.Eventually(t, "each worker is killed during its work", func(context.Context) (bool, error) {
			all := true
			for _, e := range examples {
				if e.worker != nil && len(e.work()) >= min(want[e.queue]*round/3+1, want[e.queue]-2) {
					kill(t, e.worker)
					e.worker = nil
				}
				all = all && e.worker == nil
			}
			return all, nil
		})
		for _, e := range examples {
			e.updateRecorded(t, c)
		}
	}
	for _, e := range examples {
		e.start(t, members.AddrList())
	}
	for _, send := range late {
		send()
	}

	for id, result := range results {
		task := until(t, c, id, "the task has finished", func(task *client.TaskInfo) bool { return task.State.Ended() })
		if got := strings.TrimSpace(string(task.Result)); got != result {
			t.Errorf("task %s in %s is %s with %q, want %q: %v", id, task.Queue, task.State, got, result, task.Errors)
		}
	}
	for _, e := range examples {
		distinct := map[string]bool{}
		for line, work := range e.work() {
			if length, ok := e.recorded[work]; ok && line >= length {
				t.Errorf("%s: %s ran again after it was recorded", e.queue, work)
			}
			distinct[work] = true
		}
		if len(distinct) != want[e.queue] { // a child that was created twice would have another ID
			t.Errorf("%s: %d distinct pieces of work, want %d", e.queue, len(distinct), want[e.queue])
		}
	}
}
