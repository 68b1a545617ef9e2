package intake

import (
	"context"
	"errors"
	"io"
	"math/bits"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

const (
	// Buffers up to maxPooled are reused, and their sizes are powers of two.
	minBuffer = 256
	maxPooled = 1 << 20

	// A request is charged costPerByte times its size, for the copies from the buffer to the log
	// entry, and costPerWeight times its decoded elements, which handlers convert to commands and
	// results.
	costPerByte   = 8
	costPerWeight = 3
)

// An Aborter interrupts the reading of a request. Abort is called from another goroutine, and must
// not block.
type Aborter interface{ Abort() }

// Request holds the memory of one request message. Release must be called when it has been handled.
// It is not safe for concurrent use.
type Request struct {
	account
	budget   *Budget
	received atomic.Int64 // bytes
	buffer   *[]byte

	admittedBy *semaphore.Weighted
	units      int64 // taken from admittedBy
	cost       int64 // bytes

	filtering bool      // it holds a turn to evaluate a filter
	team      task.Team // the holder of that turn
}

// NewRequest returns a request that holds no memory yet.
func (b *Budget) NewRequest() *Request { return &Request{budget: b} }

// Release returns the request's memory to the budget. It may be called more than once.
func (r *Request) Release() {
	if r.admittedBy != nil {
		r.admittedBy.Release(r.units)
		r.budget.used.Add(-r.cost)
		r.admittedBy = nil
	}
	if r.filtering {
		r.budget.filters.Release(r.team, 1)
		r.budget.used.Add(-r.cost)
		r.filtering = false
	}
}

func tooLarge(limit int) error {
	return fault.New(codes.InvalidArgument, "too_large",
		"the request is too large (limit %d bytes for this method): %s", limit, fault.ShrinkRequest)
}

// readAll reads up to limit bytes. The expected size, if positive, only keeps the last buffer from
// being larger than necessary.
func (r *Request) readAll(s *share, from io.Reader, expected, limit int) ([]byte, error) {
	var buffer []byte
	for n := 0; ; {
		if n == len(buffer) {
			size := min(max(4*n, freeBytes), limit+1)
			if expected > 0 && expected >= n {
				size = min(size, expected+1) // one more byte, to read io.EOF
			}
			if err := r.grow(s, buffer, size); err != nil {
				return nil, err
			}
			buffer = *r.buffer
		}
		read, err := from.Read(buffer[n:])
		n += read
		r.received.Store(int64(n))
		switch {
		case n > limit:
			return nil, tooLarge(limit)
		case errors.Is(err, io.EOF):
			return buffer[:n], nil
		case err != nil:
			return nil, err
		}
	}
}

// grow replaces the full buffer old by one of at least size bytes.
func (r *Request) grow(s *share, old []byte, size int) error {
	if size <= maxPooled {
		size = max(1<<bits.Len(uint(size-1)), minBuffer)
	}
	if size > freeBytes {
		if err := s.charge(r, size-len(old)); err != nil {
			return err
		}
	}
	var next *[]byte
	if size <= maxPooled {
		next = r.budget.buffers.Get(size)
	} else {
		buffer := make([]byte, size)
		next = &buffer
	}
	copy(*next, old)
	r.freeBuffer()
	r.buffer = next
	return nil
}

func (r *Request) freeBuffer() {
	if r.buffer != nil && len(*r.buffer) <= maxPooled {
		r.budget.buffers.Put(r.buffer)
	}
	r.buffer = nil
}

// finishDecoding frees the encoded message.
func (r *Request) finishDecoding(p policy) {
	r.freeBuffer()
	r.budget.shares[p.class].refund(r)
	if p.longLived {
		r.Release()
	}
}

// admit waits for the memory to decode and handle a message of the given encoded size and weight.
func (r *Request) admit(ctx context.Context, s *share, size, weight int) error {
	cost := int64(costPerByte*size + costPerWeight*weight)
	if cost <= freeBytes {
		return nil
	}
	l := s.small
	if cost > smallCost {
		l = s.large
	}
	return r.acquire(ctx, s, l.free, min(cost, l.size), cost)
}

// acquire takes units from a semaphore. Waiting is charged to the share, which bounds the length of
// the queue.
func (r *Request) acquire(ctx context.Context, s *share, from *semaphore.Weighted, units, cost int64) error {
	if !from.TryAcquire(units) {
		if err := s.charge(r, overhead); err != nil {
			return err
		}
		wait, cancel := context.WithTimeout(ctx, admitTimeout)
		defer cancel()
		if err := from.Acquire(wait, units); err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			r.budget.refused.Add(1)
			return ErrOverloaded
		}
	}
	r.admittedBy = from
	r.units = units
	r.cost = cost
	r.budget.used.Add(cost)
	return nil
}
