//go:build system

package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// badTasksVariable makes the test binary a worker. Its value is a badTasks as JSON.
const badTasksVariable = "CONFORMANCE_BAD_TASKS"

// badTasks is a run of combine.json, which sdk/conformance/README.md describes.
type badTasks struct {
	How                      string
	Tasks, Size, Concurrency int
	Bad                      []int
}

type numbered struct{ Number int }

func (numbered) Kind() string { return "numbered" }

func TestCombineSparesGoodTasks(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../sdk/conformance/combine.json")
	check(t, err)
	var fixture struct {
		Runs []badTasks `json:"bad_tasks"`
	}
	check(t, json.Unmarshal(data, &fixture))
	if len(fixture.Runs) == 0 {
		t.Fatal("the fixture has no runs")
	}
	for _, run := range fixture.Runs {
		t.Run(run.How, func(t *testing.T) {
			t.Parallel()
			run.play(t)
		})
	}
}

func (b badTasks) play(t *testing.T) {
	c, addr := startForCombine(t)
	options := []client.Option{client.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Millisecond}})}
	if b.How != "throw in a step" {
		options = append(options, client.MaxAttempts(3))
	}
	receipts := enqueueNumbered(t, c, b.Tasks, options)
	calls := b.supervise(t, c, addr)

	var dead []int
	for task, err := range c.List(t.Context(), client.Query{States: []client.State{client.DeadLetter}}) {
		check(t, err)
		dead = append(dead, slices.IndexFunc(receipts, func(r client.Receipt) bool { return r.ID == task.ID }))
	}
	if slices.Sort(dead); !slices.Equal(dead, b.Bad) {
		t.Errorf("the dead letters are %v, want %v", dead, b.Bad)
	}

	allowed := regexp.MustCompile(`^(1( 1)*|2( 2)*|3|crashed)\n$`)
	for call := range strings.Lines(calls) {
		if !allowed.MatchString(call) {
			t.Errorf("a call had the attempts %s", call)
		}
	}
	if !strings.Contains(calls, "1 1") || b.How != "crash" && !strings.Contains(calls, "2 2") {
		t.Errorf("first attempts or retries shared no call:\n%s", calls)
	}
	if firsts := strings.Count(calls, "1"); b.How != "crash" && firsts != b.Tasks {
		t.Errorf("the calls had %d first attempts, want %d", firsts, b.Tasks)
	}
}

// supervise restarts a worker until all tasks have ended, and returns what its processes printed.
func (b badTasks) supervise(t *testing.T, c *client.Client, addr string) (output string) {
	settings, err := json.Marshal(b)
	check(t, err)
	for finished := false; !finished; {
		p, err := process.Start(os.Args[0], process.Options{Env: []string{badTasksVariable + "=" + string(settings), "ROWLOCK_ADDR=" + addr}})
		check(t, err)
		t.Cleanup(func() { _ = p.Kill() })
		eventually.True(t, "the worker crashes or all tasks end", func() bool {
			select {
			case <-p.Exited():
				return true
			case <-time.After(100 * time.Millisecond):
			}
			queue, err := c.Queues().Get(t.Context(), client.DefaultQueue)
			check(t, err)
			finished = int(queue.CompletedTotal+queue.DeadLetter) == b.Tasks
			return finished
		})
		check(t, p.Kill())
		if log := p.Stderr.String(); log != "" {
			t.Fatalf("the worker failed: %s", log)
		}
		output += p.Stdout.String()
	}
	return output
}

// workOnBadTasks runs the worker, which prints the attempts of each call on a line.
func workOnBadTasks(settings string) error {
	var b badTasks
	if err := json.Unmarshal([]byte(settings), &b); err != nil {
		return err
	}
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	w, err := worker.New(c, worker.Config{Concurrency: b.Concurrency, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}

	submit := worker.CombineExec(worker.CombineConfig[attemptOf]{Size: b.Size}, b.call)
	var mu sync.Mutex // guards stepAttempts
	stepAttempts := map[int]int{}
	worker.Handle(w, func(ctx context.Context, t *worker.Task[numbered]) error {
		number := t.Args.Number
		if t.WorkerDeaths > 1 {
			return submit(ctx, attemptOf{number, "crashed"})
		}
		if b.How != "throw in a step" {
			return submit(ctx, attemptOf{number, strconv.Itoa(t.Attempt - t.WorkerDeaths)})
		}
		return steps.Exec(ctx, "call", func(ctx context.Context) error {
			mu.Lock()
			stepAttempts[number]++
			attempt := stepAttempts[number]
			mu.Unlock()
			return submit(ctx, attemptOf{number, strconv.Itoa(attempt)})
		}, steps.MaxAttempts(3), steps.Final(errBadItem))
	})
	return w.Run(context.Background())
}

type attemptOf struct {
	number  int
	attempt string
}

var errBadItem = errors.New("a bad item")

func (b badTasks) call(_ context.Context, items []attemptOf) (err error) {
	var attempts []string
	for _, item := range items {
		attempts = append(attempts, item.attempt)
		if item.number == b.Bad[0] {
			err = worker.Permanent(errBadItem)
		} else if slices.Contains(b.Bad, item.number) {
			err = errBadItem
		}
	}
	fmt.Println(strings.Join(attempts, " "))
	if err != nil && b.How == "crash" {
		os.Exit(3)
	}
	return err
}

func TestQueueLimitsCountTheTasksOfACombinedCall(t *testing.T) {
	t.Parallel()
	c, _ := startForCombine(t)
	_, err := c.Queues().Set(t.Context(), client.DefaultQueue, client.QueueSettings{MaxRunning: 2}, "max_running")
	check(t, err)
	count := worker.Combine(worker.CombineConfig[int]{Size: 4}, func(_ context.Context, items []int) ([]worker.ItemResult[int], error) {
		return slices.Repeat([]worker.ItemResult[int]{{Value: len(items)}}, len(items)), nil
	})
	receipts := enqueueNumbered(t, c, 4, nil)

	w, err := worker.New(c, worker.Config{MaxTasks: len(receipts)})
	check(t, err)
	worker.Handle(w, func(ctx context.Context, task *worker.Task[numbered]) error {
		if size, err := count(ctx, task.Args.Number); err != nil || size > 2 {
			t.Errorf("got a call of %d items and the error %v, want at most 2 items", size, err)
		}
		return nil
	})
	check(t, w.Run(t.Context()))
}

// startForCombine starts a server that notices a crashed worker soon, and has reached its feature level.
func startForCombine(t *testing.T) (_ *client.Client, addr string) {
	node, err := process.StartNode(t.Context(), binary, nil, "dev", "--data-dir", t.TempDir(), "--session-ttl", "6s")
	check(t, err)
	t.Cleanup(func() { check(t, node.Kill()) })
	c, err := client.New(client.Config{Addrs: []string{node.API}})
	check(t, err)
	t.Cleanup(func() { c.Close() })
	eventually.True(t, "the feature level is raised", func() bool {
		status, err := c.Status(t.Context())
		return err == nil && status.FeatureLevel >= status.SupportedLevel
	})
	return c, node.API
}

func enqueueNumbered(t *testing.T, c *client.Client, count int, options []client.Option) []client.Receipt {
	tasks := make([]client.NewTask, count)
	for i := range tasks {
		tasks[i] = client.NewTask{Args: numbered{i}, Options: options}
	}
	receipts, err := c.EnqueueMany(t.Context(), tasks)
	check(t, err)
	return receipts
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
