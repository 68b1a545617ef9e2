package raftfsm

import (
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raft replicates to a follower in one of two modes: one request at a time (transport.go), or
// through a pipeline, which sends requests without waiting for earlier responses. This file wraps
// the pipeline of raft's NetworkTransport:
//
//	requests:   raft -> AppendEntries -> send -> inner pipeline -> follower
//	responses:  raft <- Consumer <- relay <- inner pipeline <- follower
//
// The wrapper limits the number and size of the unacknowledged requests, and drops commit index
// updates (requests without entries) that the follower does not need. It passes each request and
// response through the same checks as the other mode: transport.outgoing and transport.incoming.

const (
	// maxAppendEntries is the most entries that raft puts in one request.
	maxAppendEntries = 64
	// maxRequestBytes bounds the total size of the entries in one request, which the follower holds
	// in memory until it is complete.
	maxRequestBytes = 4 << 20
	// maxPipelined and maxPipelinedBytes bound the unacknowledged requests to one follower. The one
	// request beyond maxInFlight is for a commit index update.
	maxPipelined      = maxInFlight + 1
	maxPipelinedBytes = 2 * maxRequestBytes
	// repeatInterval is how often an idle leader repeats a request that tells a follower nothing
	// new.
	repeatInterval = time.Second
	// drainTimeout is how long a closing pipeline waits for outstanding responses.
	drainTimeout = 250 * time.Millisecond
)

var errLagging = errors.New("the follower is too far behind for pipelining")

// pipeline sends requests to a follower without waiting for earlier responses.
//
// raft stops reading responses after the first rejection but keeps sending, so raft's own pipeline
// fills up and blocks the sender forever (raft#612). This wrapper never lets raft's pipeline fill.
// Senders wait in the wrapper instead, and the first rejection or error fails the waiting senders,
// after which raft falls back to one request at a time.
type pipeline struct {
	transport *transport
	id        raft.ServerID // the follower
	inner     raft.AppendPipeline
	responses chan raft.AppendFuture // from relay to raft

	requests atomic.Int64  // number of unacknowledged requests
	bytes    atomic.Int64  // size of their entries
	freed    chan struct{} // signaled when a request is acknowledged

	// These fields are used only by the goroutine that calls AppendEntries.
	last      raft.AppendFuture // future of the last request that was sent
	skipped   bool              // whether dropWhileBusy dropped raft's latest request
	update    commitUpdate      // the last request without entries that was sent
	updatedAt time.Time         // when it was sent

	closing   chan struct{} // closed when raft reads no more responses
	aborted   chan struct{} // closed when outstanding responses are no longer awaited
	ended     chan struct{} // closed when relay has returned
	closeOnce sync.Once
}

// commitUpdate describes a request without entries. If two are equal, the second tells the follower
// nothing new.
type commitUpdate struct {
	previous uint64 // the request's PrevLogEntry
	commit   uint64 // the commit index that it carries
	// failures is the value of transport.failures. After a failure, a follower may have restarted
	// and lost its commit index.
	failures uint64
}

// AppendEntriesPipeline implements raft.Transport. It refuses a pipeline to a follower that lags.
//
// A pipeline sends one request per new entry or commit timeout, so such a follower catches up
// faster without a pipeline. raft asks for a pipeline again after every successful request.
func (t *transport) AppendEntriesPipeline(
	id raft.ServerID, target raft.ServerAddress,
) (raft.AppendPipeline, error) {
	if t.lags(id) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}

	p := &pipeline{
		transport: t,
		id:        id,
		inner:     inner,
		responses: make(chan raft.AppendFuture),
		freed:     make(chan struct{}, 1),
		closing:   make(chan struct{}),
		aborted:   make(chan struct{}),
		ended:     make(chan struct{}),
	}
	if started := t.spawn(p.relay); !started {
		return nil, errors.Join(raft.ErrTransportShutdown, inner.Close())
	}
	return p, nil
}

// lags reports whether a follower lacks more than half of the entries that fit in one request.
func (t *transport) lags(id raft.ServerID) bool {
	if t.receiver.raft == nil {
		return false
	}
	node := t.receiver.raft.Load()
	_, index, _ := t.lastAccepted(id)
	return node == nil || index+maxAppendEntries/2 < node.LastIndex()
}

// AppendEntries implements raft.AppendPipeline. It blocks while the pipeline is full. A large
// request is sent in parts (see split). Consumer delivers a future for each part, and the result is
// the future of the last part.
func (p *pipeline) AppendEntries(
	args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse,
) (_ raft.AppendFuture, err error) {
	if len(args.Entries) >= maxAppendEntries {
		return nil, errLagging // raft has filled the request, so more entries may be waiting
	}
	if dropped := p.dropWhileBusy(args) || p.redundant(args); dropped {
		return p.last, nil
	}

	for part := range split(args) {
		p.last, err = p.send(part)
		if err != nil {
			return nil, err
		}
	}
	return p.last, nil
}

// dropWhileBusy decides whether to drop a request that only updates the commit index, which it does
// while earlier requests are unacknowledged. It records the decision in p.skipped. Such updates
// must not fill the pipeline ahead of entries, and raft repeats them every commit timeout.
func (p *pipeline) dropWhileBusy(args *raft.AppendEntriesRequest) bool {
	repeated := p.skipped
	p.skipped = len(args.Entries) == 0 && p.requests.Load() > 0
	if p.skipped && repeated {
		// During a leadership transfer, raft sends such updates in a loop until the follower has
		// caught up.
		time.Sleep(time.Millisecond)
	}
	return p.skipped
}

// redundant reports whether to drop a request that only repeats the last commit index update. raft
// sends one every commit timeout, which would keep an idle follower awake. A new commit index is
// never delayed. An update that is not dropped is recorded in p.update, for comparison with the
// next one.
func (p *pipeline) redundant(args *raft.AppendEntriesRequest) bool {
	if len(args.Entries) > 0 {
		return false
	}

	now := time.Now()
	update := commitUpdate{
		previous: args.PrevLogEntry,
		commit:   p.transport.commitIndex(args),
		failures: p.transport.failures.Load(),
	}
	sentRecently := update == p.update && now.Sub(p.updatedAt) < repeatInterval
	// A caller that waits for an acknowledgment needs the response to the repeated update.
	if sentRecently && p.transport.awaitingAcks.Load() == 0 {
		return true
	}

	p.update = update
	p.updatedAt = now
	return false
}

// send waits until the pipeline has room for a request, and sends it.
func (p *pipeline) send(args *raft.AppendEntriesRequest) (raft.AppendFuture, error) {
	size := int64(sizeOf(args.Entries))
	for p.full(size) {
		select {
		case <-p.freed:
		case <-p.ended:
			return nil, raft.ErrPipelineShutdown
		}
	}

	request, err := p.transport.outgoing(p.id, args)
	if err != nil {
		return nil, err
	}
	p.requests.Add(1)
	p.bytes.Add(size)
	future, err := p.inner.AppendEntries(request, new(raft.AppendEntriesResponse))
	if err != nil {
		p.release(request)
	}
	return future, err
}

// full reports whether a request of this size must wait. A follower syncs each request separately,
// so a pipeline that is deeper than necessary only keeps raft from batching.
func (p *pipeline) full(size int64) bool {
	requests := p.requests.Load()
	if requests > p.transport.inFlight.Load() {
		return true
	}
	// An empty pipeline accepts a request of any size.
	return requests > 0 && p.bytes.Load()+size > maxPipelinedBytes
}

// release frees the room that a request took, and wakes the goroutine that waits for it.
func (p *pipeline) release(request *raft.AppendEntriesRequest) {
	p.bytes.Add(-int64(sizeOf(request.Entries)))
	p.requests.Add(-1)
	select {
	case p.freed <- struct{}{}:
	default:
	}
}

// relay checks responses and passes them to raft, up to and including the first that is not a
// success.
func (p *pipeline) relay() {
	defer close(p.ended)
	defer func() { _ = p.inner.Close() }() // fails a send that is in progress

	for {
		var future raft.AppendFuture
		select {
		case future = <-p.inner.Consumer():
		case <-p.aborted:
			return
		case <-p.transport.closed:
			return
		}

		accepted := p.checkResponse(future)
		select {
		case p.responses <- future:
		case <-p.closing:
		case <-p.transport.closed:
		}
		if !accepted {
			return
		}
		p.release(future.Request())
	}
}

// checkResponse waits for the response to a request, records it, and reports whether the follower
// accepted the request.
func (p *pipeline) checkResponse(future raft.AppendFuture) (accepted bool) {
	err := future.Error()
	request := future.Request()
	response := future.Response()
	if err == nil {
		err = p.transport.incoming(p.id, request, response, future.Start())
	}
	if err != nil {
		// raft ignores a future's error, but treats an empty response as a rejection.
		*response = raft.AppendEntriesResponse{}
	}
	return response.Success && response.Term == request.Term
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline. It waits briefly for outstanding responses, because closing
// the connection can discard requests that the follower has not read, such as the entry that
// removes it from the cluster.
func (p *pipeline) Close() error {
	p.closeOnce.Do(func() {
		close(p.closing)
		p.drain()
		close(p.aborted)
		<-p.ended
	})
	return nil
}

// drain waits until all requests are acknowledged, for at most drainTimeout.
func (p *pipeline) drain() {
	timeout := time.After(drainTimeout)
	for p.requests.Load() > 0 {
		select {
		case <-p.freed:
		case <-p.ended:
			return
		case <-timeout:
			return
		}
	}
}

// split yields consecutive requests of at most maxRequestBytes that together equal request. raft
// limits requests only by their number of entries.
func split(request *raft.AppendEntriesRequest) iter.Seq[*raft.AppendEntriesRequest] {
	return func(yield func(*raft.AppendEntriesRequest) bool) {
		rest := *request
		for {
			count := entriesInRequest(rest.Entries)
			if count == len(rest.Entries) {
				yield(&rest)
				return
			}

			last := rest.Entries[count-1]
			part := rest
			part.Entries = rest.Entries[:count]
			part.LeaderCommitIndex = min(rest.LeaderCommitIndex, last.Index)
			if !yield(&part) {
				return
			}

			rest.Entries = rest.Entries[count:]
			rest.PrevLogEntry = last.Index
			rest.PrevLogTerm = last.Term
		}
	}
}

// entriesInRequest returns how many of the leading entries fit in maxRequestBytes. The first entry
// always counts, whatever its size.
func entriesInRequest(entries []*raft.Log) int {
	size := 0
	for i, entry := range entries {
		size += len(entry.Data)
		if size > maxRequestBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}
