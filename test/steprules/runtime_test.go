//go:build sdks

package steprules

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/cluster"
	"github.com/rowlock/rowlock/test/process"
	"github.com/rowlock/rowlock/worker"
)

var tools = flag.String("tools", "../../.bin", "the directory in which .ci/sdk-setup has installed Python")

const (
	// workerQueues makes the test binary a Go worker for these queues.
	workerQueues    = "STEP_RULES_QUEUES"
	defaultAttempts = 25
	// runsAtOnce limits the runs of one runtime. Its workers have room for their children too.
	runsAtOnce, workerSlots = 12, 64
	runtimesAtOnce          = 3
)

var runtimeNames = []string{
	"go", "python", "python-async", "typescript", "shell", "go-double", "python-double", "python-async-double", "typescript-double",
}

func TestMain(m *testing.M) {
	if queues := os.Getenv(workerQueues); queues != "" {
		fmt.Fprintln(os.Stderr, work(queues))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func work(queues string) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queues: 1}, Concurrency: workerSlots})
	if err != nil {
		return err
	}
	w.HandleFunc(jobKind, interpret)
	return w.Run(context.Background())
}

// site is the server and the programs that all runtimes share.
type site struct {
	dir, binary, sdks string
	node              *process.Node
	client            *client.Client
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
	s := &site{dir: t.TempDir(), sdks: must(filepath.Abs("../../sdk"))(t)}
	s.binary = must(process.Build(t.Context(), s.dir))(t)
	s.node = must(process.StartNode(t.Context(), s.binary, nil, "dev", "--data-dir", s.dir+"/data", "--session-ttl", "8s"))(t)
	t.Cleanup(func() { s.node.Kill() })
	s.client = must(client.New(client.Config{Addrs: []string{s.node.API}}))(t)
	t.Cleanup(func() { s.client.Close() })
	s.rowlock(t, "cluster", "status")

	// The compiled interpreter finds the SDK as an installed package.
	sdk := s.sdks + "/typescript"
	must(0, errors.Join(os.MkdirAll(s.dir+"/node_modules/@rowlock", 0o700), os.Symlink(sdk, s.dir+"/node_modules/@rowlock/sdk"),
		os.Mkdir(s.dir+"/bin", 0o700), os.Symlink(s.binary, s.dir+"/bin/rowlock")))(t)
	s.command(t, "node", sdk+"/node_modules/typescript/bin/tsc", "--ignoreConfig", "--noCheck", "--noResolve", "--target", "es2022",
		"--module", "commonjs", "--rootDir", sdk+"/test", "--outDir", s.dir,
		sdk+"/test/step-rules-handler.ts", sdk+"/test/step-rules-driver.ts")
	return s
}

func (s *site) rowlock(t *testing.T, args ...string) {
	s.command(t, s.binary, append(args, "--addr", s.node.API)...)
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
		"typescript":   {"node", s.dir + "/step-rules-driver.js", queues},
		"shell":        {s.binary, "worker", "--queues", queues, "--exec", shellWorker},
	}[runtime]
	return process.Start(command[0], process.Options{Args: command[1:], Env: []string{
		"ROWLOCK_ADDR=" + s.node.API, "ROWLOCK_URL=http://" + s.node.HTTP, "ROWLOCK_CONCURRENCY=" + strconv.Itoa(workerSlots),
		"PYTHONPATH=" + s.sdks + "/python", "PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX=",
		"PATH=" + s.dir + "/bin:" + os.Getenv("PATH"), workerQueues + "=" + queues,
	}})
}

// workers is a worker that is replaced when it is killed. Its queues start with prefix.
type workers struct {
	prefix string
	start  func() (*process.Process, error)

	mu      sync.Mutex // guards what follows
	current *process.Process
	ledgers map[ledger]bool // of the runs that a kill affects
}

func (w *workers) replace() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current != nil {
		err = w.current.Kill()
	}
	for l := range w.ledgers {
		err = errors.Join(err, l.add(operator, "killed"))
	}
	if err == nil {
		w.current, err = w.start()
	}
	return err
}

// serve notes kills in a ledger until the test ends.
func (w *workers) serve(t *testing.T, l ledger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledgers[l] = true
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.ledgers, l)
	})
}

// runtime is a language's runtime on the server, or its test double.
type runtime struct {
	*site
	name, language string
	simulated      bool
	steady, victim *workers // on the server
	driver         string   // the address of a double's
}

func (s *site) runtime(t *testing.T, name string) *runtime {
	r := &runtime{site: s, name: name}
	if r.language, r.simulated = strings.CutSuffix(name, "-double"); !r.simulated {
		r.steady, r.victim = r.workers(t), r.workers(t)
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

func (r *runtime) workers(t *testing.T) *workers {
	w := &workers{prefix: fmt.Sprintf("%s.%d.", r.name, r.runs.Add(1)), ledgers: map[ledger]bool{}}
	w.start = func() (*process.Process, error) { return r.start(r.language, w.prefix+"*") }
	must(0, w.replace())(t)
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

// prepare returns a run of a handler. On a server, it uses a queue of the workers w.
func (r *runtime) prepare(t *testing.T, w *workers, queue string, handler []op, s settings) *run {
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
		w.serve(t, l)
		queue = w.prefix + queue
		task := client.NewTask{Args: j, Options: taskOptions(queue, filepath.Base(j.Ledger), s)}
		if r.language == "shell" {
			task.Args = client.Raw(jobKind, []byte(strconv.Quote(must(writeScript(j))(t))))
		}
		if s.QueueLimit > 0 {
			r.rowlock(t, "queue", "set", queue, "--max-tasks", strconv.Itoa(s.QueueLimit))
		}
		out.target = &onServer{Client: r.client, task: task, queue: queue, workers: w}
	}
	if !s.NotEnqueued {
		must(out.do(t.Context(), action{Do: "enqueue"}))(t)
	}
	return out
}
