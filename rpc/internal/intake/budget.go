package intake

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/slots"
)

const (
	// freeBytes is the size up to which a buffer or a request's cost is not charged, because it is
	// smaller than the stack of the request's goroutine. Probes and most heartbeats, outcomes and
	// reads therefore never wait.
	freeBytes = 4 << 10
	// overhead estimates the goroutine and stream of a request.
	overhead = 16 << 10
	// smallCost is the largest cost of a small request. Small requests have their own lane, so that
	// they do not wait for large ones.
	smallCost = 128 << 10
	// admitTimeout is how long a complete request waits for memory.
	admitTimeout = 10 * time.Second

	// A sender is slow if it has taken longer than sendGrace plus the time that its bytes take at
	// minSendRate.
	sendGrace   = time.Second
	minSendRate = 1 << 20 // bytes per second
)

var (
	// ErrOverloaded refuses a request for which there is no memory. The request has had no effect.
	ErrOverloaded = fault.Again(fault.New(codes.ResourceExhausted, "overloaded",
		"this member's memory for requests in flight is full: retry, send fewer requests at once, or raise --memory-limit"), 100*time.Millisecond)
	// ErrSlow aborts a request that was still arriving when others needed its memory.
	ErrSlow = fault.Again(fault.New(codes.ResourceExhausted, "overloaded",
		"the request arrived too slowly while this member was short of memory: retry, or send smaller requests"), time.Second)
)

// DefaultSize returns the budget of a process with the given memory limit; math.MaxInt64 means no
// limit.
func DefaultSize(memoryLimit int64) int64 { return min(max(memoryLimit/8, 16<<20), 512<<20) }

// Budget limits the memory of the requests in flight at one member.
type Budget struct {
	shares  [classes]share
	filters *slots.Pool // turns to evaluate a filter
	waiting *slots.Pool // bytes of the requests that wait for such a turn
	schemas schemas
	buffers mem.BufferPool
	used    atomic.Int64
	refused atomic.Uint64
}

// NewBudget returns a budget of size bytes. A request that is larger than its share is admitted
// alone.
func NewBudget(size int64) *Budget {
	var tiers []int
	for n := minBuffer; n <= maxPooled; n *= 2 {
		tiers = append(tiers, n)
	}
	b := &Budget{
		filters: slots.New(int(max(4, size/(16<<20)))), waiting: slots.New(int(max(size/16, 1))), buffers: mem.NewTieredBufferPool(tiers...),
	}
	for c, sixteenths := range [classes]int64{general: 10, reserved: 4, public: 1} {
		s := &b.shares[c]
		part := size / 16 * sixteenths
		s.capacity = int(part / 2)
		s.small = newLane(part / 8)
		s.large = newLane(part / 8 * 3)
		s.maxReceiving = max(4096, int(part/overhead))
	}
	return b
}

// Collectors returns the budget's metrics.
func (b *Budget) Collectors() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_api_request_memory_bytes", Help: "Memory reserved for requests that are being received or handled.",
		}, func() float64 { return float64(b.used.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "rowlock_api_requests_shed_total", Help: "Requests refused or aborted because the memory for requests in flight was full.",
		}, func() float64 { return float64(b.refused.Load()) }),
	}
}

// lane admits complete requests in order of arrival.
type lane struct {
	free *semaphore.Weighted
	size int64
}

func newLane(size int64) lane { return lane{semaphore.NewWeighted(max(size, 1)), max(size, 1)} }

// share is the part of a budget for one class of requests.
type share struct {
	small, large lane
	capacity     int // for the buffers of requests that are not admitted yet
	maxReceiving int

	mu       sync.Mutex // guards the fields below, and Request.account
	buffered int
	// overdrawn is the one request whose buffer does not count, so that a request of any valid size
	// can make progress.
	overdrawn *Request
	// oldest and newest are the ends of the list of requests that are being received.
	oldest, newest *Request
	receiving      int
}

// account is a share's record of a request.
type account struct {
	older, newer *Request
	abort        Aborter // not nil while the request is in the list
	since        time.Time
	buffered     int
	evicted      bool
}

// startReceiving makes a request subject to eviction.
func (s *share) startReceiving(r *Request, abort Aborter) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receiving >= s.maxReceiving {
		s.evict(s.oldest)
	}
	r.abort = abort
	r.since = now
	r.older = s.newest
	if s.newest != nil {
		s.newest.newer = r
	} else {
		s.oldest = r
	}
	s.newest = r
	s.receiving++
}

// stopReceiving returns ErrSlow if the request was evicted. Its Aborter is not called afterwards.
func (s *share) stopReceiving(r *Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.evicted {
		return ErrSlow
	}
	s.unlink(r)
	return nil
}

func (s *share) unlink(r *Request) {
	if r.older != nil {
		r.older.newer = r.newer
	} else {
		s.oldest = r.newer
	}
	if r.newer != nil {
		r.newer.older = r.older
	} else {
		s.newest = r.older
	}
	r.older = nil
	r.newer = nil
	r.abort = nil
	s.receiving--
}

// charge adds n bytes to a request's account. It never waits: requests that wait while holding
// partial buffers could deadlock.
func (s *share) charge(r *Request, n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.evicted {
		return ErrSlow
	}
	limit := s.capacity
	if r.buffered+n > 2*overhead {
		limit -= limit / 4 // the rest is for small requests
	}
	full := func() bool { return s.buffered+n > limit && s.overdrawn != nil && s.overdrawn != r }
	for other := s.oldest; other != nil && full() && time.Since(other.since) > sendGrace; {
		next := other.newer
		if other != r && other.buffered > 0 && other.slow() {
			s.evict(other)
		}
		other = next
	}
	switch {
	case full():
		r.budget.refused.Add(1)
		return ErrOverloaded
	case s.overdrawn == r:
	case s.buffered+n > limit:
		s.overdrawn = r
		s.buffered -= r.buffered
	default:
		s.buffered += n
	}
	r.buffered += n
	r.budget.used.Add(int64(n))
	return nil
}

func (r *Request) slow() bool {
	return time.Since(r.since) > sendGrace+time.Duration(r.received.Load())*time.Second/minSendRate
}

func (s *share) evict(r *Request) {
	r.abort.Abort()
	r.evicted = true
	r.budget.refused.Add(1)
	s.unlink(r)
	s.refundLocked(r)
}

// refund clears the account of a request that is no longer being received.
func (s *share) refund(r *Request) {
	if r.buffered == 0 { // safe without mu, because only its own goroutine changes a request that is not in the list
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refundLocked(r)
}

func (s *share) refundLocked(r *Request) {
	if s.overdrawn == r {
		s.overdrawn = nil
	} else {
		s.buffered -= r.buffered
	}
	r.budget.used.Add(-int64(r.buffered))
	r.buffered = 0
}
