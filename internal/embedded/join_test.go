package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/embedded"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/worker"
)

// The directory's lock belongs to an open file, so the servers of one test act as separate processes.

func joinable(t *testing.T) rowlock.Config {
	return rowlock.Config{Dir: shortDir(t), Join: true, Logger: slog.New(slog.DiscardHandler)}
}

func open(t *testing.T, c rowlock.Config) *rowlock.Server {
	s := must(rowlock.Open(t.Context(), c))
	t.Cleanup(func() { s.Close() })
	return s
}

// holdTask runs a task on s. The function that it returns completes the task, and checks that it ran once.
func holdTask(t *testing.T, s *rowlock.Server) (complete func()) {
	running, release := make(chan struct{}, 10), make(chan struct{})
	work(t, s, func(ctx context.Context, _ *worker.Task[nap]) error {
		running <- struct{}{}
		select {
		case <-release:
		case <-t.Context().Done():
		}
		return ctx.Err()
	})
	id := must(s.Client().Enqueue(t.Context(), nap{}, client.MaxWorkerDeaths(1))).ID
	<-running
	return func() {
		t.Helper()
		close(release)
		if task := must(s.Client().Wait(t.Context(), id)); task.State != client.Completed || task.Attempt != 1 || len(running) > 0 {
			t.Errorf("got %+v after %d more runs, want one run", task, len(running))
		}
	}
}

func serve(h http.Handler, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	request, response := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	h.ServeHTTP(response, request)
	return response
}

func TestJoinedServerKeepsWorkingThroughTakeovers(t *testing.T) {
	secured, _ := credentialsDir(t)
	for _, credentials := range []string{"", secured} {
		config := joinable(t)
		config.CredentialsDir = credentials
		others := make([]*rowlock.Server, 3)
		var opening sync.WaitGroup
		for i := range others { // they race for a new directory
			opening.Go(func() { others[i] = open(t, config) })
		}
		opening.Wait()
		s := open(t, config)
		complete, dashboard := holdTask(t, s), s.Dashboard("/jobs/")

		var sent atomic.Int64
		var callers sync.WaitGroup
		calling, stop := context.WithCancel(t.Context())
		for _, enqueue := range []func() error{
			func() error {
				_, err := s.Client().Enqueue(t.Context(), client.Raw("mail", nil), client.Queue("mail"))
				return err
			},
			func() error {
				if response := serve(dashboard, "POST", "/jobs/v1/tasks", `{"tasks": [{"queue": "mail"}]}`); response.Code != http.StatusOK {
					return fmt.Errorf("got %d: %s", response.Code, response.Body)
				}
				return nil
			},
		} {
			callers.Go(func() {
				for ; calling.Err() == nil; sent.Add(1) {
					if err := enqueue(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for _, other := range others {
			check(t, other.Close())
			before := sent.Load()
			eventually.True(t, "more tasks are accepted", func() bool { return sent.Load() > before+4 })
		}
		stop()
		callers.Wait()
		complete()
		stored := int64(0)
		for _, err := range s.Client().List(t.Context(), client.Query{Queue: "mail", PageSize: 1000}) {
			check(t, err)
			stored++
		}
		if stored != sent.Load() {
			t.Errorf("got %d tasks, want %d", stored, sent.Load())
		}

		next := open(t, config) // the former joiner is now the host
		check(t, s.Close())
		must(next.Client().Enqueue(t.Context(), nap{}))
		check(t, next.Close())
	}
}

func TestJoinedDashboardActsLikeTheHosts(t *testing.T) {
	config := joinable(t)
	config.Join = false // the host needs no option
	host := open(t, config)
	config.Join = true
	joined := open(t, config)
	const prefix, task = "/our%20jobs", `{"tasks": [{"queue": "mail"}]}`
	for _, r := range [][]string{
		{"GET", "", ""}, {"GET", "/", ""}, {"GET", "/readyz", ""}, {"GET", "/v1/queues/none/", ""},
		{"POST", "/v1/tasks", task, "Origin", "http://other.example.com"},
		{"POST", "/v1/tasks:cancel", "{}", "Origin", "http://example.com"},
	} {
		want := serve(host.Dashboard("/our jobs/"), r[0], prefix+r[1], r[2], r[3:]...)
		got := serve(joined.Dashboard("/our jobs/"), r[0], prefix+r[1], r[2], r[3:]...)
		if got.Code != want.Code || got.Body.String() != want.Body.String() {
			t.Errorf("%q: got %d %.200s, want %d %.200s", r, got.Code, got.Body, want.Code, want.Body)
		}
	}
	check(t, joined.Close())
	if got := serve(joined.Dashboard("/"), "GET", "/v1/queues", ""); got.Code != http.StatusServiceUnavailable {
		t.Errorf("got %d after Close, want 503", got.Code)
	}
	must(host.Client().Enqueue(t.Context(), nap{}))
}

// TestJoinedDashboardRepeatsNoChange loses the response to a request that the host has applied.
func TestJoinedDashboardRepeatsNoChange(t *testing.T) {
	config := joinable(t)
	host, joined, path := open(t, config), open(t, config), store.Dir(config.Dir).DashboardSocket()
	check(t, os.Rename(path, path+"2"))
	lossy := must(net.Listen("unix", path))
	go func() {
		from, to := must(lossy.Accept()), must(net.Dial("unix", path+"2"))
		defer from.Close()
		defer to.Close()
		go io.Copy(to, from)
		must(to.Read(make([]byte, 1)))
		must(0, errors.Join(lossy.Close(), os.Rename(path+"2", path)))
	}()
	response := serve(joined.Dashboard("/"), "POST", "/v1/tasks", `{"tasks": [{"queue": "mail"}]}`)
	if tasks := must(host.Client().Status(t.Context())).LiveTasks; response.Code != http.StatusOK || tasks != 1 {
		t.Errorf("got %d %s and %d tasks, want 200 and one task", response.Code, response.Body, tasks)
	}
}

type (
	ping struct{}
	bomb struct{}
)

func (ping) Kind() string { return "ping" }
func (bomb) Kind() string { return "bomb" }

func TestCrashingTaskIsQuarantinedInAnyProcess(t *testing.T) {
	if dir := os.Getenv(crashDirVariable); dir != "" {
		w := must(worker.New(must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir, Join: true})).Client(), worker.Config{}))
		worker.Handle(w, func(context.Context, *worker.Task[ping]) error { return nil })
		worker.Handle(w, func(context.Context, *worker.Task[bomb]) error { os.Exit(crashCode); return nil })
		check(t, w.Run(t.Context()))
	}
	roles := []string{"the first host", "a later host"}
	if suite.Long() {
		roles = append(roles, "a joined process") // its session takes 30 s to expire
	}
	for _, role := range roles {
		t.Run(role, func(t *testing.T) {
			config := joinable(t)
			var first *rowlock.Server
			if role != "the first host" {
				first = open(t, config)
			}
			program := must(process.Start(must(os.Executable()), process.Options{
				Args: []string{"-test.run=^TestCrashingTaskIsQuarantinedInAnyProcess$"}, Env: []string{crashDirVariable + "=" + config.Dir},
			}))
			defer program.Kill()
			if first != nil { // the program opens its session through the socket
				must(first.Client().Wait(t.Context(), must(first.Client().Enqueue(t.Context(), ping{})).ID))
			}
			if role == "a later host" {
				check(t, first.Close())
			}
			eventually.True(t, "a process hosts the server", func() bool { return store.InUse(config.Dir) })
			s := open(t, config)
			complete := holdTask(t, s)
			id := must(s.Client().Enqueue(t.Context(), bomb{}, client.MaxWorkerDeaths(1))).ID
			if code := must(program.Wait(t.Context())); code != crashCode {
				t.Fatalf("got the exit code %d, want the handler's\n%s%s", code, program.Stdout, program.Stderr)
			}
			if role == "a joined process" { // the next host must know that the task had started
				check(t, first.Close())
			}
			if task := must(s.Client().Wait(t.Context(), id)); task.State != client.DeadLetter || task.WorkerDeaths != 1 {
				t.Errorf("got %+v, want a dead letter after one worker death", task)
			}
			complete()
		})
	}
}

func TestFailedTakeoverStopsTheServer(t *testing.T) {
	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()
	for _, want := range []string{"address already in use", "was moved or deleted"} {
		config := joinable(t)
		host := open(t, config)
		config.APIAddr = taken.Addr().String()
		s := open(t, config)
		if want == "was moved or deleted" {
			check(t, os.Remove(store.Dir(config.Dir).Identity()))
		}
		check(t, host.Close())
		<-s.Done()
		wantError(t, s.Close(), want)
		if _, err := s.Client().Enqueue(t.Context(), nap{}); !errors.Is(err, client.ErrClosed) || store.InUse(config.Dir) {
			t.Errorf("got %v, want ErrClosed and a free directory", err)
		}
	}
}

func TestJoinRefusesWhatCouldNotTakeOver(t *testing.T) {
	config := joinable(t)
	level := must(open(t, config).Client().Status(t.Context())).FeatureLevel
	_, err := embedded.OpenSupporting(t.Context(), embedded.Config(config), uint32(level-1))
	wantError(t, err, fmt.Sprintf("is at feature level %d, but this version supports up to %d", level, level-1))
	config.Dir = filepath.Join(config.Dir, strings.Repeat("d", 120))
	_, err = rowlock.Open(t.Context(), config)
	wantError(t, err, "set Config.Dir to a shorter path")
}

func TestJoinWaitsForAProcessThatDoesNotServe(t *testing.T) {
	config := joinable(t)
	release := must(store.Hold(config.Dir))
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := rowlock.Open(cancelled, config); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
	opened := make(chan *rowlock.Server)
	go func() { opened <- open(t, config) }()
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := rowlock.Open(short, config); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the context's error", err)
	}
	check(t, release())
	must((<-opened).Client().Enqueue(t.Context(), nap{}))
}
