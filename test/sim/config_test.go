package sim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// deployer is a program that applies cluster files, as 'rowlock apply' does.
type deployer struct {
	t *testing.T
	*sim.Program
	// before, if set, runs before each request that writes. An error fails the request.
	before   func(request any) error
	requests atomic.Int32
}

// intercept is the interceptor of the deployer's client.
func (d *deployer) intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	d.requests.Add(1)
	dry, _ := request.(interface{ GetDryRun() bool })
	reads := strings.Contains(method, "/Get") || strings.Contains(method, "/List") || (dry != nil && dry.GetDryRun())
	if d.before != nil && !reads {
		if err := d.before(request); err != nil {
			return err
		}
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

// deploying runs a scenario with a deployer.
func deploying(t *testing.T, config sim.Config, scenario func(t *testing.T, c *sim.Cluster, d *deployer)) {
	t.Parallel()
	d := &deployer{}
	configure := config.ConfigureClient
	config.ConfigureClient = func(p *sim.Program, c *client.Config) {
		if configure != nil {
			configure(p, c)
		}
		if p.String() == "deploy" {
			c.DialOptions = append(c.DialOptions, grpc.WithChainUnaryInterceptor(d.intercept))
		}
	}
	sim.Run(t, config, func(t *testing.T, c *sim.Cluster) {
		c.AwaitVoters(len(c.Members))
		d.t = t
		d.Program = c.Program("deploy")
		scenario(t, c, d)
	})
}

func planWith(t *testing.T, p *sim.Program, text string) (*reconcile.Plan, error) {
	t.Helper()
	reader := clusterfile.Reader{Getenv: func(string) string { return "http://127.0.0.1:1/hook" }}
	if _, err := reader.Read("shop.yaml", []byte(text)); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return reconcile.New(p.Client).Plan(t.Context(), reader.Files, reconcile.Options{Prune: true})
}

func (d *deployer) plan(text string) *reconcile.Plan {
	d.t.Helper()
	plan, err := planWith(d.t, d.Program, text)
	d.check(err)
	return plan
}

func (d *deployer) apply(text string) error { return d.plan(text).Apply(d.t.Context()) }

func (d *deployer) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployer) must(_ any, err error) {
	d.t.Helper()
	d.check(err)
}

// expect checks the differences between a file and the cluster, each as in "drift mail max_running".
func (d *deployer) expect(text string, want ...string) {
	d.t.Helper()
	var got []string
	for _, step := range d.plan(text).Steps {
		if step.Result != reconcile.Unchanged && step.Result != reconcile.Changed {
			got = append(got, fmt.Sprint(step.Result, " ", step.Name))
		}
		for _, difference := range step.Differences {
			got = append(got, fmt.Sprint(difference.Verdict, " ", step.Name, " ", difference.Field))
		}
	}
	if !slices.Equal(got, want) {
		d.t.Errorf("got the differences %q, want %q", got, want)
	}
}

func (d *deployer) export(owner string, format render.Format) string {
	d.t.Helper()
	file := clusterfile.File{Owner: owner}
	for _, kind := range clusterfile.Kinds {
		entries, err := reconcile.New(d.Client).Export(d.t.Context(), kind, owner)
		d.check(err)
		file.Entries = append(file.Entries, entries...)
	}
	var text bytes.Buffer
	d.check(clusterfile.Write(&text, format, file))
	return text.String()
}

// shopFile returns a file with a schedule for each customer in [from, to). Each release changes every object.
func shopFile(release, from, to int) string {
	var text strings.Builder
	fmt.Fprintf(&text, `owner: shop
queues: [{name: mail, max_running: 20, max_attempts: %[1]d}]
alerts: [{name: dead, dead_letters: %[1]d, url_env: HOOK}]
quotas: [{pattern: mail, queues: %[1]d}]
schedules:
`, release)
	for i := from; i < to; i++ {
		fmt.Fprintf(&text, "- {name: c%d, spec: {expression: '0 9 1 6 *'}, task: {queue: mail, payload: {release: %d}}}\n", i, release)
	}
	return text.String()
}

// TestGitOpsLoop deploys, lets on-call throttle a queue and pause a schedule, checks for drift, and deploys
// again. The leader is killed in the middle of both deploys.
func TestGitOpsLoop(t *testing.T) {
	config := secured(t, false)
	bootstrap := config.ConfigureClient
	var operatorToken string
	config.ConfigureClient = func(p *sim.Program, c *client.Config) {
		bootstrap(p, c)
		if p.String() == "on-call" {
			c.CallCredentials = client.Token(func() (string, error) { return operatorToken, nil }, true)
		}
	}

	deploying(t, config, func(t *testing.T, c *sim.Cluster, d *deployer) {
		created, err := pb.NewAccessServiceClient(d.Conn()).CreateToken(t.Context(),
			&pb.CreateTokenRequest{Name: "on-call", Grants: []*pb.Grant{{Role: "operator"}}})
		d.check(err)
		operatorToken = created.GetSecret()
		onCall := c.Program("on-call")

		// deploy kills the leader while the nth write is on its way to the disks.
		deploy := func(text string, nth int32) {
			var writes atomic.Int32
			reached := make(chan struct{})
			d.before = func(any) error {
				if writes.Add(1) == nth {
					close(reached)
				}
				return nil
			}
			for _, m := range c.Members {
				m.SetDiskDelay(10 * time.Millisecond)
			}
			leader := c.Leader()
			plan := d.plan(text)
			done := make(chan error)
			go func() { done <- plan.Apply(t.Context()) }()
			<-reached
			time.Sleep(8 * time.Millisecond)
			leader.Kill()
			d.check(<-done)
			d.before = nil
			leader.Start()
		}

		deploy(shopFile(1, 0, 20), 1) // a quota, whose request has no ID
		d.expect(shopFile(1, 0, 20))

		d.must(onCall.Queues().Set(t.Context(), "mail", client.QueueSettings{MaxRunning: 2}))
		d.check(onCall.Schedules().Pause(t.Context(), "c7"))
		drift := []string{"drift mail max_running", "unstated c7 paused"}
		d.expect(shopFile(1, 0, 20), drift...)
		if _, err := planWith(t, onCall, shopFile(2, 5, 25)); !errors.Is(err, client.ErrDenied) {
			t.Errorf("an operator plans alerts and quotas: got %v, want ErrDenied", err)
		}

		deploy(shopFile(2, 5, 25), 10) // a schedule
		d.expect(shopFile(2, 5, 25), drift...)
		if queue, err := onCall.Queues().Get(t.Context(), "mail"); err != nil || queue.Settings.MaxRunning != 2 || queue.Settings.MaxAttempts != 2 {
			t.Errorf("got %+v and %v, want on-call's limit and the second release's attempts", queue, err)
		}
		if _, err := onCall.Schedules().Get(t.Context(), "c0"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("a pruned schedule: got %v, want ErrNotFound", err)
		}
	})
}

// TestInterruptedDeployConverges fails a deploy at each of its writes in turn.
func TestInterruptedDeployConverges(t *testing.T) {
	deploying(t, sim.Config{Members: 1}, func(t *testing.T, _ *sim.Cluster, d *deployer) {
		first := strings.Replace(shopFile(1, 0, 2), "{name: c1,", "{name: c1, paused: true,", 1)
		second := shopFile(2, 1, 3)
		for allowed := int32(0); ; allowed++ {
			d.check(d.apply(first))
			var writes atomic.Int32
			d.before = func(any) error {
				if writes.Add(1) > allowed {
					return status.Error(codes.Internal, "interrupted")
				}
				return nil
			}
			err := d.apply(second)
			d.before = nil

			d.check(d.apply(second))
			d.expect(second)
			if err == nil {
				if allowed != 8 { // a quota, a queue, an alert, a new schedule, three for the resumed one, and a deletion
					t.Errorf("the deploy has %d writes, want 8", allowed)
				}
				return
			}
		}
	})
}

// TestDeployRacesWithOnCall changes objects between a deploy's plan and its writes.
func TestDeployRacesWithOnCall(t *testing.T) {
	deploying(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster, d *deployer) {
		ctx := t.Context()
		onCall := c.Program("on-call")
		d.check(d.apply(shopFile(1, 0, 3)))

		plan := d.plan(shopFile(2, 1, 3))
		d.must(onCall.Queues().Set(ctx, "mail", client.QueueSettings{MaxRunning: 2}))
		d.must(onCall.Schedules().Update(ctx, "c1", client.ScheduleChanges{Expression: "@yearly"}))
		d.must(onCall.Schedules().Put(ctx, "c0", "@yearly", client.Raw("taken-over", nil)))
		d.check(plan.Apply(ctx))
		d.expect(shopFile(2, 1, 3), "drift mail max_running", "drift c1 spec.expression")
		d.must(onCall.Schedules().Get(ctx, "c0"))

		plan = d.plan(shopFile(3, 1, 3))
		d.must(onCall.Queues().Set(ctx, "mail", client.QueueSettings{MaxAttempts: 9}))
		if err := plan.Apply(ctx); !errors.Is(err, client.ErrState) {
			t.Errorf("a conflict after the plan: got %v, want ErrState", err)
		}
		if queue, err := onCall.Queues().Get(ctx, "mail"); err != nil || queue.Settings.MaxAttempts != 9 {
			t.Errorf("got %+v and %v, want on-call's 9 attempts", queue, err)
		}
	})
}

// TestPauseDuringAResumeStays pauses a schedule just after a file has resumed it.
func TestPauseDuringAResumeStays(t *testing.T) {
	deploying(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster, d *deployer) {
		const file = "owner: shop\nschedules: [{name: s, paused: %t, spec: {expression: '@yearly'}, task: {queue: q}}]"
		onCall := c.Program("on-call")
		d.check(d.apply(fmt.Sprintf(file, true)))
		writes := 0
		d.before = func(any) error {
			if writes++; writes == 3 {
				return onCall.Schedules().Pause(t.Context(), "s")
			}
			return nil
		}
		d.check(d.apply(fmt.Sprintf(file, false)))
		d.expect(fmt.Sprintf(file, false), "drift s paused")
	})
}

func TestUnchangedFileNeedsNoRequestForEachSchedule(t *testing.T) {
	deploying(t, sim.Config{Members: 1}, func(t *testing.T, _ *sim.Cluster, d *deployer) {
		requests := func(schedules int) int32 {
			d.check(d.apply(shopFile(1, 0, schedules)))
			d.requests.Store(0)
			d.check(d.apply(shopFile(1, 0, schedules)))
			return d.requests.Load()
		}
		if few, many := requests(1), requests(50); many != few {
			t.Errorf("got %d requests for 50 schedules, want %d, as for one", many, few)
		}
	})
}

// TestExportAndApplyChangeNothing creates random objects through the API, and adopts their export.
func TestExportAndApplyChangeNothing(t *testing.T) {
	deploying(t, sim.Config{Members: 1}, func(t *testing.T, _ *sim.Cluster, d *deployer) {
		for seed := range uint64(12) {
			owner := fmt.Sprint("seed", seed)
			format := []render.Format{render.JSON, render.YAML}[seed%2]
			draw := drawer{rand.New(rand.NewPCG(seed, 0))}
			for i := range 4 {
				draw.objects(d, fmt.Sprint(owner, "-", i))
			}
			withoutOwner := d.export("", format)
			adopting := strings.Replace(withoutOwner, `""`, `"`+owner+`"`, 1)
			before := strings.Replace(d.export("", render.JSON), `""`, `"`+owner+`"`, 1)

			plan := d.plan(adopting)
			for _, step := range plan.Steps {
				if len(step.Differences) != 1 || step.Differences[0].Field != "owner" {
					t.Errorf("seed %d: adopting %s %s changes %+v, want only its owner", seed, step.Kind, step.Name, step.Differences)
				}
			}
			d.check(plan.Apply(t.Context()))
			if after := d.export(owner, render.JSON); after != before {
				t.Errorf("seed %d: the objects were\n%s\nand are\n%s", seed, before, after)
			}
			for schedule, err := range d.Schedules().List(t.Context(), owner+"-") {
				if err != nil || schedule.Revision != 1 {
					t.Errorf("seed %d: got %+v and %v, want a schedule that was not edited", seed, schedule, err)
				}
			}

			d.before = func(request any) error { return fmt.Errorf("seed %d: applying an export sends %v", seed, request) }
			for _, format := range []render.Format{render.JSON, render.YAML} {
				d.expect(d.export(owner, format))
				d.check(d.apply(d.export(owner, format)))
			}
			d.before = nil
		}
	})
}

// drawer draws valid objects.
type drawer struct{ *rand.Rand }

func pick[T any](r drawer, values ...T) T { return values[r.IntN(len(values))] }

// objects stores a queue, a schedule, an alert and a quota.
func (r drawer) objects(d *deployer, name string) {
	ctx := d.t.Context()
	d.must(pb.NewQueueServiceClient(d.Conn()).SetQueue(ctx, &pb.SetQueueRequest{Name: name, Settings: &pb.QueueSettings{
		MaxAttempts:      1 + r.Uint32N(30),
		TimeoutSeconds:   r.seconds(),
		RetentionSeconds: r.seconds(),
		RetentionBytes:   pick[uint64](r, 0, 1<<62+1),
		Backoff:          r.backoff(),
		Rate:             r.rate(),
		FairWeights:      pick(r, nil, map[string]uint32{"": 2, "no": 3, "é: x": 4}),
		Fairness:         pick(r, nil, pb.QueueSettings_turns.Enum(), pb.QueueSettings_time.Enum()),
		Breaker:          pick(r, nil, pb.QueueSettings_key.Enum()),
		BegunFirst:       pick(r, nil, new(true), new(false)),
		DeadLetterQueue:  pick(r, "", "dead"),
	}}))
	d.must(pb.NewQuotaServiceClient(d.Conn()).SetQuota(ctx, &pb.SetQuotaRequest{
		Pattern: name + ".*",
		Limits:  &pb.QuotaLimits{MemoryBytes: pick[uint64](r, 0, 1<<40), Rate: r.rate()},
	}))
	d.must(pb.NewAlertServiceClient(d.Conn()).PutAlert(ctx, &pb.PutAlertRequest{
		Name:        name,
		Url:         "http://127.0.0.1:1/hook",
		Queues:      pick(r, []string{"idle"}, []string{"idle*", "other"}),
		DeadLetters: new(r.Uint64N(2)),
		FailureRate: pick(r, nil, new(0.0), new(r.Float64()/2)),
		Format:      pick(r, "", "json", "slack"),
		OmitOutput:  pick(r, nil, new(true), new(false)),
	}))
	d.must(pb.NewScheduleServiceClient(d.Conn()).PutSchedule(ctx, r.schedule(name)))
}

func (r drawer) seconds() float64 { return pick(r, 0, 1.000001, 90, 1+r.Float64()*1e4) }

func (r drawer) rate() *pb.Rate {
	return pick(r, nil, &pb.Rate{Tasks: 5}, &pb.Rate{Tasks: 7, PerSeconds: 1 + r.Float64()*10, Burst: 2})
}

func (r drawer) backoff() *pb.Backoff {
	return pick(r, nil, &pb.Backoff{InitialSeconds: 0.5, Multiplier: 1 + r.Float64()}, &pb.Backoff{DelaysSeconds: []float64{1, 2.5}})
}

func (r drawer) schedule(name string) *pb.PutScheduleRequest {
	req := &pb.PutScheduleRequest{
		Name: name,
		Spec: &pb.ScheduleSpec{
			Expression:    pick(r, "@yearly", "0 9 * 6 *\nexcept *-06-24", "quartz: 0 30 8 ? 6 6L", "jenkins: H H 1 6 *", "@every 2400h"),
			TimeZone:      pick(r, "", "UTC", "europe/berlin"),
			JitterSeconds: r.seconds(),
		},
		Misfire:         pick(r, nil, &pb.Misfire{GraceSeconds: 60}, &pb.Misfire{Policy: pb.Misfire_catch_up, CatchUpTicks: 3, GraceSeconds: 5}),
		Overlap:         pick(r, pb.Overlap_skip, pb.Overlap_cancel),
		HistoryTicks:    pick[uint32](r, 0, 100, 7),
		DeadlineSeconds: r.seconds(),
		Paused:          r.IntN(4) == 0,
	}
	switch r.IntN(4) {
	case 0:
		second := r.task("b")
		second.Dependencies = []*pb.Dependency{{Ref: "a", When: pick(r, 0, pb.Dependency_failure)}}
		req.Workflow = &pb.ScheduledWorkflow{Name: "w", Tasks: []*pb.NewTask{r.task("a"), second}}
	case 1:
		req.Batch = &pb.ScheduledBatch{Tasks: []*pb.NewTask{r.task("")}, OnDeath: &pb.NewTask{Queue: "q"}}
	default:
		req.Task = r.task("")
		req.Task.UniqueKey = pick(r, "", "{{nominal_date}}")
	}
	return req
}

func (r drawer) task(ref string) *pb.NewTask {
	return &pb.NewTask{
		Queue:    "q",
		Ref:      ref,
		Kind:     pick(r, "", "report", "on"),
		Priority: pick(r, nil, new(uint32(0)), new(uint32(9))),
		Payload: []byte(pick(r, "", `{"a": "\u00e9<", "id": 9007199254740993}`, " [1.10]\n", `"e30="`, "null", "\x00\xff",
			`{"at":{{nominal_unix}}}`, `{"day":"{{nominal_date}}"}`)),
		Labels:         pick(r, nil, map[string]string{"payload": "no", "b": ""}),
		TimeoutSeconds: r.seconds(),
		Backoff:        r.backoff(),
	}
}
