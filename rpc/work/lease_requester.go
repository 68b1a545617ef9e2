package work

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

const (
	// grantMax limits the tasks that one Lease command requests, so that a worker with a large
	// capacity cannot empty a queue while other workers wait.
	grantMax = 256
	// initialPayloadSize is the payload size that a stream assumes before its first grant. It
	// limits that grant to 32 tasks.
	initialPayloadSize = 256 << 10
	// maxLeasesInFlight limits the Lease commands that one stream has in flight.
	maxLeasesInFlight = 16
)

// leaseRequester requests leases for a worker's session. It represents a Work stream, or one Lease
// or Exchange request.
type leaseRequester struct {
	session uint64
	queues  []string
	kinds   []string // empty means all kinds
	pool    string
	labels  []task.Label
	// requestID makes each Lease command of a request idempotent. It may be empty.
	requestID string
	// owner scopes requestID to the session, so that workers with the same token or without one
	// never get each other's leases.
	owner string
	// replayed is set when a replayed response delivers tasks.
	replayed atomic.Bool
	// heard is when the request, or the stream's last message, arrived; see lossLedger.
	heard atomic.Uint64
	// emptyCompanion is set if its last companion command leased nothing, for example because of a
	// sticky key or the worker's limit for the queue. Such a worker stays idle, and would otherwise
	// attract every companion.
	emptyCompanion atomic.Bool
	// counted is set for streams. Their capacity applies to all leases of the session, so held
	// follows the state machine's count.
	counted bool
	// deliver passes tasks to the worker. It runs on the apply goroutine and must not block. It
	// returns false if the stream or request has ended.
	deliver func(tasks []task.Leased, err error) bool
	// full is set while the stream's outbox is full. It is nil for a unary request.
	full *atomic.Bool

	// Guarded by dispatcher.mu.
	capacity    int  // number of leases that the worker wants to hold
	held        int  // number of leases that it holds
	freeing     int  // held leases whose outcomes are in flight
	requested   int  // leases requested by the commands in flight
	inFlight    int  // Lease commands in flight
	rounds      int  // Lease commands created so far
	payloadSize int  // estimated bytes per task; see updatePayloadSize
	missed      bool // see sweep
	replaying   bool // the last result was replayed, so the original request may have been granted tasks by its next command
	queued      bool // is in dispatcher.dirty
	touched     bool // is in dispatcher.touched
	retired     bool // requests no more leases
	concluded   bool // the result that ends a Lease request has arrived, and is being delivered or has been

	cachedProfile profile // see leaseRequester.profile

	load         *sessionLoad // nil until the requester is added to the dispatcher
	waitLists    []*waitList
	starvedUntil uint64 // see starved
}

func newLeaseRequester(s *task.Session, deliver func([]task.Leased, error) bool) *leaseRequester {
	t := &leaseRequester{session: s.ID, kinds: s.Kinds, pool: s.Pool, labels: s.Labels, deliver: deliver, payloadSize: outboxBytes / grantMax}
	for _, q := range s.Queues {
		t.queues = append(t.queues, q.Queue)
	}
	return t
}

// available returns the number of leases that the next command may request. Outcomes in flight
// count as free capacity, because a command that is proposed now follows them in the log. All
// commands in flight together request about outboxBytes at most.
func (t *leaseRequester) available() int {
	if t.retired || t.inFlight >= t.maxInFlight() || (t.full != nil && t.full.Load()) {
		return 0
	}
	return min(t.capacity-t.held+t.freeing-t.requested, grantMax, max(outboxBytes/t.payloadSize, 1)-t.requested)
}

// updatePayloadSize estimates the size of future tasks from a grant. The estimate starts high and
// falls by at most half per grant, so that the next grant is unlikely to exceed outboxBytes by
// much.
func (t *leaseRequester) updatePayloadSize(granted []task.Leased) {
	if n := len(granted); n > 0 {
		t.payloadSize = max(payloadBytes(granted)/n, t.payloadSize/2, 1)
	}
}

// maxInFlight returns the limit on Lease commands in flight. It is 1 for a unary request, which
// returns with the first result that has tasks.
func (t *leaseRequester) maxInFlight() int {
	if t.counted {
		return maxLeasesInFlight
	}
	return 1
}

// accepts reports whether the worker accepts an arrival's kind, and has the labels that it requires.
func (t *leaseRequester) accepts(a *arrival) bool {
	if !TakesKind(t.kinds, a.kind) {
		return false
	}
	worker := task.Session{Pool: t.pool, Labels: t.labels}
	return worker.Satisfies(a.require)
}

// TakesKind reports whether a worker that declared kinds accepts kind. An empty list accepts every
// kind.
func TakesKind(kinds []string, kind string) bool {
	return len(kinds) == 0 || slices.Contains(kinds, kind)
}

// requestLeases returns a command that requests n more leases, and counts it as in flight.
func (t *leaseRequester) requestLeases(n int) task.Command {
	t.addRequested(n)
	t.inFlight++
	t.rounds++
	lease := &task.Lease{Session: t.session, Max: uint32(n)}
	if t.requestID == "" {
		return lease
	}
	return &task.Request{ID: message.RequestPart(t.requestID, t.rounds-1), Owner: t.owner, Command: lease}
}

func (t *leaseRequester) addRequested(n int) {
	t.requested += n
	if t.load != nil {
		t.load.requested += n
	}
}

// ask appends a command that requests up to n leases, if t has capacity for any.
func (t *leaseRequester) ask(asks []leaseProposal, n int, source *waitList) []leaseProposal {
	n = min(n, t.available())
	if n <= 0 {
		return asks
	}
	if source != nil {
		source.requested += n
	}
	return append(asks, leaseProposal{t, n, t.requestLeases(n), source})
}

// look returns the number of pending tasks that t could lease, and notes whether it is starved. If
// a result may already be recorded for its request, that is at least its capacity.
func (t *leaseRequester) look(state task.View, mayBeRecorded bool) int {
	pending := int(min(state.PendingFor(t.session), math.MaxInt32))
	if mayBeRecorded {
		pending = max(pending, t.capacity)
	}
	t.starvedUntil = 0
	if pending == 0 {
		t.starve()
	}
	return pending
}

// starved reports whether t has found no task, and none has become pending in its queues since.
func (t *leaseRequester) starved() bool { return t.wakeups() < t.starvedUntil }

func (t *leaseRequester) starve() { t.starvedUntil = t.wakeups() + 1 }

func (t *leaseRequester) wakeups() (n uint64) {
	for _, l := range t.waitLists {
		n += l.wakeups
	}
	return n
}
