//go:build sdks

package steprules

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
)

var tools = flag.String("tools", "../../../.bin", "the directory in which .ci/sdk-setup has installed Python")

const (
	// workerQueues makes the test binary a Go worker for these queues.
	workerQueues    = "STEP_RULES_QUEUES"
	defaultAttempts = 25
	// workerSlots leaves room for the children of all runs.
	workerSlots = 64
)

var runtimeNames = []string{
	"go", "python", "python-async", "typescript", "shell", "go-double", "python-double", "python-async-double", "typescript-double",
}

func TestMain(m *testing.M) {
	if queues := os.Getenv(workerQueues); queues != "" {
		c, err := client.FromEnv()
		if err == nil {
			err = work(context.Background(), c, worker.Config{Queues: map[string]int{queues: 1}})
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func work(ctx context.Context, c *client.Client, config worker.Config) error {
	config.Concurrency = workerSlots
	w, err := worker.New(c, config)
	if err != nil {
		return err
	}
	w.HandleFunc(jobKind, interpret)
	return w.Run(ctx)
}

// site is the server and the programs that all runtimes share.
type site struct {
	dir, binary, sdks string
	node              *process.Node
	runs              atomic.Int64
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func newSite(t *testing.T) *site {
	s := &site{dir: t.TempDir(), sdks: must(filepath.Abs("../../../sdk"))(t)}
	s.binary = must(process.Build(t.Context(), s.dir))(t)
	s.node = must(process.StartNode(t.Context(), s.binary, nil, "dev", "--data-dir", s.dir+"/data", "--session-ttl", "20s"))(t)
	t.Cleanup(func() { s.node.Kill() })
	s.command(t, s.binary, "cluster", "status", "--addr", s.node.API)
	must(0, errors.Join(os.Mkdir(s.dir+"/bin", 0o700), os.Symlink(s.binary, s.dir+"/bin/rowlock")))(t)
	return s
}

func (s *site) command(t *testing.T, program string, args ...string) {
	t.Helper()
	if code, stdout, stderr, err := process.Run(t.Context(), program, process.Options{Args: args}); code != 0 || err != nil {
		t.Fatalf("%s %q: exit code %d, %v\n%s%s", program, args, code, err, stdout, stderr)
	}
}

// start starts a worker of a runtime or, without queues, the driver of its test double.
func (s *site) start(runtime, queues string) (*process.Process, error) {
	environments, err := filepath.Abs(*tools)
	if err != nil {
		return nil, err
	}
	command := map[string][]string{
		"go":           {os.Args[0]},
		"python":       {environments + "/python/bin/python", s.sdks + "/python/tests/step_rules_driver.py", "sync", queues},
		"python-async": {environments + "/python-newest/bin/python", s.sdks + "/python/tests/step_rules_driver.py", "async", queues},
		"typescript":   {"node", s.sdks + "/typescript/test/step-rules-driver.ts", queues},
		"shell":        {s.binary, "worker", "--queues", queues, "--exec", shellWorker},
	}[runtime]
	return process.Start(command[0], process.Options{Args: command[1:], Env: []string{
		"ROWLOCK_ADDR=" + s.node.API, "ROWLOCK_URL=http://" + s.node.HTTP, "ROWLOCK_CONCURRENCY=" + strconv.Itoa(workerSlots),
		"PYTHONPATH=" + s.sdks + "/python", "PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX=",
		"PATH=" + s.dir + "/bin:" + os.Getenv("PATH"), workerQueues + "=" + queues,
	}})
}

// workers is a worker process that is replaced when it is killed. Its queues start with prefix.
type workers struct {
	prefix  string
	start   func() (*process.Process, error)
	current *process.Process
}

// replace kills the worker, notes that in the ledger of its only run, and starts another.
func (w *workers) replace(l ledger) (err error) {
	if err = errors.Join(w.current.Kill(), l.add(operator, "killed")); err == nil {
		w.current, err = w.start()
	}
	return err
}

// runtime is a language's runtime on the server, or its test double.
type runtime struct {
	*site
	name, language string
	simulated      bool
	client         *client.Client // of the server
	workers        *workers
	driver         string // the address of a double's
}

func (s *site) runtime(t *testing.T, name string) *runtime {
	r := &runtime{site: s, name: name}
	if r.language, r.simulated = strings.CutSuffix(name, "-double"); !r.simulated {
		r.client = must(client.New(client.Config{Addrs: []string{s.node.API}}))(t)
		t.Cleanup(func() { r.client.Close() })
		if r.language != "go" {
			r.workers = r.startWorkers(t)
		}
	} else if r.language != "go" {
		p := must(s.start(r.language, ""))(t)
		t.Cleanup(func() { p.Kill() })
		cluster.Eventually(t, "the driver prints its port", func(context.Context) (bool, error) {
			port, _, found := strings.Cut(p.Stdout.String(), "\n")
			r.driver = "127.0.0.1:" + port
			return found, errors.New(p.Stderr.String())
		})
	}
	return r
}

// isolate calls play with the runtime for one run. A run that kills its worker gets a process of its own: a worker runs one task at a time
// that has seen a worker die, so the others would wait. All other runs in Go have fake time, and their own server unless they use the double.
func (r *runtime) isolate(t *testing.T, kills bool, play func(*testing.T, *runtime)) {
	r = new(*r)
	if kills {
		r.workers = r.startWorkers(t)
	}
	if kills || r.language != "go" {
		play(t, r)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		if !r.simulated {
			r.client, r.workers = rowlock.OpenTest(t).Client(), &workers{prefix: "go."}
			config := worker.Config{Queues: map[string]int{"go.*": 1}, Clock: time.Now, Logger: slog.New(slog.DiscardHandler)}
			ended := make(chan error)
			go func() { ended <- work(t.Context(), r.client, config) }()
			t.Cleanup(func() { must(0, <-ended)(t) })
		}
		play(t, r)
	})
}

func (r *runtime) startWorkers(t *testing.T) *workers {
	w := &workers{prefix: fmt.Sprintf("%s.%d.", r.name, r.runs.Add(1))}
	w.start = func() (*process.Process, error) { return r.start(r.language, w.prefix+"*") }
	w.current = must(w.start())(t)
	t.Cleanup(func() {
		if log := w.current.Stderr.String(); t.Failed() && testing.Verbose() {
			t.Logf("the log of the worker for %s*:\n%s", w.prefix, log)
		}
		select {
		case <-w.current.Exited():
			t.Errorf("the worker has exited:\n%s", w.current.Stderr)
		default:
			w.current.Kill()
		}
	})
	return w
}

// prepare returns a run of a handler.
func (r *runtime) prepare(t *testing.T, queue string, handler []op, s settings) *run {
	s.MaxAttempts = cmp.Or(s.MaxAttempts, defaultAttempts)
	l := ledger(fmt.Sprintf("%s/ledger%d", r.dir, r.runs.Add(1)))
	j := job{Ledger: string(l), Task: mainTask, Started: time.Now().UnixMilli(), Do: handler}
	out := &run{ledger: l, simulated: r.simulated}
	switch {
	case r.driver != "":
		out.target = &inDriver{r.driver, j, s}
	case r.simulated:
		out.target = &inWorkertest{t: t, job: j, timeout: s.Timeout, attempts: s.MaxAttempts}
	default:
		queue = r.workers.prefix + queue
		task := client.NewTask{Args: j, Options: taskOptions(queue, filepath.Base(j.Ledger), s)}
		if r.language == "shell" {
			task.Args = client.Raw(jobKind, []byte(strconv.Quote(must(writeScript(j))(t))))
		}
		if s.QueueLimit > 0 {
			must(r.client.Queues().Set(t.Context(), queue, client.QueueSettings{MaxTasks: uint64(s.QueueLimit)}))(t)
		}
		out.target = &onServer{Client: r.client, task: task, queue: queue, workers: r.workers, ledger: l}
	}
	if !s.NotEnqueued {
		must(out.do(t.Context(), action{Do: "enqueue"}))(t)
	}
	return out
}
