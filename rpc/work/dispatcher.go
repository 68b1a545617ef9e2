package work

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// sweepInterval is how often the dispatcher retries failed commands.
const sweepInterval = time.Second

// errNotLeading is returned while mu is held. Service.withLeader converts it to a
// raftfsm.NotLeaderError outside the lock.
var errNotLeading = errors.New("not the leader")

// dispatcher decides when to propose Lease commands, and for which sessions, while this member is
// the leader. The state machine selects the tasks, by priority, weight and kind.
//
// A requester (leaseRequester) is a stream or unary request that wants leases. A wait list holds
// the requesters of one queue or queue pattern, and a requester is in the wait list of each one
// that its worker serves. A command is in flight from its proposal until its result arrives. When a
// requester or wait list may need a Lease command, it is marked as dirty, and run then serves it
// (dispatcher_loop.go).
//
// A lost wake-up would leave a task pending while a worker is idle. The dispatcher therefore
// maintains this invariant for every requester with free capacity and every pending task that it
// could lease: either a Lease command of the requester or from the wait list of the task's queue is
// in flight, or run has been signalled and the requester is in dirty or that list is in dirtyLists.
// It holds because:
//   - A task becomes ready to start only through a log entry, whose effects name its queue. Applied
//     adds the queue's wait list to dirtyLists after the results of that entry have been handled.
//   - Capacity becomes free only through the result of a Lease or Finish command, or a change of
//     capacity. Each adds the requester to dirty, unless no task is left for it. That is known from
//     a result with fewer tasks than requested, or from a call to PendingFor made after the
//     requester or wait list was removed from dirty or dirtyLists.
//   - The result of a command from a wait list adds that list to dirtyLists.
//
// In addition, a sweep retries failed commands once a second. It checks a sample of the requesters,
// and counts each missed one as a late wake-up. Tests require that count to be zero.
type dispatcher struct {
	node    node.State
	log     *slog.Logger
	metrics *dispatchMetrics
	wake    chan struct{} // see signal
	// ended is called with the sessions that have ended, or with nil when this member stops serving
	// all sessions. It must not block.
	ended func(sessions []uint64)

	mu      sync.Mutex // guards the fields below and the counters of all requesters
	leader  bool
	stopped bool // the server is stopping, so leader stays false

	// The workers that are being served.
	waitLists  map[string]*waitList // by queue name or pattern
	patterns   []*waitList          // the subset of waitLists that belong to patterns
	requesters map[*leaseRequester]struct{}
	leaving    map[*leaseRequester]struct{} // dropped, but a Lease command is still in flight
	streams    map[uint64]*workStream       // by session

	// What is known about their leases.
	lost   lostLeases // why leases were revoked, for sessions that have no stream to be told on
	losses lossLedger // which tasks have had their leases lost
	loads  loadTable  // how many leases each session holds and has requested

	// The work that is due.
	dirty      []*leaseRequester // requesters that may need a Lease command
	dirtyLists []*waitList       // wait lists whose queues may have pending tasks
	touched    []*leaseRequester // requesters whose lease count changed in the current entry

	// Scratch space of the apply goroutine.
	syncing []*leaseRequester
	counts  []int
}

func newDispatcher(
	n node.State, log *slog.Logger, metrics *dispatchMetrics, ended func([]uint64),
) *dispatcher {
	return &dispatcher{
		node:       n,
		log:        log,
		metrics:    metrics,
		wake:       make(chan struct{}, 1),
		ended:      ended,
		waitLists:  map[string]*waitList{},
		requesters: map[*leaseRequester]struct{}{},
		leaving:    map[*leaseRequester]struct{}{},
		streams:    map[uint64]*workStream{},
		loads:      loadTable{sessions: map[uint64]*sessionLoad{}},
	}
}

// run serves requesters until ctx is done.
func (d *dispatcher) run(ctx context.Context) {
	sweep := aligned.NewTicker(sweepInterval)
	defer sweep.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.wake:
			d.serve()
		case <-sweep.C:
			d.sweep()
			d.serve()
		}
	}
}

// signal wakes run, which then serves the dirty requesters and wait lists.
func (d *dispatcher) signal() {
	select {
	case d.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// push adds a requester to dirty if it has free capacity. The caller must hold mu.
func (d *dispatcher) push(requester *leaseRequester) {
	if !requester.queued && requester.available() > 0 {
		requester.queued = true
		d.dirty = append(d.dirty, requester)
	}
}

// add starts serving a requester. It returns errNotLeading if this member is not the leader.
func (d *dispatcher) add(requester *leaseRequester) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.leader {
		return errNotLeading
	}

	d.requesters[requester] = struct{}{}
	requester.load = d.loads.touch(requester.session)
	requester.load.requested += requester.requested
	for _, queue := range requester.queues {
		list := d.waitListFor(queue)
		list.add(requester)
		requester.waitLists = append(requester.waitLists, list)
	}

	d.push(requester)
	d.signal()
	return nil
}

// waitListFor returns the wait list of a queue name or pattern, creating it if necessary. The
// caller must hold mu.
func (d *dispatcher) waitListFor(name string) *waitList {
	if list := d.waitLists[name]; list != nil {
		return list
	}
	list := &waitList{name: name}
	d.waitLists[name] = list
	if task.IsPattern(name) {
		d.patterns = append(d.patterns, list)
	}
	return list
}

// eachWaitList calls fn with the wait list of queue and with those of all patterns that match it.
// The caller must hold mu.
func (d *dispatcher) eachWaitList(queue string, fn func(l *waitList)) {
	if l := d.waitLists[queue]; l != nil {
		fn(l)
	}
	for _, l := range d.patterns {
		if task.MatchQueue(l.name, queue) {
			fn(l)
		}
	}
}

// remove stops serving a requester. Leases that can no longer be delivered to it are released.
func (d *dispatcher) remove(requester *leaseRequester) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.drop(requester)
}

// drop is remove for a caller that holds mu. It also deletes the wait lists that become empty.
func (d *dispatcher) drop(requester *leaseRequester) {
	requester.retired = true
	if _, ok := d.requesters[requester]; !ok {
		return
	}
	delete(d.requesters, requester)
	if requester.inFlight > 0 {
		d.leaving[requester] = struct{}{}
	}

	for _, queue := range requester.queues {
		list := d.waitLists[queue]
		if list == nil {
			continue
		}
		list.remove(requester)
		if len(list.requesters) == 0 {
			delete(d.waitLists, queue)
			d.patterns = slices.DeleteFunc(d.patterns, func(l *waitList) bool { return l == list })
		}
	}
}

// leaseOnce proposes one Lease command for a requester that has not been added yet. The command is
// proposed if tasks are pending for the requester. It is also proposed if the request has an ID:
// the request may then be a retry, and the command returns the result that the state machine
// recorded for the original.
func (d *dispatcher) leaseOnce(requester *leaseRequester) {
	var asks []leaseProposal
	d.inspect(func(state task.View) {
		mayBeRecorded := requester.requestID != "" || requester.replaying
		pending := requester.look(state, mayBeRecorded)
		asks = requester.ask(asks, pending, nil /* source */)
	})
	d.propose(asks)
}

// retire stops a requester from requesting more leases, and reports whether a result is in
// flight or being delivered.
func (d *dispatcher) retire(requester *leaseRequester) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	requester.retired = true
	return requester.inFlight > 0 || requester.concluded
}

// stats counts the requesters, and those among them whose outboxes are full. An outbox holds the
// messages that a stream has yet to send to its worker.
func (d *dispatcher) stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	stats := Stats{Leads: d.leader, Takers: len(d.requesters)}
	for requester := range d.requesters {
		if requester.full != nil && requester.full.Load() {
			stats.Full++
		}
	}
	return stats
}

// isLeader reports whether this member dispatches tasks.
func (d *dispatcher) isLeader() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.leader
}

// setCapacity sets the number of leases that a requester wants to hold.
func (d *dispatcher) setCapacity(requester *leaseRequester, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	requester.capacity = n
	d.push(requester)
	d.signal()
}

// setHeld sets the number of leases that a requester holds. The next recount overwrites it.
func (d *dispatcher) setHeld(requester *leaseRequester, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	requester.held = n
}

// unblock resumes leasing for a requester whose outbox is no longer full.
func (d *dispatcher) unblock(requester *leaseRequester) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.push(requester)
	d.signal()
}

// finish proposes a worker's outcomes. The same log entry gets a Lease command for the capacity
// that the outcomes free, unless the requester is starved: it last found no task, and none has
// become pending in its queues since.
//
// The Lease command requests at most one task per outcome. Any other free capacity stays available
// for companions, which are Lease commands that are added to the entry that enqueues their tasks.
func (d *dispatcher) finish(
	requester *leaseRequester, outcomes []task.Outcome, done func(task.Result, error),
) {
	commands := make([]task.Command, 1, 2)
	commands[0] = &task.Finish{Outcomes: outcomes}

	d.mu.Lock()
	requester.freeing += len(outcomes)
	d.loads.report(requester.session, outcomes[len(outcomes)-1].Kind)
	requested := 0
	if !requester.starved() {
		room := max(requester.available(), 0)
		requested = min(room, len(outcomes))
	}
	if requested > 0 {
		commands = append(commands, requester.requestLeases(requested))
	}
	d.mu.Unlock()

	d.node.Submit(commands, true /* urgent */, func(results []task.Result, err error) {
		if err != nil {
			d.finished(requester, len(outcomes), 0 /* ended */)
			done(task.Result{}, err)
		} else {
			d.finished(requester, len(outcomes), countAccepted(&results[0]))
			done(results[0], nil)
		}
		if requested > 0 {
			d.granted(requester, requested, resultAt(results, 1), err)
		}
	})
}

// countAccepted returns the number of outcomes that a Finish command accepted.
func countAccepted(result *task.Result) (n int) {
	for i := range result.Items {
		if result.Items[i].Code == task.OK {
			n++
		}
	}
	return n
}

// resultAt returns the result of a proposal's command i, or the zero result if there is none.
func resultAt(results []task.Result, i int) task.Result {
	if i < len(results) {
		return results[i]
	}
	return task.Result{}
}

// finished updates a requester's counters after a Finish command has been applied or has failed.
// sent is the number of outcomes in the command, and ended is how many of those are known to have
// ended a lease.
func (d *dispatcher) finished(requester *leaseRequester, sent, ended int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	requester.freeing -= sent
	requester.held -= ended
	d.loads.touch(requester.session).held -= ended
	d.touch(requester)
	d.push(requester)
	d.signal()
}

// granted handles the result of a Lease command. It runs on the apply goroutine.
func (d *dispatcher) granted(
	requester *leaseRequester, requested int, result task.Result, err error,
) {
	if err == nil {
		err = result.Code.Err()
	}
	d.metrics.observeLease(requested, len(result.Items), err)

	d.mu.Lock()
	d.countGrant(requester, requested, &result)

	// A unary request returns with its first tasks, or with an error.
	unary := !requester.counted // counted is set only for streams
	switch {
	case unary && len(result.Leased) > 0:
		requester.concluded = true
		requester.retired = true
		requester.replayed.Store(result.Replayed)
	case unary && err != nil:
		requester.concluded = true
	}

	// A result with fewer tasks than requested shows that no task is left, unless the result is
	// partial or is the recorded result of an earlier request.
	noTaskLeft := len(result.Items) < requested && !result.Replayed && !result.Partial
	switch {
	case err != nil: // the sweep retries, if the requester is still served
	case noTaskLeft:
		requester.starve()
	default:
		d.push(requester)
	}
	d.touch(requester)
	d.mu.Unlock()
	d.signal()

	delivered := requester.deliver(result.Leased, err)
	if !delivered {
		d.releaseUndelivered(requester.session, result.Leased, task.NotRevoked)
	}
}

// countGrant updates a requester's counters with the result of a Lease command that is no longer in
// flight. The caller must hold mu.
func (d *dispatcher) countGrant(requester *leaseRequester, requested int, result *task.Result) {
	requester.addRequested(-requested)
	requester.inFlight--
	if requester.inFlight == 0 {
		delete(d.leaving, requester)
	}

	requester.replaying = result.Replayed
	if !requester.replaying { // a replayed result also lists leases that have ended
		requester.held += len(result.Items)
		d.loads.touch(requester.session).held += len(result.Items)
		d.losses.granted(result.Items, requester.heard.Load())
	}
	requester.updatePayloadSize(result.Leased)
}

// releaseUndelivered releases leases that did not reach their worker. The release does not use up
// one of the task's attempts.
func (d *dispatcher) releaseUndelivered(
	session uint64, leased []task.Leased, why task.RevokeReason,
) {
	if len(leased) == 0 {
		return
	}
	refs := make([]task.LeaseRef, len(leased))
	for i := range leased {
		refs[i] = task.LeaseRef{ID: leased[i].ID, Token: leased[i].Token}
	}
	d.release(session, refs, why)
}

// release returns leased tasks to their queues.
func (d *dispatcher) release(session uint64, refs []task.LeaseRef, why task.RevokeReason) {
	d.endLeases(session, refs, task.OutcomeRelease, why)
}

// endLeases proposes an outcome for leases on behalf of their worker. It does not wait or retry.
func (d *dispatcher) endLeases(
	session uint64, refs []task.LeaseRef, kind task.OutcomeKind, why task.RevokeReason,
) {
	if len(refs) == 0 {
		return
	}
	outcomes := make([]task.Outcome, len(refs))
	for i, ref := range refs {
		outcomes[i] = task.Outcome{
			ID:      ref.ID,
			Token:   ref.Token,
			Kind:    kind,
			Session: session,
			Revoke:  why,
		}
	}
	d.metrics.released.Add(float64(len(refs)))

	commands := []task.Command{&task.Finish{Outcomes: outcomes}}
	d.node.Submit(commands, true /* urgent */, func(_ []task.Result, err error) {
		d.reported(outcomes)
		if err != nil {
			// The leases are released after the worker's next lease list, or when the session ends.
			d.log.Warn("cannot release undelivered leases yet",
				"session", session, "leases", len(refs), "error", err)
		}
	})
}

// touch records that a stream's lease count has changed, so that the count is copied from the state
// machine again. It ignores unary requests. The caller must hold mu.
func (d *dispatcher) touch(requester *leaseRequester) {
	if requester.counted && !requester.touched {
		requester.touched = true
		d.touched = append(d.touched, requester)
	}
}

// recount makes the next applied entry copy a requester's lease count from the state machine.
func (d *dispatcher) recount(requester *leaseRequester) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.touch(requester)
}

// Leadership starts or stops dispatching when this member gains or loses leadership. Losing it ends
// all streams, so that their workers reconnect to the new leader.
func (d *dispatcher) Leadership(leader bool) {
	var cause error
	if !leader {
		cause = node.NotLeader(d.node)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leader = leader && !d.stopped
	if !leader {
		d.endAll(cause)
	}
}

// stop ends all streams and permanently stops dispatching. It is called at shutdown.
func (d *dispatcher) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leader = false
	d.stopped = true
	d.endAll(fault.ErrStopping)
}

// endAll ends every stream and every waiting unary request. The caller must hold mu.
func (d *dispatcher) endAll(cause error) {
	d.ended(nil /* all sessions */)
	d.lost = nil
	clear(d.loads.sessions)

	for _, stream := range d.streams {
		stream.end(cause)
	}
	for requester := range d.requesters {
		if unary := !requester.counted; unary {
			requester.deliver(nil, cause)
		}
		d.drop(requester)
	}
}
