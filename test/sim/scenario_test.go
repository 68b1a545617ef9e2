package sim_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// scenario runs a script on three members with the server's defaults.
func scenario(t *testing.T, script func(t *testing.T, c *sim.Cluster)) {
	t.Parallel()
	sim.Run(t, sim.Config{}, script)
}

// enqueue enqueues a task of the kind "job".
func enqueue(t *testing.T, p *sim.Program, options ...client.Option) (id string) {
	t.Helper()
	receipt, err := p.Enqueue(t.Context(), client.Raw("job", []byte(`{}`)), options...)
	if err != nil {
		t.Fatal(err)
	}
	return receipt.ID
}

// finished waits until a task has finished, and checks that it has completed.
func finished(t *testing.T, p *sim.Program, id string) *client.TaskInfo {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	task, err := p.Wait(ctx, id)
	if err != nil || task.State != client.Completed {
		t.Fatalf("got %+v and %v, want a completed task", task, err)
	}
	return task
}

func between(t *testing.T, what string, got, least, most time.Duration) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s after %s, want %s to %s", what, got, least, most)
	}
}

func succeed(context.Context, *worker.RawTask) error { return nil }

func TestLeaderStaysWhenAllClocksJump(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		term := c.Leader().Status().Term
		for jump := range time.Duration(3) {
			time.Sleep(5 * time.Second)
			for _, m := range c.Members {
				m.SetClock((jump + 1) * 2 * time.Minute)
			}
			time.Sleep(10 * time.Second)
		}
		if got := c.Leader().Status().Term; got != term {
			t.Errorf("got term %d, want %d", got, term)
		}
	})
}

func TestIsolatedLeaderIsReplaced(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		old := c.Leader()
		c.Isolate(old)
		between(t, "another leader", c.Await("another leader", func() bool { return c.Leader() != old }), 500*time.Millisecond, 10*time.Second)
		if old.Status().Serving {
			t.Error("two members serve as the leader")
		}
	})
}

func TestIsolatedWorkerStopsBeforeItsTaskRunsElsewhere(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		first, second, running := c.Program("first"), c.Program("second"), make(chan context.Context, 1)
		first.Work(worker.Config{}, "job", func(ctx context.Context, _ *worker.RawTask) error {
			running <- ctx
			<-ctx.Done()
			return nil
		})
		id, handler := enqueue(t, second), <-running
		second.Work(worker.Config{}, "job", func(context.Context, *worker.RawTask) error {
			if handler.Err() == nil {
				t.Error("the first handler has not been cancelled")
			}
			return nil
		})
		c.Isolate(first)
		began := time.Now()
		finished(t, second, id)
		between(t, "the task completed", time.Since(began), 29*time.Second, 35*time.Second)
	})
}

func TestEnqueueWithALostResponseMakesOneTask(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		enqueue(t, p) // connects, and opens the producer's session
		for _, m := range c.Members {
			c.Link(m, p).Cut()
			time.AfterFunc(15*time.Second, c.Link(m, p).Heal)
		}
		enqueue(t, p)
		if q, err := p.Queues().Get(t.Context(), client.DefaultQueue); err != nil || q.Pending != 2 {
			t.Errorf("got %+v and %v, want two pending tasks", q, err)
		}
	})
}

func TestHandlerSurvivesAChangeOfLeader(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		p.Work(worker.Config{}, "job", func(ctx context.Context, _ *worker.RawTask) error {
			time.Sleep(2 * time.Minute)
			return ctx.Err()
		})
		id := enqueue(t, p)
		time.Sleep(45 * time.Second)
		c.Leader().Kill()
		if task := finished(t, p, id); task.Attempt != 1 || task.WorkerDeaths != 0 {
			t.Errorf("got attempt %d and %d worker deaths, want 1 and 0", task.Attempt, task.WorkerDeaths)
		}
	})
}

func TestDurableSleepSurvivesTheLossOfAllProcesses(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		nap := func(ctx context.Context, _ *worker.RawTask) error { return steps.Sleep(ctx, "nap", 10*time.Minute) }
		first, second, began := c.Program("first"), c.Program("second"), time.Now()
		first.Work(worker.Config{}, "job", nap)
		id := enqueue(t, first)
		time.Sleep(time.Minute)
		first.Kill()
		c.Members[0].Kill()
		time.Sleep(5 * time.Minute)
		c.Members[0].Start()
		second.Work(worker.Config{}, "job", nap)
		finished(t, second, id)
		between(t, "the task completed", time.Since(began), 10*time.Minute, 10*time.Minute+time.Second)
	})
}

func TestLeaderWithAStalledDiskExits(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		old, p, began := c.Leader(), c.Program("app"), time.Now()
		old.SetDiskDelay(12 * time.Second)
		enqueue(t, p)
		between(t, "a write succeeded", time.Since(began), 3*time.Second, 12*time.Second)
		c.Await("the exit of "+old.Name, func() bool { return old.Exit() != nil })
	})
}

func TestFiveVotersSurviveTheLossOfTwo(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		c.Add().Start()
		c.Add().Start()
		c.AwaitVoters(5)
		p := c.Program("app")
		id := enqueue(t, p)
		c.Leader().Wipe()
		c.Leader().Wipe()
		p.Work(worker.Config{}, "job", succeed)
		finished(t, p, id)
	})
}

// The kill must keep neither more nor less than a real one, or the other tests would prove little.
func TestKillLosesOnlyTheWriteInProgress(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		m, p := c.Members[0], c.Program("app")
		enqueue(t, p)
		m.SetDiskDelay(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := p.Enqueue(ctx, client.Raw("job", nil)); err == nil {
			t.Error("an enqueue was acknowledged before its write")
		}
		p.Kill()
		m.Kill()
		m.SetDiskDelay(0)
		m.Start()
		if q, err := c.Program("next").Queues().Get(t.Context(), client.DefaultQueue); err != nil || q.Pending != 1 {
			t.Errorf("got %+v and %v, want one pending task", q, err)
		}
	})
}

func TestAlertFiresAndResolvesAcrossAChangeOfLeader(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		app, statuses := c.Program("app"), make(chan string, 10)
		url := c.Program("pager").Serve(func(_ http.ResponseWriter, r *http.Request) {
			var message struct{ Status string }
			json.NewDecoder(r.Body).Decode(&message)
			statuses <- message.Status
		})
		put := &rowlockv1.PutAlertRequest{Name: "backlog", AgeSeconds: new(30.0), Url: url}
		if _, err := rowlockv1.NewAlertServiceClient(app.Conn()).PutAlert(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		enqueue(t, app)
		between(t, "the alert fired", c.Await("a notification", func() bool { return len(statuses) == 1 }), 30*time.Second, time.Minute)
		time.Sleep(time.Second)
		c.Leader().Kill()
		app.Work(worker.Config{}, "job", succeed)
		c.Await("another notification", func() bool { return len(statuses) == 2 })
		if got := <-statuses + " " + <-statuses; got != "firing resolved" {
			t.Errorf("got %q, want firing resolved", got)
		}
	})
}

func TestMemberBehindAFirewallRefusesHTTP(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		m, p := c.Others(c.Leader())[0], c.Program("probe")
		accept := m.Reject()
		if _, err := p.HTTP.Get(m.URL + "/healthz"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v, want a refused connection", err)
		}
		accept()
		response, err := p.HTTP.Get(m.URL + "/healthz")
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("got %v and %v, want status 200", response, err)
		}
		response.Body.Close()
	})
}

func TestTokenWorksThroughAChangeOfLeader(t *testing.T) {
	t.Parallel()
	token, file := strings.Repeat("0123456789", 5), filepath.Join(t.TempDir(), "token")
	os.WriteFile(file, []byte(token), 0o600)
	bootstrap, err := access.ReadBootstrap(file)
	if err != nil {
		t.Fatal(err)
	}
	sim.Run(t, sim.Config{
		Configure: func(_ *sim.Member, c *server.Config) { c.API.Bootstrap = bootstrap },
		ConfigureClient: func(_ *sim.Program, c *client.Config) {
			c.CallCredentials = client.Token(func() (string, error) { return token, nil }, true)
		},
	}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		id := enqueue(t, p)
		c.Leader().Kill()
		p.Work(worker.Config{}, "job", succeed)
		finished(t, p, id)
	})
}
