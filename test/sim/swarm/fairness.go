package swarm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	contestPrefix = "contest-"
	// leasesPerSlot is the length of a contest. If a key gets none of them, it waits longer than the check allows.
	leasesPerSlot = 40

	quickTask, slowTask = 100 * time.Millisecond, 200 * time.Millisecond
)

func steadyKeys() []string { return []string{"", "quick", "slow"} }

// contest has fair keys compete for one worker in a new queue. The steady keys have a backlog throughout, so they are always eligible.
// Other keys come and go: each has one task, whose completion unblocks the task of the next, as work that has begun.
type contest struct {
	*run
	conn    grpc.ClientConnInterface
	queue   string
	sharing *pb.QueueSettings
	width   int // the worker's slots

	held    []contestLease
	served  map[string]time.Time // when each steady key last got a lease, or the contest began
	longest time.Duration        // for which a lease can have been held
}

type contestLease struct {
	outcome         *pb.Outcome
	requested, ends time.Time
}

// startContests holds a contest during the faults. It returns a function that holds one for each kind of fairness.
func (r *run) startContests() (finish func()) {
	r.load.Go(func() {
		_ = r.holdContest(pb.QueueSettings_time) // a fault may end it early
	})
	return func() {
		r.await("a contest by turns", func() error { return r.holdContest(pb.QueueSettings_turns) })
		r.await("a contest by time", func() error { return r.holdContest(pb.QueueSettings_time) })
	}
}

// holdContest gives up at the first failed request, because the worker then no longer knows which keys were served.
func (r *run) holdContest(fairness pb.QueueSettings_Fairness) error {
	g := newGenerator()
	c := &contest{
		run:   r,
		conn:  r.connTo(r.probed()),
		queue: fmt.Sprint(contestPrefix, g.Uint32()),
		sharing: &pb.QueueSettings{
			Fairness:    &fairness,
			BegunFirst:  new(g.IntN(2) == 0),
			FairWeights: map[string]uint32{oneOf(g.Rand, steadyKeys()...): 2},
		},
		width:  1 + g.IntN(2),
		served: map[string]time.Time{},
	}
	queues := pb.NewQueueServiceClient(c.conn)
	if _, err := call(r, queues.SetQueue, &pb.SetQueueRequest{Name: c.queue, Settings: c.sharing}); err != nil {
		return err
	}
	if _, err := call(r, pb.NewWorkflowServiceClient(c.conn).EnqueueGraph, &pb.EnqueueGraphRequest{Tasks: c.backlog()}); err != nil {
		return err
	}
	return c.work()
}

// passingKeys returns the number of keys that come and go at a time. One of them is pending whenever a slot becomes free.
func (c *contest) passingKeys() int { return c.width + 1 }

// backlog returns enough tasks for any key to take all leases.
func (c *contest) backlog() (tasks []*pb.NewTask) {
	for i := range leasesPerSlot * c.width {
		name := fmt.Sprint("passing-", i)
		t := &pb.NewTask{Queue: c.queue, Ref: name, FairKey: name}
		if i >= c.passingKeys() {
			t.Dependencies = []*pb.Dependency{{Ref: tasks[i-c.passingKeys()].GetRef()}}
		}
		tasks = append(tasks, t)
	}
	for _, key := range steadyKeys() {
		for range leasesPerSlot * c.width {
			tasks = append(tasks, &pb.NewTask{Queue: c.queue, Ref: fmt.Sprint("steady-", len(tasks)), FairKey: key})
		}
	}
	return tasks
}

func (c *contest) work() error {
	api := pb.NewWorkerServiceClient(c.conn)
	info := &pb.WorkerInfo{WorkerId: c.queue, Queues: []*pb.QueueWeight{{Queue: c.queue}}}
	opened, err := call(c.run, api.OpenSession, &pb.OpenSessionRequest{Worker: info})
	if err != nil {
		return err
	}
	for range leasesPerSlot * c.width {
		request := &pb.ExchangeRequest{SessionId: opened.GetSessionId(), MaxTasks: 1}
		oldest := time.Now()
		if len(c.held) == c.width {
			ended := c.awaitSlot()
			oldest = ended.requested
			request.Outcomes = []*pb.Outcome{ended.outcome}
		}
		sent := time.Now()
		response, err := call(c.run, api.Exchange, request)
		if err != nil {
			return err
		}
		if len(response.GetTasks()) == 0 || len(response.GetRefused()) > 0 {
			return errors.New("the worker has an idle slot, or has lost a lease")
		}
		c.longest = max(c.longest, slowTask, time.Since(oldest))
		c.checkWaits()
		c.start(response.GetTasks()[0], sent)
	}
	c.count(finishedContest)
	return nil
}

// awaitSlot waits for the first lease to end, and returns it.
func (c *contest) awaitSlot() contestLease {
	slices.SortFunc(c.held, func(a, b contestLease) int { return a.ends.Compare(b.ends) })
	first := c.held[0]
	c.held = c.held[1:]
	c.sleep(time.Until(first.ends))
	return first
}

// start puts a lease in a slot. It returns some as unstarted, which is the only way for a task to come again.
func (c *contest) start(given *pb.LeasedTask, requested time.Time) {
	if given.GetRedelivered() {
		c.violation("{%v} is marked as redelivered, although it has never started", given)
	}
	c.served[given.GetFairKey()] = time.Now()
	o := &pb.Outcome{TaskId: given.GetId(), Token: given.GetToken(), Result: &pb.Outcome_Completed{}}
	if rand.IntN(8) == 0 {
		o.Result = &pb.Outcome_Released{Released: true}
		o.Unstarted = true
		c.count(unstartedRelease)
	}
	takes := quickTask
	if given.GetFairKey() == "slow" {
		takes = slowTask
	}
	c.held = append(c.held, contestLease{outcome: o, requested: requested, ends: time.Now().Add(takes)})
}

// checkWaits checks that no steady key starves. A key can be one lease per slot ahead of the others, and each of them can overtake it by as
// much, so it waits for at most two leases per slot and unit of weight.
func (c *contest) checkWaits() {
	weight := len(steadyKeys()) + 1 + c.passingKeys() // one steady key has the weight 2
	limit := 2 * time.Duration(weight) * c.longest
	for _, key := range steadyKeys() {
		if c.served[key].IsZero() {
			c.served[key] = time.Now()
		}
		if waited := time.Since(c.served[key]); waited > limit {
			c.violation("the key %q has waited %s for one of %d slots, want at most %s; the settings are {%v}", key, waited, c.width, limit, c.sharing)
		}
	}
}
