//go:build system

package conformance

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
)

// binary is the server, built by TestMain.
var binary string

func TestMain(m *testing.M) { os.Exit(prepare(m)) }

func prepare(m *testing.M) int {
	if run := os.Getenv(badTasksVariable); run != "" {
		fmt.Fprintln(os.Stderr, workOnBadTasks(run))
		return 1
	}
	dir, err := os.MkdirTemp("", "rowlock-conformance-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary, err = process.Build(context.Background(), dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// waitTimeout limits each wait.
const waitTimeout = time.Minute

// server is a server that keeps its addresses and data across kills and restarts.
type server struct {
	dir  string
	node *process.Node
}

func (s *server) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	node, err := process.StartNode(ctx, binary, s.node, "dev", "--data-dir", s.dir)
	if err == nil {
		s.node = node
	}
	return err
}

func (s *server) kill() error { return s.node.Kill() }

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{dir: filepath.Join(t.TempDir(), "data")}
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.kill(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("server log:\n%s", s.node.Stderr)
		}
	})
	return s
}

func scenarios(t *testing.T) []scenario {
	t.Helper()
	list, err := load(filepath.Join("..", "..", "sdk", "conformance", "scenarios.json"))
	if err != nil || len(list) == 0 {
		t.Fatalf("%d scenarios, %v", len(list), err)
	}
	return list
}

// TestScenarios runs all scenarios. They share one server, except those that kill it.
func TestScenarios(t *testing.T) {
	t.Parallel()
	shared := newServer(t)
	t.Run("all", func(t *testing.T) { // waits for the parallel subtests before the server stops
		for i, s := range scenarios(t) {
			t.Run(s.Name, func(t *testing.T) {
				t.Parallel()
				on := shared
				if s.Kills {
					on = newServer(t)
				}
				play(t, on, fmt.Sprintf("scenario-%d", i), &s)
			})
		}
	})
}

// run is the state of a running scenario.
type run struct {
	ctx         context.Context // ends with the scenario
	server      *server
	memory      *clienttest.Memory // in place of server
	concurrency int
	order       runOrder
	args        map[string]client.Args // of the named tasks
	queue       string
	client      *client.Client
	kinds       map[string]*kind
	names       map[string]string // IDs, by their names in the scenario
	watches     map[string]*watching
	stop        func() error // stops the worker; nil if none is running
	after       func() error // waits for the background work of a "meanwhile" step
}

func play(t *testing.T, on *server, queue string, s *scenario) {
	t.Helper()
	c, err := client.New(client.Config{Addrs: []string{on.node.API}, RetryFor: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	(&run{server: on, queue: queue, client: c}).play(t, s)
}

func (r *run) play(t *testing.T, s *scenario) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	r.ctx, r.concurrency = ctx, cmp.Or(s.Concurrency, 4)
	r.kinds, r.names, r.watches, r.args = map[string]*kind{}, map[string]string{}, map[string]*watching{}, map[string]client.Args{}
	defer func() {
		if r.stop != nil {
			if err := r.stop(); err != nil {
				t.Errorf("the worker: %v", err)
			}
		}
		cancel()
		for _, w := range r.watches {
			<-w.done
		}
	}()
	for name, entries := range s.Handlers {
		r.kinds[name] = newKind(entries)
	}
	if err := r.startWorker(); err != nil {
		t.Fatal(err)
	}
	for i := range s.Steps {
		word, d, err := s.Steps[i].only()
		if err != nil {
			t.Fatalf("step %d: %v", i+1, err)
		}
		join := r.after
		r.after = nil
		if err := d.do(r); err != nil {
			t.Fatalf("step %d, %s: %v", i+1, word, err)
		}
		if join != nil {
			if err := join(); err != nil {
				t.Fatalf("beside step %d, %s: %v", i+1, word, err)
			}
		}
	}
	if r.after != nil {
		t.Fatal("nothing comes after meanwhile")
	}
}

// startWorker starts a worker with the scenario's handlers.
func (r *run) startWorker() error {
	if len(r.kinds) == 0 {
		return nil
	}
	w, err := worker.New(r.client, worker.Config{Queues: map[string]int{r.queue: 1}, Concurrency: r.concurrency, GracePeriod: -1})
	if err != nil {
		return err
	}
	for name, k := range r.kinds {
		w.HandleFunc(name, func(ctx context.Context, t *worker.RawTask) error {
			r.order.add(name)
			return k.handle(ctx, t)
		})
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	r.stop = func() error {
		cancel()
		r.stop = nil
		return <-done
	}
	return nil
}

// id returns the ID that a name refers to.
func (r *run) id(name string) string {
	if id := r.names[name]; id != "" {
		return id
	}
	return "nothing is named " + name // an invalid ID, which the server rejects
}

// await polls a condition until it holds or returns an error.
func (r *run) await(condition func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(r.ctx, waitTimeout)
	defer cancel()
	look := time.NewTicker(5 * time.Millisecond)
	defer look.Stop()
	for {
		if ok, err := condition(); ok || err != nil {
			return err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return fmt.Errorf("the condition never held: %w", ctx.Err())
		}
	}
}
