package migration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hibiken/asynq"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// freeAddress returns an unused loopback address that stays reserved until the test ends.
func freeAddress(t *testing.T) string {
	t.Helper()
	port, err := process.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Release)
	return port.Addrs[0]
}

// startRedis starts a Redis server for the test and returns its address.
func startRedis(t *testing.T, settings ...string) string {
	t.Helper()
	addr := freeAddress(t)
	_, port, _ := net.SplitHostPort(addr)
	settings = append([]string{"--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no", "--dir", t.TempDir()}, settings...)
	server := exec.Command("redis-server", settings...)
	if err := server.Start(); err != nil {
		t.Fatalf("%v (Debian: apt-get install redis-server)", err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	eventually.True(t, "Redis accepts connections", func() bool {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
	return addr
}

// fill enqueues n pending tasks with an asynq client, and returns the client.
func fill(t *testing.T, addr string, n int) *asynq.Client {
	t.Helper()
	c := asynq.NewClient(asynq.RedisClientOpt{Addr: addr})
	t.Cleanup(func() { _ = c.Close() })
	for i := range n {
		put(t, c, asynq.NewTask("welcome", []byte(fmt.Sprint(i))), asynq.Queue("mail"), asynq.TaskID(fmt.Sprintf("p%d", i)))
	}
	return c
}

func put(t *testing.T, c *asynq.Client, task *asynq.Task, options ...asynq.Option) {
	t.Helper()
	if _, err := c.Enqueue(task, options...); err != nil {
		t.Fatal(err)
	}
}

// handle runs asynq's own workers on the queue mail until the returned function is called.
func handle(t *testing.T, addr string, handler func(context.Context, *asynq.Task) error) (stop func()) {
	t.Helper()
	s := asynq.NewServer(asynq.RedisClientOpt{Addr: addr}, asynq.Config{
		Concurrency: 4, Queues: map[string]int{"mail": 1}, LogLevel: asynq.ErrorLevel, TaskCheckInterval: 10 * time.Millisecond,
		RetryDelayFunc: func(int, error, *asynq.Task) time.Duration { return 24 * time.Hour },
	})
	if err := s.Start(asynq.HandlerFunc(handler)); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(s.Shutdown)
	t.Cleanup(stop)
	return stop
}

// TestImportAsynqCopiesEveryState copies tasks in each asynq state, and checks that a second import adds nothing.
func TestImportAsynqCopiesEveryState(t *testing.T) {
	addr := startRedis(t)
	c := fill(t, addr, 0)
	for _, kind := range []string{"flaky", "dead"} {
		put(t, c, asynq.NewTask(kind, []byte{0, 255}), asynq.Queue("mail"), asynq.TaskID(kind), asynq.MaxRetry(7))
	}
	inspector := asynq.NewInspector(asynq.RedisClientOpt{Addr: addr})
	defer inspector.Close()
	stop := handle(t, addr, func(_ context.Context, task *asynq.Task) error {
		if task.Type() == "dead" {
			return fmt.Errorf("no such user: %w", asynq.SkipRetry)
		}
		return errors.New("try later")
	})
	eventually.True(t, "the tasks have failed", func() bool {
		q, err := inspector.GetQueueInfo("mail")
		return err == nil && q.Retry == 1 && q.Archived == 1
	})
	stop()

	due := time.Now().Add(time.Hour).Truncate(time.Second)
	put(t, c, asynq.NewTaskWithHeaders("plain", []byte(`{"to": "ada"}`), map[string]string{"tenant": "a"}), asynq.Queue("mail"), asynq.TaskID("plain"), asynq.Timeout(90*time.Second),
		asynq.MaxRetry(2), asynq.Unique(time.Hour))
	put(t, c, asynq.NewTask("later", nil), asynq.Queue("mail"), asynq.TaskID("later"), asynq.ProcessAt(due), asynq.Deadline(due.Add(time.Minute)))
	put(t, c, asynq.NewTask("grouped", nil), asynq.Queue("mail"), asynq.Group("g"))
	put(t, c, asynq.NewTask("big", make([]byte, 1<<20+1)), asynq.Queue("mail"), asynq.TaskID("big"))
	put(t, c, asynq.NewTask("urgent", nil), asynq.Queue("mail:urgent"), asynq.TaskID("urgent"))

	s, target := serve(t)
	redis := []string{"import", "asynq", "--redis", "redis://" + addr, "-o", "json"}
	expect := func(code int, stdout, stderr string, args ...string) {
		t.Helper()
		gotCode, out, errOut := run(t, s, append(redis, args...)...)
		if gotCode != code || !strings.Contains(out, stdout) || !strings.Contains(errOut, stderr) {
			t.Errorf("%q: exit code %d, %s, %s; want %d, %s, %s", args, gotCode, out, errOut, code, stdout, stderr)
		}
	}
	const tooLarge = "task big of queue mail: a payload of 1048577 bytes exceeds the limit"
	expect(4, "", `asynq queue "mail:urgent" is not a valid Rowlock queue name`)
	expect(4, "", `asynq has no queue "post"; its queues are ["mail" "mail:urgent"]`, "--from", "post")
	expect(4, `"tasks":5,"enqueued":0,"dead_letters":0,"existing":0,"refused":1`, tooLarge, "--from", "mail", "--dry-run")
	expect(4, `"enqueued":3,"dead_letters":1,"existing":0,"refused":1`, tooLarge, "--from", "mail")
	expect(0, `"enqueued":1,"dead_letters":0`, "", "--from", "mail:urgent", "--queue", "urgent")
	expect(4, `"enqueued":0,"dead_letters":0,"existing":4,"refused":1`, tooLarge, "--from", "mail")

	all := tasks(t, target)
	plain, later, flaky, dead, urgent := all["asynq/mail/plain"], all["asynq/mail/later"], all["asynq/mail/flaky"], all["asynq/mail/dead"], all["asynq/mail:urgent/urgent"]
	if len(all) != 5 || plain == nil || later == nil || flaky == nil || dead == nil || urgent == nil {
		t.Fatalf("the tasks are %v", all)
	}
	if plain.State != client.Pending || plain.Kind != "plain" || string(plain.Payload) != `{"to": "ada"}` || plain.Timeout != 90*time.Second ||
		plain.MaxAttempts != 3 || plain.Labels["tenant"] != "a" {
		t.Errorf("the pending task is %+v", plain)
	}
	if later.State != client.Scheduled || !later.RunAt.Equal(due) || later.ExpiresAt.Sub(due.Add(time.Minute)).Abs() > time.Second {
		t.Errorf("the scheduled task is %+v", later)
	}
	if flaky.State != client.Scheduled || time.Until(flaky.RunAt) < 23*time.Hour || flaky.MaxAttempts != 7 || string(flaky.Payload) != "\x00\xff" {
		t.Errorf("the retried task is %+v", flaky)
	}
	if dead.State != client.DeadLetter || len(dead.Errors) != 1 || !strings.HasPrefix(dead.Errors[0].Message, "no such user") {
		t.Errorf("the archived task is %+v", dead)
	}
	if urgent.Queue != "urgent" {
		t.Errorf("the urgent task is in %s", urgent.Queue)
	}
}

func TestImportAsynqWarnsOfExpiredDeadLetters(t *testing.T) {
	addr := startRedis(t)
	fill(t, addr, 1)
	inspector := asynq.NewInspector(asynq.RedisClientOpt{Addr: addr})
	defer inspector.Close()
	handle(t, addr, func(context.Context, *asynq.Task) error { return asynq.SkipRetry })
	eventually.True(t, "the task has been archived for a second", func() bool {
		info, err := inspector.GetTaskInfo("mail", "p0")
		return err == nil && info.State == asynq.TaskStateArchived && time.Since(info.LastFailedAt) > time.Second
	})
	s, target := serve(t)
	if _, err := target.Queues().Set(t.Context(), "mail", client.QueueSettings{DeadLetterRetention: time.Second}); err != nil {
		t.Fatal(err)
	}
	code, _, stderr := run(t, s, "import", "asynq", "--redis", "redis://"+addr)
	if code != 0 || !strings.Contains(stderr, "--dead-letter-retention") {
		t.Errorf("got exit code %d and %q, want 0 and a warning that names the setting", code, stderr)
	}
}

// TestImportAsynqWhileWorkersRun moves tasks while asynq's workers run, and kills the import several times. Each task must either run in
// asynq or arrive in Rowlock, but not both.
func TestImportAsynqWhileWorkersRun(t *testing.T) {
	const n = 4000
	addr := startRedis(t)
	c := fill(t, addr, n)
	put(t, c, asynq.NewTask("locked", nil), asynq.Queue("mail"), asynq.TaskID("locked"), asynq.Unique(time.Hour), asynq.ProcessIn(time.Hour))
	var ran sync.Map
	stop := handle(t, addr, func(_ context.Context, task *asynq.Task) error {
		if _, twice := ran.LoadOrStore(string(task.Payload()), true); twice {
			t.Errorf("task %s ran twice", task.Payload())
		}
		return nil
	})
	s, target := serve(t)
	move := []string{"import", "asynq", "--redis", "redis://" + addr, "--take", "-o", "json"}
	for _, seen := range []uint64{1, 600, 1200} {
		cmd := command(t, s, move...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() { _ = cmd.Wait(); close(ended) }()
		eventually.True(t, "tasks arrive", func() bool {
			select {
			case <-ended:
				return true
			default:
			}
			q, err := target.Queues().Get(t.Context(), "mail")
			return err == nil && q.Pending >= seen
		})
		_ = cmd.Process.Kill()
		<-ended
	}
	inspector := asynq.NewInspector(asynq.RedisClientOpt{Addr: addr})
	defer inspector.Close()
	eventually.True(t, "asynq has nothing left", func() bool {
		if code, _, stderr := run(t, s, move...); code != 0 {
			t.Fatalf("exit code %d, %s", code, stderr)
		}
		q, err := inspector.GetQueueInfo("mail")
		return err == nil && q.Size == 0
	})
	stop()
	moved := tasks(t, target)
	both, neither := 0, 0
	for i := range n {
		_, ranInAsynq := ran.Load(fmt.Sprint(i))
		switch arrived := moved[fmt.Sprintf("asynq/mail/p%d", i)] != nil; {
		case ranInAsynq && arrived:
			both++
		case !ranInAsynq && !arrived:
			neither++
		}
	}
	if both+neither > 0 || len(moved) < 2 || moved["asynq/mail/locked"] == nil {
		t.Errorf("%d tasks are in both, %d in neither; %d were moved", both, neither, len(moved))
	}
	left, err := exec.Command("redis-cli", "-u", "redis://"+addr, "--scan", "--pattern", "asynq:{mail}:*[tu]*:*").Output()
	if err != nil || strings.Contains(string(left), ":t:") || strings.Contains(string(left), ":unique:") {
		t.Errorf("Redis still has %s, %v", left, err)
	}
}

// TestImportAsynqReusedID reuses the ID of a moved task, as asynq allows. The new task must be imported too, whereas a task that is first
// copied and then moved must be imported only once.
func TestImportAsynqReusedID(t *testing.T) {
	addr := startRedis(t)
	c := fill(t, addr, 0)
	s, target := serve(t)
	for day, copied := range []bool{true, false, false} {
		put(t, c, asynq.NewTask("report", []byte(fmt.Sprint(day))), asynq.Queue("mail"), asynq.TaskID("daily"))
		move := []string{"import", "asynq", "--redis", "redis://" + addr, "-o", "json"}
		if copied {
			if code, out, errOut := run(t, s, move...); code != 0 || !strings.Contains(out, `"enqueued":1`) {
				t.Fatalf("exit code %d, %s, %s", code, out, errOut)
			}
		}
		code, out, errOut := run(t, s, append(move, "--take")...)
		if code != 0 || !strings.Contains(out, fmt.Sprintf(`"existing":%d`, map[bool]int{true: 1}[copied])) {
			t.Fatalf("exit code %d, %s, %s", code, out, errOut)
		}
	}
	moved := tasks(t, target)
	days := ""
	for _, key := range []string{"asynq/mail/daily", "asynq#1/mail/daily", "asynq#2/mail/daily"} {
		if task := moved[key]; task != nil {
			days += string(task.Payload)
		}
	}
	if len(moved) != 3 || days != "012" {
		t.Errorf("got payloads %q in %d tasks, want \"012\" in 3", days, len(moved))
	}
}

// TestImportAsynqContinuesAfterRejectedTasks checks that rejected tasks do not block the others, and that a task with an invalid label
// stays in asynq.
func TestImportAsynqContinuesAfterRejectedTasks(t *testing.T) {
	addr := startRedis(t)
	c := fill(t, addr, 20)
	put(t, c, asynq.NewTaskWithHeaders("long", nil, map[string]string{"baggage": strings.Repeat("x", 300)}), asynq.Queue("mail"), asynq.TaskID("long"))
	put(t, c, asynq.NewTask("full", make([]byte, 1<<20)), asynq.Queue("mail"), asynq.TaskID("full")) // exceeds the limit once encrypted
	s, target := serve(t)
	keys := filepath.Join(t.TempDir(), "payload.keys")
	if code, _, errOut := run(t, s, "key", "create", keys); code != 0 {
		t.Fatal(errOut)
	}
	code, out, errOut := run(t, s, "import", "asynq", "--redis", "redis://"+addr, "--take", "--payload-keys", keys, "-o", "json")
	if code != 4 || !strings.Contains(out, `"tasks":22,"enqueued":20,"dead_letters":0,"existing":0,"refused":2`) || !strings.Contains(errOut, "task long of queue mail") {
		t.Errorf("exit code %d, %s, %s", code, out, errOut)
	}
	if moved := tasks(t, target); len(moved) != 20 {
		t.Errorf("got %d imported tasks, want 20", len(moved))
	}
	inspector := asynq.NewInspector(asynq.RedisClientOpt{Addr: addr})
	defer inspector.Close()
	if left, err := inspector.ListPendingTasks("mail"); err != nil || len(left) != 1 || left[0].ID != "long" {
		t.Errorf("asynq has %v, %v; want only the task long", left, err)
	}
}
