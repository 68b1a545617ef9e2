package raftfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/store"
)

// The keys that raft writes for a vote, in this order.
const keyTerm, keyVoteTerm, keyCandidate = "CurrentTerm", "LastVoteTerm", "LastVoteCand"

// votesPerElection is the number of consecutive votes that fit in an election timeout: the
// candidate's, a voter's, and one as a margin.
const votesPerElection = 3

// votes is raft's stable store. It combines the three writes of a vote into one, and keeps the
// election timeout long enough for them.
//
// A term is on disk before this member campaigns in it, votes in it, or accepts entries or a
// snapshot in it. A term that the member has only heard of commits it to nothing, and stays in
// memory: forgetting it in a crash is the same as never having received the message.
type votes struct {
	log     *raftLog
	address []byte        // this member as a candidate
	timeout time.Duration // RaftConfig.ElectionTimeout
	raft    atomic.Pointer[raft.Raft]
	started chan struct{} // closed when raft is set

	voteTerm uint64 // term of the vote that raft is about to complete; used only by raft's main goroutine

	mu      longlock.Mutex // held during a write; guards last
	last    ballot         // the last one that this process wrote
	term    atomic.Uint64  // the term on disk, which never decreases
	writing atomic.Bool

	timing  sync.Mutex    // guards slowest
	slowest time.Duration // the slowest vote since this member last had a leader
}

// ballot is a term, and this member's vote in it unless candidate is nil.
type ballot struct {
	term      uint64
	candidate []byte
}

func newVotes(log *raftLog, address string, timeout time.Duration) *votes {
	return &votes{log: log, address: []byte(address), timeout: timeout, started: make(chan struct{})}
}

// observe connects the store to raft.
func (v *votes) observe(r *raft.Raft) {
	v.raft.Store(r)
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			v.fitTimeout(0)
		}
		return false
	}))
	v.fitTimeout(0)
	close(v.started)
}

func (v *votes) Get(key []byte) ([]byte, error) { return v.log.Get(key) }

func (v *votes) GetUint64(key []byte) (uint64, error) { return v.log.GetUint64(key) }

func (v *votes) SetUint64(key []byte, term uint64) error {
	switch r := v.raft.Load(); {
	case string(key) == keyVoteTerm:
		v.voteTerm = term
	case string(key) != keyTerm:
		return fmt.Errorf("unknown raft key %q", key)
	case r == nil: // raft rewrites its term when it starts, which measures the disk before the first election
		v.mustWrite(ballot{term: term})
	case r.State() == raft.Candidate && term > v.term.Load(): // its vote for itself follows
		v.mustWrite(ballot{term, v.address})
	}
	return nil
}

func (v *votes) Set(key, candidate []byte) error {
	if string(key) != keyCandidate {
		return fmt.Errorf("unknown raft key %q", key)
	}
	v.mustWrite(ballot{v.voteTerm, candidate})
	return nil
}

// mustWrite never returns if the write fails, because raft would panic.
func (v *votes) mustWrite(b ballot) {
	if v.write(b) != nil {
		v.log.halt()
	}
}

// write stores a ballot unless it is on disk already. It waits for free space until the node stops.
func (v *votes) write(b ballot) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	term := max(b.term, v.term.Load())
	values := []store.LogValue{{Key: []byte(keyTerm), Value: binary.BigEndian.AppendUint64(nil, term)}}
	if b.candidate != nil && (b.term != v.last.term || !bytes.Equal(b.candidate, v.last.candidate)) {
		// The vote's term comes last, so that a partial write cannot give this term's vote to the
		// previous candidate.
		values = append(values, store.LogValue{Key: []byte(keyCandidate), Value: b.candidate},
			store.LogValue{Key: []byte(keyVoteTerm), Value: binary.BigEndian.AppendUint64(nil, b.term)})
	} else if term == v.term.Load() {
		return nil
	}
	v.writing.Store(true)
	defer v.writing.Store(false)
	return v.log.write(0, func() error {
		start := time.Now()
		v.log.beforeWrite()
		if err := v.log.SetAll(values...); err != nil {
			return err
		}
		v.last = b
		v.term.Store(term)
		v.fitTimeout(time.Since(start))
		return nil
	})
}

// fitTimeout records how long a vote took, on this member or another, and sets raft's election
// timeout. The timeout is reset whenever this member knows a leader, so that one stalled write does
// not slow down later elections.
func (v *votes) fitTimeout(took time.Duration) {
	v.timing.Lock()
	defer v.timing.Unlock()
	v.slowest = max(v.slowest, min(took, raftTimeout))
	r := v.raft.Load()
	if r == nil {
		return
	}
	if _, leader := r.LeaderWithID(); leader != "" {
		v.slowest = 0
	}
	c := r.ReloadableConfig()
	c.ElectionTimeout = max(v.timeout, votesPerElection*v.slowest)
	_ = r.ReloadConfig(c) // a timeout of at least the configured one is valid
}

// storeTerm returns once the term on disk is at least the given one.
func (t *transport) storeTerm(term uint64) error {
	v := t.receiver.votes
	if v == nil || term <= v.term.Load() {
		return nil
	}
	select {
	case <-v.started: // the stored term is unknown until then
		return v.write(ballot{term: term})
	case <-t.closed:
		return raft.ErrTransportShutdown
	}
}

// leaderTerm returns the term of a leader's request, and 0 for any other request.
func leaderTerm(request any) uint64 {
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		return q.Term
	case *raft.InstallSnapshotRequest:
		return q.Term
	}
	return 0
}
