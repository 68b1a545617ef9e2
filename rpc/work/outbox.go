package work

import (
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// outboxBytes is the size of unsent tasks above which a worker is granted no more leases.
	outboxBytes = 8 << 20
	// outboxItems is the number of unsent responses above which the stream stops reading from the
	// worker.
	outboxItems = 1 << 16
)

// outbox buffers data for a worker. Many goroutines add to it, and the stream's sending goroutine
// empties it.
type outbox struct {
	filled  chan struct{} // signalled when there is data to send
	drained chan struct{} // signalled when the outbox has been emptied
	full    atomic.Bool   // set when bytes exceeds outboxBytes, and cleared by sent; no leases are requested meanwhile

	mu     sync.Mutex // guards the fields below
	closed bool
	batch  batch
	bytes  int // size of the tasks that are buffered or being sent
}

// batch is the data that the sender takes from the outbox at one time.
type batch struct {
	welcome    *pb.Welcome
	tasks      []task.Leased
	granted    time.Time // when the first task was granted
	acked      []uint64
	refused    []*pb.Refusal
	revoked    []*pb.Revocation
	stopping   []*pb.StopRequest
	cancelling []*pb.HeldLease
	beat       *pb.BeatAck
	drain      bool
	unresolved []task.Outcome // outcomes that the state machine rejected, but that may be duplicates; see resolveOutcomes
}

func (b *batch) empty() bool {
	return b.welcome == nil && b.beat == nil && !b.drain && len(b.tasks)+len(b.stopping)+len(b.cancelling)+b.responses() == 0
}

func (b *batch) responses() int {
	return len(b.acked) + len(b.refused) + len(b.revoked) + len(b.unresolved)
}

// reset empties the batch and keeps its slices for reuse.
func (b *batch) reset() {
	clear(b.tasks)
	clear(b.refused)
	clear(b.revoked)
	clear(b.unresolved)
	clear(b.stopping)
	*b = batch{
		tasks: b.tasks[:0], acked: b.acked[:0], refused: b.refused[:0], revoked: b.revoked[:0], unresolved: b.unresolved[:0],
		stopping: b.stopping[:0],
	}
}

func newOutbox() *outbox {
	return &outbox{filled: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

// put adds to the outbox, unless it is closed.
func (o *outbox) put(fill func(*batch)) {
	o.mu.Lock()
	if !o.closed {
		fill(&o.batch)
	}
	o.mu.Unlock()
	o.signal()
}

func (o *outbox) signal() {
	select {
	case o.filled <- struct{}{}:
	default:
	}
}

// putTasks adds tasks. It returns false if the outbox is closed.
func (o *outbox) putTasks(tasks []task.Leased) bool {
	if len(tasks) == 0 {
		return true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	if len(o.batch.tasks) == 0 {
		o.batch.granted = time.Now()
	}
	o.batch.tasks = append(o.batch.tasks, tasks...)
	o.bytes += payloadBytes(tasks)
	if o.bytes > outboxBytes {
		o.full.Store(true)
	}
	o.signal()
	return true
}

func payloadBytes(tasks []task.Leased) (n int) {
	for i := range tasks {
		n += tasks[i].Size()
	}
	return n
}

// take swaps the outbox's contents with an empty batch. The tasks count toward outboxBytes until
// they are reported to sent.
func (o *outbox) take(empty *batch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.batch, *empty = *empty, o.batch
	select {
	case o.drained <- struct{}{}:
	default:
	}
}

// sent subtracts the size of tasks that have been sent, and reports whether the outbox has just
// stopped being full.
func (o *outbox) sent(bytes int) (relieved bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.bytes -= bytes
	return o.bytes <= outboxBytes/2 && o.full.Swap(false)
}

// backlogged reports whether more than outboxItems responses are waiting to be sent.
func (o *outbox) backlogged() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.batch.responses() > outboxItems
}

// close returns the remaining contents. Later additions are discarded.
func (o *outbox) close() batch {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	left := o.batch
	o.batch = batch{}
	return left
}
