//go:build system

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

var (
	runawaySeed    = flag.Uint64("runaway-seed", 1, "seed of the runaway clients in TestRunawayTeam")
	runawayRepeat  = flag.Int64("runaway-repeat", 1, "multiplies the calls of each client in a short run of TestRunawayTeam")
	runawayNoQuota = flag.Bool("runaway-no-quota", false, "run TestRunawayTeam without a quota, to see it fail")
)

// runawayScale sizes TestRunawayTeam. The short variant has a small quota, so that a flood that escapes is noticed quickly.
type runawayScale struct {
	memoryQuota uint64
	persistence int64 // multiplies the calls of each runaway
}

func scaleOfRunaways() runawayScale {
	if !suite.Long() {
		return runawayScale{memoryQuota: 512 << 10, persistence: *runawayRepeat}
	}
	return runawayScale{memoryQuota: 4 << 20, persistence: 40}
}

// TestRunawayTeam runs each kind of runaway client as a team with a quota, against a server under a hard memory cap. Meanwhile, every
// request of a second team must succeed at its first attempt.
func TestRunawayTeam(t *testing.T) {
	t.Parallel()
	for _, kind := range runaways {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			testRunaways(t, kind)
		})
	}
	if suite.Long() {
		t.Run("all at once", func(t *testing.T) {
			t.Parallel()
			var all []runaway
			for _, kind := range runaways {
				kind.refusal, kind.calls = "", kind.calls/400 // another kind may fill the quota first
				kind.callers, kind.crowd = 0, false           // their crowds together need more memory and CPUs
				all = append(all, kind)
			}
			testRunaways(t, all...)
		})
	}
}

func testRunaways(t *testing.T, kinds ...runaway) {
	t.Logf("-runaway-seed %d", *runawaySeed)
	s := startTeams(t)
	other := startBystander(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var floods []*flood
	for _, kind := range kinds {
		floods = append(floods, s.newFlood(t, kind))
	}
	for _, f := range floods {
		f.start(ctx, &running)
	}
	for _, f := range floods {
		for deadline := time.Now().Add(waitTimeout * time.Duration(1+s.persistence/10)); !f.peaked(s.quota(t)); {
			other.round(t)
			s.checkMemory(t)
			if time.Now().After(deadline) {
				t.Fatalf("%s: got %d calls, the last error %v and %v; want %d calls and the refusal %q",
					f.kind.name, f.calls.Load(), f.last.Load(), s.quota(t), f.want, f.kind.refusal)
			}
		}
	}
	peak := time.Now()
	other.round(t)
	other.round(t)
	cancel()
	other.awaitTick(t, peak)
	s.checkMemory(t)
	t.Logf("%d calls, %d rounds of the other team, use %v, last error %v", floods[0].calls.Load(), other.rounds, s.quota(t).GetUse(),
		floods[0].last.Load())
}

// teams is a server in a container, on which the queues run.* have a quota.
type teams struct {
	runawayScale
	node   *process.Node
	root   *client.Client
	tokens map[string]string // by team
}

func startTeams(t *testing.T) *teams {
	t.Helper()
	s := &teams{runawayScale: scaleOfRunaways(), tokens: map[string]string{}}
	file := filepath.Join(t.TempDir(), "root")
	mustContained(t, "", "token", "new", "--out", file)
	servers := cluster.ForTest(t, binary, 1, "--bootstrap-token-file", file, "--task-output-size", "8MiB")
	servers.Customize = func(_ int, cmd *cluster.Command) { contain(t, cmd) }
	noError(t, servers.Start(t.Context()))
	watchMemory(t, servers.Node(0).Process)
	t.Cleanup(func() {
		select {
		case <-servers.Node(0).Exited():
			t.Error("the server has exited, probably because it exceeded the memory cap")
		default:
		}
	})
	s.node, s.tokens["root"] = servers.Node(0), strings.TrimSpace(readFile(t, file))
	s.root = s.dial(t, "root", func(error) {})
	limits := client.QuotaLimits{MemoryBytes: s.memoryQuota, PayloadBytes: 16 << 20, HistoryBytes: 4 << 20, Queues: 100, Schedules: 100}
	if *runawayNoQuota {
		limits = client.QuotaLimits{}
	}
	cluster.Eventually(t, "the quota is set", func(ctx context.Context) (bool, error) {
		_, err := s.root.Quotas().Set(ctx, "run.*", limits)
		return err == nil, err
	})
	for _, team := range []string{"run", "other"} {
		queues := []string{team + ".*"}
		grants := []*pb.Grant{{Role: "operator", Queues: queues}, {Role: "worker", Queues: queues}}
		token, err := pb.NewAccessServiceClient(s.root.Conn()).CreateToken(limited(t), &pb.CreateTokenRequest{Name: team, Grants: grants})
		noError(t, err)
		s.tokens[team] = token.GetSecret()
	}
	return s
}

// dial returns a client of a team. It reports each refusal, and neither waits nor retries after it.
func (s *teams) dial(t *testing.T, team string, refused func(error)) *client.Client {
	t.Helper()
	observe := func(ctx context.Context, method string, in, out any, cc *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
		err := call(ctx, method, in, out, cc, o...)
		if status.Code(err) == codes.ResourceExhausted {
			refused(fmt.Errorf("%s: %w", method, err))
			return status.Error(codes.FailedPrecondition, status.Convert(err).Message())
		}
		return err
	}
	c, err := client.New(client.Config{
		Addrs: []string{s.node.API}, Logger: slog.New(slog.DiscardHandler),
		DialOptions:     []grpc.DialOption{grpc.WithChainUnaryInterceptor(observe)},
		CallCredentials: client.Token(func() (string, error) { return s.tokens[team], nil }, true),
	})
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (s *teams) quota(t *testing.T) *pb.Quota {
	t.Helper()
	out, err := pb.NewQuotaServiceClient(s.root.Conn()).GetQuota(limited(t), &pb.GetQuotaRequest{Pattern: "run.*"})
	noError(t, err)
	return out.GetQuota()
}

// checkMemory compares the quota with the server's whole backlog, so that it also notices memory that the quota does not count.
func (s *teams) checkMemory(t *testing.T) {
	t.Helper()
	req, err := http.NewRequestWithContext(limited(t), http.MethodGet, "http://"+s.node.HTTP+"/metrics", http.NoBody)
	noError(t, err)
	req.Header.Set("Authorization", "Bearer "+s.tokens["root"])
	res, err := http.DefaultClient.Do(req)
	noError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	noError(t, err)
	used, parts := 0.0, map[string]float64{}
	for _, match := range backlogPart.FindAllStringSubmatch(string(text), -1) {
		parts[match[1]], err = strconv.ParseFloat(match[2], 64)
		if noError(t, err); match[1] != "finished" { // those records are evicted when memory is short
			used += parts[match[1]]
		}
	}
	if most := 2*float64(s.memoryQuota) + 256<<10; used == 0 || used > most {
		t.Fatalf("got a backlog of %.0f bytes, want at most %.0f; parts: %v; quota: %v", used, most, parts, s.quota(t))
	}
}

var backlogPart = regexp.MustCompile(`(?m)^rowlock_memory_backlog_bytes\{part="(\w+)"\} (\S+)$`)

// runTeamWorker runs a worker for some queues until ctx ends.
func runTeamWorker(ctx context.Context, c *client.Client, queues string, handler worker.HandlerFunc) error {
	w, err := worker.New(c, worker.Config{
		Queues: map[string]int{queues: 1}, Concurrency: 32, GracePeriod: time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	w.HandleFunc("", handler)
	return w.Run(ctx)
}

// flood is a running runaway client.
type flood struct {
	kind    runaway
	client  *client.Client
	want    int64 // calls
	calls   atomic.Int64
	refused atomic.Bool
	last    atomic.Value // the text of the last error
	targets []string     // IDs of tasks
}

func (s *teams) newFlood(t *testing.T, kind runaway) *flood {
	t.Helper()
	f := &flood{kind: kind, want: kind.calls * s.persistence}
	f.client = s.dial(t, "run", f.note)
	for range kind.targets {
		f.targets = append(f.targets, enqueue(t, f.client, f.queue(), `{"text": "`+strings.Repeat("ab", 500)+`"}`))
	}
	return f
}

func (f *flood) queue() string { return "run." + strings.ReplaceAll(f.kind.name, " ", "-") }

func (f *flood) note(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		f.last.Store(err.Error())
		if strings.Contains(err.Error(), f.kind.refusal) {
			f.refused.Store(true)
		}
	}
}

// start runs the client in several goroutines, each of which ignores errors and has its own random sequence.
func (f *flood) start(ctx context.Context, running *sync.WaitGroup) {
	if f.kind.follows {
		f.kind.handle = func(ctx context.Context, task *worker.RawTask) error { return f.addTo(ctx, task.BatchID) }
	}
	if f.kind.handle != nil {
		running.Go(func() { f.note(runTeamWorker(ctx, f.client, f.queue(), f.kind.handle)) })
	}
	callers := uint64(max(f.kind.callers, 4))
	if f.kind.crowd && suite.Long() {
		callers *= 10
	}
	for i := range callers {
		running.Go(func() {
			for c := (call{f, rand.New(rand.NewPCG(*runawaySeed, i))}); ctx.Err() == nil; f.calls.Add(1) {
				f.note(f.kind.call(ctx, c))
			}
		})
	}
}

// peaked reports whether the client has persisted for long enough, and has been stopped in the expected way.
func (f *flood) peaked(quota *pb.Quota) bool {
	stopped := f.kind.refusal == "" || f.refused.Load() && (!f.kind.turns || quota.GetStepsTakeTurns())
	return stopped && f.calls.Load() >= f.want
}

// bystander is the second team. It has no quota.
type bystander struct {
	client *client.Client
	rounds int
}

func startBystander(t *testing.T, s *teams) *bystander {
	t.Helper()
	b := &bystander{client: s.dial(t, "other", func(err error) { t.Errorf("the other team was refused: %v", err) })}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = runTeamWorker(t.Context(), b.client, "other.*", handleBystander) })
	_, err := b.client.Schedules().Put(limited(t), "other.ticks", "@every 1s", client.Raw("", nil), client.OnOverlap(client.OverlapAllow),
		client.TaskOptions(client.Queue("other.ticks")))
	noError(t, err)
	return b
}

// handleBystander runs a step and a child for each task that has a payload.
func handleBystander(ctx context.Context, task *worker.RawTask) error {
	if len(task.Payload) == 0 {
		return nil
	}
	value, err := steps.Run(ctx, "copy", func(context.Context) (string, error) { return string(task.Payload), nil })
	if err != nil {
		return err
	}
	child, err := steps.Spawn[any](ctx, "child", client.Raw("", nil))
	if err != nil {
		return err
	}
	if _, err := child.Result(ctx); err != nil {
		return err
	}
	return task.SetResult([]byte(value))
}

// round does the team's daily work once.
func (b *bystander) round(t *testing.T) {
	t.Helper()
	b.rounds++
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	check := func(what string, err error) {
		t.Helper()
		if err != nil || t.Failed() {
			t.Fatalf("round %d of the other team, %s: %v", b.rounds, what, err)
		}
	}
	c, queue, text := b.client, fmt.Sprint("other.", b.rounds%4), fmt.Sprintf("order%dx", b.rounds)
	_, _, position, err := c.PageAt(ctx, client.Query{Queue: queue, PageSize: 1})
	check("list", err)
	receipt, err := c.Enqueue(ctx, client.Raw("", []byte(text)), client.Queue(queue), client.Unique(text))
	check("enqueue", err)
	for _, err := range c.Watch(ctx, client.WatchQuery{IDs: []string{receipt.ID}, States: []client.State{client.Completed}, After: position}) {
		if err != nil {
			why, _ := c.Explain(t.Context(), receipt.ID)
			check("watch", fmt.Errorf("%w; the task: %+v", err, why))
		}
		break
	}
	search := &pb.SearchTasksRequest{Queue: queue, Text: text, Where: "payload_bytes > 0", States: []pb.Task_State{pb.Task_completed}}
	for found := false; !found; {
		page, err := pb.NewTaskServiceClient(c.Conn()).SearchTasks(ctx, search)
		check("search", err)
		if search.Cursor, found = page.GetNextCursor(), len(page.GetTasks()) > 0; !found && search.GetCursor() == "" {
			t.Fatalf("the search for %s found nothing", text)
		}
	}
	_, err = c.Explain(ctx, receipt.ID)
	check("explain", err)
	_, err = c.Schedules().Put(ctx, "other.daily", "@daily", client.Raw("", nil), client.TaskOptions(client.Queue(queue)))
	check("create a schedule", err)
	check("delete a schedule", c.Schedules().Delete(ctx, "other.daily"))
	workers := pb.NewWorkerServiceClient(c.Conn())
	info := &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: queue}}}
	session, err := workers.OpenSession(ctx, &pb.OpenSessionRequest{Worker: info})
	check("open a session", err)
	_, err = workers.CloseSession(ctx, &pb.CloseSessionRequest{SessionId: session.GetSessionId()})
	check("close a session", err)
	operation, err := c.Operations().Start(ctx, client.DeleteAction, client.Selection{Queue: queue, States: []client.State{client.Completed}})
	check("start a bulk operation", err)
	_, err = c.Operations().Wait(ctx, operation.ID, nil)
	check("finish a bulk operation", err)
}

// awaitTick waits until a task that the team's schedule has created since the given time has completed.
func (b *bystander) awaitTick(t *testing.T, since time.Time) {
	t.Helper()
	cluster.Eventually(t, "the other team's schedule has run", func(ctx context.Context) (bool, error) {
		tasks, _, err := b.client.Page(ctx, client.Query{Queue: "other.ticks", States: []client.State{client.Completed}, NewestFirst: true})
		return len(tasks) > 0 && tasks[0].EnqueuedAt.After(since), err
	})
}
