package swarm

import (
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// generator makes valid tasks and queue settings. Keys are few and limits are tiny, so that features meet.
type generator struct{ *rand.Rand }

// newGenerator returns a generator for one goroutine. Like the rest of the load, it does not depend on the seed.
func newGenerator() generator { return generator{rand.New(rand.NewPCG(rand.Uint64(), 0))} }

// maybe returns one of the choices in a third of the calls, and otherwise the zero value.
func maybe[T any](g generator, choices ...T) (zero T) {
	if g.IntN(3) > 0 {
		return zero
	}
	return oneOf(g.Rand, choices...)
}

// relatives are what a new task can refer to. Each is optional.
type relatives struct {
	parent, batch string
	addedBy       *pb.BatchMember
}

// task returns a task for Enqueue.
func (g generator) task(known relatives) *pb.NewTask {
	t := g.independentTask()
	t.BatchId = maybe(g, known.batch)
	t.AddedBy = known.addedBy
	if maybe(g, true) {
		g.makeUnique(t)
	}
	if maybe(g, known.parent) == "" {
		return t
	}
	if g.IntN(2) == 0 {
		t.DependsOn = []string{known.parent}
	} else {
		g.makeDependent(t, &pb.Dependency{TaskId: known.parent})
	}
	return t
}

// graph returns the tasks of a workflow.
func (g generator) graph() (tasks []*pb.NewTask) {
	for i := range 3 {
		t := g.independentTask()
		t.Ref = fmt.Sprint("member-", i)
		if i > 0 {
			g.makeDependent(t, &pb.Dependency{Ref: oneOf(g.Rand, tasks...).GetRef()})
		}
		tasks = append(tasks, t)
	}
	return tasks
}

// child returns a task that needs no key which its waiting parent may hold.
func (g generator) child() *pb.NewTask {
	t := g.independentTask()
	t.Kind = childKind
	if t.SingletonKey != "" {
		t.SingletonKey = "children"
	}
	return t
}

// independentTask returns a task with the options that are valid wherever a task is.
func (g generator) independentTask() *pb.NewTask {
	t := &pb.NewTask{
		Queue:           oneOf(g.Rand, firstQueue, firstQueue, secondQueue),
		Kind:            kind,
		PayloadJson:     maybe(g, structpb.NewStringValue("json")),
		Priority:        maybe(g, new(uint32(0)), new(uint32(9))),
		DelaySeconds:    maybe(g, 0.1, 2),
		MaxAttempts:     maybe[uint32](g, 1, 2),
		MaxWorkerDeaths: maybe[uint32](g, 1, 2),
		TimeoutSeconds:  maybe(g, 0.5, 2),
		TtlSeconds:      maybe(g, 0.2, 3),
		FairKey:         oneOf(g.Rand, "", "a", "b"),
		Labels:          maybe(g, map[string]string{"team": "blue"}),
		TraceContext:    maybe(g, "00-11111111111111111111111111111111-2222222222222222-01"),
		Backoff:         g.backoff(),
		SingletonKey:    maybe(g, "a", "b"),
		Require:         maybe(g, map[string]string{"pool": oneOf(g.Rand, pools()...)}),
		OnFailure:       oneOf(g.Rand, nil, &pb.FailureHandler{Kind: failureKind}, &pb.FailureHandler{Kind: failureKind, Queue: handlerQueue}),
	}
	t.GiveUpAfterSeconds = maybe(g, new(0.3), new(1.5), new(6.0))
	t.Cost = maybe(g, new(uint32(1)), new(uint32(2)), new(uint32(6))) // 6 exceeds every burst
	if t.PayloadJson == nil {
		t.Payload = make([]byte, g.IntN(100))
	}
	if t.DelaySeconds == 0 {
		t.RunAt = maybe(g, timestamppb.New(time.Now().Add(upTo(g.Rand, 2*time.Second)-time.Second)))
	}
	t.Ordered = t.SingletonKey != "" && g.IntN(2) == 0
	if !t.Ordered {
		t.StickyKey = maybe(g, "a", "b")
	}
	return t
}

func (g generator) makeUnique(t *pb.NewTask) {
	t.UniqueKey = oneOf(g.Rand, "a", "b")
	t.UniqueMode = oneOf(g.Rand, pb.UniqueMode_reject, pb.UniqueMode_return, pb.UniqueMode_replace, pb.UniqueMode_debounce)
	if g.IntN(8) == 0 { // rarely, because the whole request is refused while the feature level is held
		t.FormerKinds = []string{childKind}
	}
	if t.UniqueMode != pb.UniqueMode_debounce {
		t.UniqueWindowSeconds = maybe(g, 0.5, 5)
		return
	}
	t.RunAt = nil
	t.DelaySeconds = 1
	t.DebounceMaxSeconds = maybe(g, 1.5)
}

func (g generator) makeDependent(t *pb.NewTask, on *pb.Dependency) {
	on.When = oneOf(g.Rand, pb.Dependency_success, pb.Dependency_failure, pb.Dependency_any)
	t.Dependencies = []*pb.Dependency{on}
	t.OnParentFailure = maybe(g, pb.ParentFailure_dead_letter, pb.ParentFailure_cancel)
}

func (g generator) backoff() *pb.Backoff {
	return maybe(g, &pb.Backoff{InitialSeconds: 0.1, MaximumSeconds: 1, Multiplier: 3}, &pb.Backoff{DelaysSeconds: []float64{0.1, 0.5}})
}

func (g generator) rate() *pb.Rate {
	return maybe(g, &pb.Rate{Tasks: 5}, &pb.Rate{Tasks: 2, PerSeconds: 0.5, Burst: 1})
}

// storageSettings returns the settings that decide what remains of a queue's tasks.
func (g generator) storageSettings(otherQueue string) *pb.QueueSettings {
	s := &pb.QueueSettings{
		DeadLetterQueue:            maybe(g, otherQueue),
		DeadLetterRetentionSeconds: maybe[float64](g, 1, 5, 3600),
		KeepStepValues:             g.IntN(2) == 0,
	}
	if maybe(g, true) { // most histories are complete, which makes the audit exact
		s.RetentionSeconds = maybe[float64](g, 2)
		s.RetentionBytes = maybe[uint64](g, 2000)
		s.RetentionTasks = maybe[uint64](g, 3)
	}
	return s
}

// mostAttempts is the highest limit of attempts that is generated.
const mostAttempts = 4

// dispatchSettings returns the other settings.
func (g generator) dispatchSettings() *pb.QueueSettings {
	return &pb.QueueSettings{
		MaxAttempts:          oneOf[uint32](g.Rand, 1, 2, mostAttempts), // on slow links, every attempt exceeds the shorter timeout
		MaxWorkerDeaths:      maybe[uint32](g, 1, 2),
		TimeoutSeconds:       maybe(g, 0.1, 2),
		TtlSeconds:           maybe(g, 0.5, 5),
		Backoff:              g.backoff(),
		MaxRunning:           maybe[uint32](g, 1, 3),
		Rate:                 g.rate(),
		KeyMaxRunning:        maybe[uint32](g, 1, 2),
		KeyRate:              g.rate(),
		FairWeights:          maybe(g, map[string]uint32{"a": 2}, map[string]uint32{"": 3, "b": 1000}),
		PriorityAgingSeconds: maybe(g, 0.1, 1),
		StickyWaitSeconds:    maybe(g, 0.1, 1),
		MaxTasks:             maybe[uint64](g, 1, 8),
		MaxBytes:             maybe[uint64](g, 100, 400),
		Fairness:             oneOf(g.Rand, nil, new(pb.QueueSettings_time)),
		BegunFirst:           oneOf(g.Rand, nil, new(true)),
		Breaker:              oneOf(g.Rand, nil, new(pb.QueueSettings_kind), new(pb.QueueSettings_key)),
	}
}
