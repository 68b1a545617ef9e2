package scaler

import (
	"context"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/externalscaler"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// Node is the part of raftfsm.Node that the service uses.
type Node interface {
	Inspect(fn func(task.View))
	Lag() (entries uint64, contact time.Duration)
}

// Service implements externalscaler.ExternalScaler, through which KEDA scales workers by the tasks
// in their queues. Any member responds from its local state.
type Service struct {
	externalscaler.UnimplementedExternalScalerServer
	node   Node
	guard  *access.Guard
	within func(context.Context) (context.Context, func()) // derives a context that ends when the server stops
}

// New returns the service. Streams run in a context from within, which is cancelled when the server
// stops.
func New(n Node, guard *access.Guard, within func(context.Context) (context.Context, func())) *Service {
	return &Service{node: n, guard: guard, within: within}
}

const (
	// scalerMetric is the name of the only metric, the number of running and runnable tasks.
	scalerMetric = "tasks"
	// tasksPerWorker is the default number of tasks that a worker runs concurrently.
	tasksPerWorker = 16
	// pollInterval is how often StreamIsActive checks whether workers are needed.
	pollInterval = time.Second
	// scalerStaleness is how long a member continues to respond after its last contact with the
	// leader.
	scalerStaleness = 10 * time.Second
)

// pool describes the workers that a trigger scales.
type pool struct {
	queues         []string // names and patterns
	name           string
	labels         []task.Label
	tasksPerWorker float64 // number of tasks that one worker runs concurrently

	caller *access.Principal
}

// pool parses and authorizes a trigger's metadata. It ignores unknown keys, because KEDA adds its
// own.
func (s *Service) pool(ctx context.Context, ref *externalscaler.ScaledObjectRef) (*pool, error) {
	settings := ref.GetScalerMetadata()
	p := &pool{name: input.Trim(settings["pool"]), tasksPerWorker: tasksPerWorker}
	var err error
	if p.queues, err = input.List(settings["queues"]); err != nil {
		return nil, fault.Invalid("queues %q: %s", settings["queues"], err)
	}
	for i, q := range p.queues { // accept a worker's queue list, and drop its weights and limits
		q, _, _ = strings.Cut(q, "=")
		p.queues[i] = input.Trim(q)
	}
	if len(p.queues) == 0 {
		return nil, fault.Invalid(`the trigger's metadata has no queues: list the queues that the workers serve, such as "mail,billing.*"`)
	}
	if text := input.Trim(settings["tasksPerWorker"]); text != "" {
		if p.tasksPerWorker, err = strconv.ParseFloat(text, 64); err != nil || !(p.tasksPerWorker > 0) || math.IsInf(p.tasksPerWorker, 0) {
			return nil, fault.Invalid("tasksPerWorker %q: want a number above 0", text)
		}
	}
	pairs, err := input.Pairs(settings["labels"])
	if input.Trim(settings["labels"]) != "" && err != nil {
		return nil, fault.Invalid("labels: %s", err)
	}
	labels := map[string]string{}
	for _, l := range pairs {
		labels[l.Key] = l.Value
	}
	if p.labels, err = message.Labels("labels", labels); err != nil {
		return nil, err
	}
	token := input.Trim(settings["tokenFromEnv"])
	if p.caller, err = s.guard.Holder(ctx, token); err != nil {
		return nil, err
	}
	for _, q := range p.queues {
		if !p.sees(q) {
			return nil, p.caller.Forbidden(access.Observe, q)
		}
	}
	return p, nil
}

// sees reports whether the caller may see a queue, or every queue that a pattern matches. The
// worker role is sufficient.
func (p *pool) sees(queue string) bool {
	return p.caller.On(access.Observe, queue) || p.caller.On(access.Work, queue)
}

// demand returns the number of tasks that a trigger's workers are running or could run.
func (s *Service) demand(ctx context.Context, ref *externalscaler.ScaledObjectRef) (n uint64, err error) {
	p, err := s.pool(ctx, ref)
	if err != nil {
		return 0, err
	}
	if _, silence := s.node.Lag(); silence > scalerStaleness {
		return 0, fault.Unavailable("behind", "this member has had no contact with the leader for %s: use another member",
			silence.Round(time.Second))
	}
	s.node.Inspect(func(state task.View) {
		var running uint64
		for _, q := range p.matching(state) {
			d := state.Demand(q, p.labels, p.name)
			running += d.Running
			n += d.Runnable
		}
		if p.name != "" || len(p.labels) > 0 { // other workers may serve the same queues
			running = p.running(state.EachSession())
		}
		n += running
	})
	return n, nil
}

// matching returns the names of the pool's queues, with patterns expanded.
func (p *pool) matching(state task.View) []string {
	if !slices.ContainsFunc(p.queues, task.IsPattern) {
		return slices.Compact(slices.Sorted(slices.Values(p.queues)))
	}
	var names []string
	for _, q := range state.QueueNames() {
		if slices.ContainsFunc(p.queues, func(pattern string) bool { return task.MatchQueue(pattern, q) }) {
			names = append(names, q)
		}
	}
	return names
}

// running counts the tasks of the pool's own workers.
func (p *pool) running(sessions iter.Seq[*task.Session]) (n uint64) {
	for w := range sessions {
		if w.Running == 0 || (p.name != "" && w.Pool != p.name) || !w.Satisfies(p.labels) {
			continue
		}
		serves := slices.ContainsFunc(w.Queues, func(q task.QueueWeight) bool {
			return slices.ContainsFunc(p.queues, func(own string) bool { return task.MatchQueue(own, q.Queue) || task.MatchQueue(q.Queue, own) })
		})
		if serves {
			n += uint64(w.Running)
		}
	}
	return n
}

// IsActive implements externalscaler.ExternalScaler. Running tasks count as activity, so that
// scaling to zero does not interrupt them.
func (s *Service) IsActive(ctx context.Context, ref *externalscaler.ScaledObjectRef) (*externalscaler.IsActiveResponse, error) {
	n, err := s.demand(ctx, ref)
	if err != nil {
		return nil, err
	}
	return &externalscaler.IsActiveResponse{Result: n > 0}, nil
}

// StreamIsActive implements externalscaler.ExternalScaler. If this member is temporarily
// unavailable, the stream ends without an error, and KEDA reconnects after two seconds. After an
// error, KEDA would wait longer each time, up to a minute, and never reset that delay.
func (s *Service) StreamIsActive(ref *externalscaler.ScaledObjectRef, stream grpc.ServerStreamingServer[externalscaler.IsActiveResponse]) error {
	ctx, end := s.within(stream.Context())
	defer end()
	err := s.streamActivity(ctx, ref, stream)
	if fault.Status(err).Code() == codes.Unavailable {
		return nil
	}
	return err
}

// streamActivity sends whether workers are needed, first immediately and then on every change,
// until ctx is done.
func (s *Service) streamActivity(ctx context.Context, ref *externalscaler.ScaledObjectRef, stream grpc.ServerStreamingServer[externalscaler.IsActiveResponse]) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for sent, last := false, false; ; {
		n, err := s.demand(ctx, ref) // authenticates each time, because the token may expire or be revoked
		if err != nil {
			return err
		}
		if active := n > 0; !sent || active != last {
			if err := stream.Send(&externalscaler.IsActiveResponse{Result: active}); err != nil {
				return err
			}
			sent = true
			last = active
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// GetMetricSpec implements externalscaler.ExternalScaler.
func (s *Service) GetMetricSpec(ctx context.Context, ref *externalscaler.ScaledObjectRef) (*externalscaler.GetMetricSpecResponse, error) {
	p, err := s.pool(ctx, ref)
	if err != nil {
		return nil, err
	}
	return &externalscaler.GetMetricSpecResponse{MetricSpecs: []*externalscaler.MetricSpec{{
		MetricName: scalerMetric, TargetSize: int64(math.Ceil(p.tasksPerWorker)), TargetSizeFloat: p.tasksPerWorker,
	}}}, nil
}

// GetMetrics implements externalscaler.ExternalScaler.
func (s *Service) GetMetrics(ctx context.Context, req *externalscaler.GetMetricsRequest) (*externalscaler.GetMetricsResponse, error) {
	if name := req.GetMetricName(); name != "" && !strings.EqualFold(name, scalerMetric) {
		return nil, fault.NotFound("no metric %q: there is only %q", name, scalerMetric)
	}
	n, err := s.demand(ctx, req.GetScaledObjectRef())
	if err != nil {
		return nil, err
	}
	return &externalscaler.GetMetricsResponse{MetricValues: []*externalscaler.MetricValue{{
		MetricName: scalerMetric, MetricValue: int64(min(n, math.MaxInt64)), MetricValueFloat: float64(n),
	}}}, nil
}
