package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// session is a producer's registration with the servers. They apply each sequence number once, and
// keep the responses from acked_below on for retries (Raft dissertation, 6.3).
type session struct {
	id uint64

	mu      sync.Mutex // guards the fields below
	next    uint64
	unacked []uint64 // sequences in flight, ascending
}

// begin assigns the next sequence.
func (s *session) begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next++
	s.unacked = append(s.unacked, s.next)
	return s.next
}

// end records that a sequence will not be retried.
func (s *session) end(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, ok := slices.BinarySearch(s.unacked, sequence); ok {
		s.unacked = slices.Delete(s.unacked, i, i+1)
	}
}

// ackedBelow returns the lowest sequence that may still be retried.
func (s *session) ackedBelow() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unacked) > 0 {
		return s.unacked[0]
	}
	return s.next + 1
}

// sessions hands out the current session and opens a new one when there is none.
type sessions struct {
	name string
	pool *pool

	opening longlock.Mutex // held while a session is being opened
	current atomic.Pointer[session]
}

// get returns the session, opening it if necessary.
func (s *sessions) get(ctx context.Context) (*session, *Error) {
	s.opening.Lock()
	defer s.opening.Unlock()
	if current := s.peek(); current != nil {
		return current, nil
	}
	var resp rowlockv1.OpenProducerResponse
	req := &rowlockv1.OpenProducerRequest{Name: s.name}
	if _, e := s.pool.once(ctx, s.pool.current.Load(), rowlockv1.TaskService_OpenProducer_FullMethodName, req, &resp); e != nil {
		return nil, e
	}
	opened := &session{id: resp.GetProducerId()}
	s.current.Store(opened)
	return opened, nil
}

// peek returns the session without waiting, or nil if none is open.
func (s *sessions) peek() *session { return s.current.Load() }

// forget drops a session that the servers no longer know.
func (s *sessions) forget(old *session) { s.current.CompareAndSwap(old, nil) }
