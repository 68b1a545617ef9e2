package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/task"
)

const (
	// raftTimeout bounds the I/O of one Raft message.
	raftTimeout = 10 * time.Second
	// pooledConns is the number of idle connections that are kept to each other member.
	pooledConns = 3
)

// transport carries Raft messages, and ensures that each response comes from the server that the request was meant for.
//
// raft identifies servers by ID, but its NetworkTransport dials an address and accepts a response from any server that listens there. A
// server that lost its disk restarts at its old address with an empty log. If its vote counted for its previous incarnation, it could help
// elect a leader that lacks entries which that incarnation had acknowledged, and committed writes would be lost. Two rules prevent this:
//
//   - A request names its target server, and every other server rejects it. The target's ID travels in the deprecated Leader or Candidate
//     field. raft reads those fields only if the RPC header has no address, and headers have had one since raft 1.3.
//   - A response names its sender in the RPC header. A response from any server but the target is treated as an error.
//
// Versions that predate feature level 4 neither name a target nor check it. Their responses still name the sender, so the second rule
// covers them. See receiver for how their requests are handled.
type transport struct {
	*raft.NetworkTransport
	receiver      *receiver
	appendSeconds prometheus.Observer // seconds until a follower acknowledges entries
	inFlight      atomic.Int64        // number of entries that the proposer replicates at a time

	requests chan raft.RPC // incoming requests for raft
	closed   chan struct{}
	closing  sync.Once
	wg       sync.WaitGroup

	heartbeats sync.RWMutex // read-locked while raft handles a heartbeat

	mu    sync.Mutex // guards peers
	peers map[raft.ServerID]*peer
	acks  chan struct{} // signaled when a peer accepts an AppendEntries request
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

// peer holds the information that this server has gathered from another server's responses.
type peer struct {
	accepted    time.Time // when the peer last accepted a replication request or a snapshot
	index       uint64    // last log index that the peer is known to have
	term        uint64    // latest term in which the peer accepted this server as leader
	ackedSentAt time.Time // send time of the latest request that the peer accepted in that term

	responded time.Time // when the peer last responded to AppendEntries, in any term

	nextProbe *leadershipProbe // sent after the outstanding probe returns; may be nil
	probing   bool
}

var (
	errOtherServer = errors.New("a different server responds at its address")
	errDiskStalled = errors.New("the leader's disk is stalled; withholding heartbeats to trigger an election")
)

// newTransport returns a transport that runs the Raft protocol over the stream layer s.
func newTransport(s *stream.Layer, r *receiver, appended prometheus.Observer, logger *slog.Logger) *transport {
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:          s,
			MaxPool:         pooledConns,
			MaxRPCsInFlight: maxPipelined + 2, // raft's queues hold two fewer and must never fill; see pipeline
			Timeout:         raftTimeout,
			Logger:          newRaftLogger(logger),
		}),
		receiver:      r,
		appendSeconds: appended,
		requests:      make(chan raft.RPC),
		closed:        make(chan struct{}),
		peers:         map[raft.ServerID]*peer{},
		acks:          make(chan struct{}, 1),
	}
	t.wg.Go(t.receive)
	return t
}

// targetPrefix marks a field that holds the target's server ID. Older versions put an address in the field, and an address never contains a
// space.
const targetPrefix = "for "

func encodeTarget(id raft.ServerID) []byte { return []byte(targetPrefix + string(id)) }

// targetField returns the field of request that names its target server, or nil if the request type has no such field.
func targetField(request any) *[]byte {
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		return &q.Leader //nolint:staticcheck // neither raft nor older versions read this deprecated field
	case *raft.RequestVoteRequest:
		return &q.Candidate //nolint:staticcheck // as above
	case *raft.InstallSnapshotRequest:
		return &q.Leader
	}
	return nil
}

// decodeTarget returns the server ID in field, and reports whether the field holds one.
func decodeTarget(field []byte) (raft.ServerID, bool) {
	id, ok := strings.CutPrefix(string(field), targetPrefix)
	return raft.ServerID(id), ok
}

// checkResponder returns an error unless the response header h names the server id.
func checkResponder(id raft.ServerID, h raft.RPCHeader) error {
	if string(h.ID) != string(id) {
		return fmt.Errorf("%w: %q, not %q", errOtherServer, h.ID, id)
	}
	return nil
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for part := range split(args) {
		request, err := t.outgoing(id, part)
		if err != nil {
			return err
		}
		var response raft.AppendEntriesResponse
		sent := time.Now()
		if err := t.NetworkTransport.AppendEntries(id, target, request, &response); err != nil {
			t.awaitFollower(raft.Server{ID: id, Address: target}, request)
			return err
		}
		if err := t.incoming(id, request, &response, sent); err != nil {
			return err
		}
		if *resp = response; !response.Success {
			break
		}
	}
	return nil
}

// outgoing returns a copy of an AppendEntries request that is ready to send, pipelined or not. The copy names its target, and its commit
// index covers only entries that are on this member's disk (see logTail).
//
// It fails while a write to the leader's log is stalled. raft would continue to send heartbeats (raft#503), so the followers would never
// elect a leader that can make progress.
func (t *transport) outgoing(id raft.ServerID, args *raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	if l := t.receiver.log; l != nil && l.speed.hangs() {
		return nil, errDiskStalled
	}
	request := *args
	*targetField(&request) = encodeTarget(id)
	if l := t.receiver.log; l != nil {
		request.LeaderCommitIndex = l.tail.clampToWritten(args.LeaderCommitIndex)
	}
	return &request, nil
}

// incoming checks and records the response to an AppendEntries request, pipelined or not.
func (t *transport) incoming(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time) error {
	if err := checkResponder(id, resp.RPCHeader); err != nil {
		return err
	}
	now, accepted := time.Now(), resp.Success && resp.Term == args.Term
	t.mu.Lock()
	p := t.peer(id)
	p.responded = now // Record rejections too, because raft learns of a follower's later term only from a replication request.
	if accepted {
		p.acknowledge(args, sent, now)
	}
	t.mu.Unlock()
	if !accepted {
		return nil
	}
	if len(args.Entries) > 0 {
		t.appendSeconds.Observe(now.Sub(sent).Seconds())
	}
	select {
	case t.acks <- struct{}{}:
	default:
	}
	return nil
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	request := *args
	*targetField(&request) = encodeTarget(id)
	var response raft.RequestVoteResponse
	err := t.NetworkTransport.RequestVote(id, target, &request, &response)
	if err == nil {
		err = checkResponder(id, response.RPCHeader)
	}
	if err != nil {
		return err
	}
	*resp = response
	return nil
}

// RequestPreVote implements raft.WithPreVote. The request has no field for its target. That is safe because a pre-vote changes no state on
// the server that receives it.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	var response raft.RequestPreVoteResponse
	err := t.NetworkTransport.RequestPreVote(id, target, args, &response)
	if err == nil {
		err = checkResponder(id, response.RPCHeader)
	}
	if err != nil {
		return err
	}
	*resp = response
	return nil
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.verifyIdentity(id, target, args.RPCHeader); err != nil {
		return err
	}
	request := *args
	*targetField(&request) = encodeTarget(id)
	err := t.NetworkTransport.InstallSnapshot(id, target, &request, resp, data)
	if err == nil && resp.Success {
		t.recordSnapshot(id, args.LastLogIndex)
	}
	return err
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if err := t.verifyIdentity(id, target, args.RPCHeader); err != nil {
		return err
	}
	return t.NetworkTransport.TimeoutNow(id, target, args, resp)
}

// verifyIdentity checks that the server at target has the given ID. It precedes InstallSnapshot and TimeoutNow, whose responses cannot be
// relied on to name their sender. It sends an AppendEntries request of term 0, which every server rejects as stale without changing its
// state.
func (t *transport) verifyIdentity(id raft.ServerID, target raft.ServerAddress, self raft.RPCHeader) error {
	return t.AppendEntries(id, target, &raft.AppendEntriesRequest{RPCHeader: self}, &raft.AppendEntriesResponse{})
}

// acknowledge records that the peer has accepted this server as the leader of its term.
func (p *peer) acknowledge(q *raft.AppendEntriesRequest, sent, now time.Time) {
	if q.Term > p.term || q.Term == p.term && sent.After(p.ackedSentAt) {
		p.term, p.ackedSentAt = q.Term, sent
	}
	if last := q.PrevLogEntry + uint64(len(q.Entries)); last > 0 {
		p.accepted, p.index = now, last
	}
}

// recordSnapshot records that a server has installed this member's snapshot at index.
func (t *transport) recordSnapshot(id raft.ServerID, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peer(id)
	p.accepted, p.index = time.Now(), index
}

// peer returns the record for a server, and creates it if necessary. The caller must hold t.mu.
func (t *transport) peer(id raft.ServerID) *peer {
	p := t.peers[id]
	if p == nil {
		p = &peer{}
		t.peers[id] = p
	}
	return p
}

// lastAccepted returns when a server last accepted a replication request or a snapshot from this member, and the last log index that it is
// known to have. ok is false if it has accepted neither since this process started.
//
// raft sends a replication request, with or without entries, every commit timeout, so the time for a healthy follower is at most a few
// commit timeouts old. Heartbeats do not count, because a member that cannot write still responds to them.
func (t *transport) lastAccepted(id raft.ServerID) (at time.Time, index uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[id]
	if p == nil || p.accepted.IsZero() {
		return at, 0, false
	}
	return p.accepted, p.index, true
}

// Close implements raft.WithClose.
func (t *transport) Close() error {
	var err error
	t.closing.Do(func() {
		t.mu.Lock() // spawn and probe start goroutines under mu, so none starts after this
		close(t.closed)
		t.mu.Unlock()
		err = t.NetworkTransport.Close()
		t.wg.Wait()
	})
	return err
}

// spawn runs fn on a goroutine that Close waits for, unless the transport is closed.
func (t *transport) spawn(fn func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.closed:
		return false
	default:
		t.wg.Go(fn)
		return true
	}
}

// receiver filters the requests of other servers before raft sees them. It rejects requests that would be unsafe to handle, responds to
// some itself, and adjusts AppendEntries requests. See transport for the hazard of requests that are meant for another server.
type receiver struct {
	self    raft.ServerID
	founder bool // whether this process has agreed to bootstrap a cluster; see mayVoteUnaddressed
	raft    *atomic.Pointer[raft.Raft]
	replica *replica
	log     *raftLog

	failover atomic.Pointer[failover] // nil until raft has started
}

var (
	errNoTarget    = errors.New("it does not identify its target server")
	errRaftBlocked = errors.New("this member is waiting for its disk")
)

// receive forwards incoming requests to raft, except those that the receiver intercepts. It returns when the transport is closed.
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			response, err := t.receiver.intercept(rpc.Command)
			if response != nil || err != nil {
				t.respond(rpc, response, err)
				continue
			}
			if !t.forward(rpc) {
				return
			}
		case <-t.closed:
			return
		}
	}
}

// forward hands a request to raft. It returns false if the transport is closed.
//
// raft accepts no requests while it waits for the disk. After raftTimeout the sender has given up and sent another request, so forward
// fails the old one instead of letting requests accumulate.
func (t *transport) forward(rpc raft.RPC) bool {
	select {
	case t.requests <- rpc:
		return true
	default:
	}
	late := time.NewTimer(raftTimeout)
	defer late.Stop()
	select {
	case t.requests <- rpc:
	case <-late.C:
		t.respond(rpc, nil, errRaftBlocked)
	case <-t.closed:
		return false
	}
	return true
}

// deliver gives raft a request from this member itself, and reports whether raft handled it before ctx was done.
func (t *transport) deliver(ctx context.Context, request any) bool {
	response := make(chan raft.RPCResponse, 1)
	select {
	case t.requests <- raft.RPC{Command: request, RespChan: response}:
	case <-ctx.Done():
		return false
	}
	return (<-response).Error == nil
}

// respond responds to a request in place of raft. If the request has a body, respond first discards all of it in the background.
func (t *transport) respond(rpc raft.RPC, response any, err error) {
	if rpc.Reader == nil {
		rpc.Respond(response, err)
		return
	}
	t.wg.Go(func() {
		_, _ = io.Copy(io.Discard, rpc.Reader) // a read error means that the sender has disconnected
		rpc.Respond(response, err)
	})
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. Heartbeats bypass the request queue, so that a follower responds to them even while raft
// waits for the disk.
//
// raft handles such a heartbeat concurrently with its main goroutine, and a heartbeat of a newer term raises the current term. If the main
// goroutine is still appending entries as the leader of the previous term, it stamps them with the new term. The new leader could then
// write different entries with the same index and term, which Raft assumes to be identical. A heartbeat therefore bypasses the queue only
// if this server is already a follower in the heartbeat's term.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if err := t.receiver.checkTarget(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
		t.heartbeats.RLock()
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.receiver.isFollowerIn(q.Term) {
			t.heartbeats.RUnlock()
			t.forward(rpc) // no response is needed if the transport is closed
			return
		}
		defer t.heartbeats.RUnlock()
		handle(rpc)
	})
}

// awaitHeartbeats waits for the heartbeats that raft is handling. They run on the transport's goroutines, so raft.Shutdown does not wait
// for them, and one that sees the shutdown as a change of state writes the term. Raft ignores heartbeats that begin after its shutdown.
func (t *transport) awaitHeartbeats() {
	t.heartbeats.Lock()
	defer t.heartbeats.Unlock()
}

// isFollowerIn reports whether this server is a follower in the given term.
func (r *receiver) isFollowerIn(term uint64) bool {
	node := r.raft.Load()
	return node != nil && node.State() == raft.Follower && node.CurrentTerm() == term
}

// intercept returns a response or an error if raft must not see the request. It returns nil, nil if the request should be forwarded to
// raft, and may have modified the request in that case.
func (r *receiver) intercept(request any) (reply any, err error) {
	if err := r.checkTarget(request); err != nil {
		return nil, err
	}
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		// Flush entries left from this member's leadership. Otherwise raft could acknowledge entries that are only in memory, and the
		// sender would count them as durable. If this member still leads, it may append more entries after the flush. Those need no flush,
		// because the sender built its request before they existed.
		if err := r.log.tail.waitWritten(r.log.tail.lastUnwritten(), false); err != nil {
			return nil, err
		}
		r.clampAppend(q)
	case *raft.RequestPreVoteRequest:
		if f := r.failover.Load(); f != nil {
			if response := f.respond(q); response != nil {
				return response, nil
			}
		}
	case *raft.RequestVoteRequest:
		if _, ok := decodeTarget(*targetField(q)); !ok && !r.mayVoteUnaddressed(q.Term) {
			return nil, fmt.Errorf("%w, and may have been meant for a previous incarnation", errNoTarget)
		}
	case *raft.InstallSnapshotRequest:
		if node := r.raft.Load(); node != nil && q.Term == node.CurrentTerm() && r.hasEntry(q.LastLogIndex, q.LastLogTerm) {
			return &raft.InstallSnapshotResponse{Term: q.Term, Success: true}, nil
		}
	}
	return nil, nil
}

// checkTarget returns an error if a request is meant for another server. Older versions do not name a target, so a request without one is
// accepted until the cluster's feature level guarantees that no member runs such a version.
func (r *receiver) checkTarget(request any) error {
	field := targetField(request)
	if field == nil {
		return nil // a pre-vote changes no state, and the sender of TimeoutNow has called verifyIdentity
	}
	id, ok := decodeTarget(*field)
	switch {
	case ok && id != r.self:
		return fmt.Errorf("%w: %s, not %s", errOtherServer, r.self, id)
	case !ok && r.replica.level() >= task.LevelAddressedRaft:
		return errNoTarget
	}
	return nil
}

// mayVoteUnaddressed reports whether this server may handle a vote request of the given term that names no target.
//
// Such a request comes from an older version, which does not check who responds. If this server has lost its disk, the request may be meant
// for its previous incarnation. The vote would count for that incarnation, and could elect a candidate that lacks entries which it had
// acknowledged.
//
// The server therefore votes only if its own ID is in its configuration and the term is later than its current term. The previous
// incarnation is removed before the new one is added, so a majority has stored the removal by then. In a later term, that majority rejects
// any candidate whose log lacks the removal, however this server votes. The current term is not safe, because some voters may have voted in
// it before they stored the removal.
//
// A server without a configuration votes only if it has agreed to bootstrap a cluster, because the first election takes place before the
// configuration reaches it.
func (r *receiver) mayVoteUnaddressed(term uint64) bool {
	node := r.raft.Load()
	if node == nil {
		return false
	}
	members := node.GetConfiguration().Configuration().Servers
	if len(members) == 0 {
		return r.founder
	}
	return term > node.CurrentTerm() && slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == r.self })
}

// hasEntry reports whether this member has the log up to the committed entry with the given index and term. Installing a snapshot at that
// entry would add nothing, and could discard later entries that this member has acknowledged, so intercept reports success without
// installing it.
func (r *receiver) hasEntry(index, term uint64) bool {
	if index <= r.replica.at().Index {
		return true
	}
	var entry raft.Log
	return r.log.GetLog(index, &entry) == nil && entry.Term == term
}

// clampAppend adjusts an AppendEntries request to work around two problems in raft:
//
//   - raft limits the leader's commit index only by the end of the local log. Local entries beyond the end of the request may come from a
//     deposed leader, and must not be committed. clampAppend limits the commit index to the last entry of the request, as figure 2 of the
//     Raft paper requires.
//   - After a snapshot is installed, the log may no longer hold the entry that precedes the request. raft would reject the request, and the
//     leader would back up to the start of its log and send another snapshot. Applied entries are committed and need no consistency check,
//     so clampAppend removes them from the request and disables the check. It leaves the entries unchanged if the request contradicts the
//     term of the last applied entry.
func (r *receiver) clampAppend(q *raft.AppendEntriesRequest) {
	last := q.PrevLogEntry + uint64(len(q.Entries))
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, last)
	if last == 0 || q.PrevLogEntry > r.replica.applied.index.Load() {
		return
	}
	first, err := r.log.FirstIndex()
	if err != nil || first > 0 && first <= max(q.PrevLogEntry, 1) {
		return // the log has the preceding entry, so raft can check it
	}
	p := r.replica.at()
	if q.PrevLogEntry > p.Index {
		return
	}
	applied := p.Index - q.PrevLogEntry // number of entries after PrevLogEntry that are already applied
	switch {
	case applied == 0 && q.PrevLogTerm != p.Term:
		return
	case applied > 0 && applied <= uint64(len(q.Entries)) && q.Entries[applied-1].Term != p.Term:
		return
	}
	q.Entries = q.Entries[min(applied, uint64(len(q.Entries))):]
	q.PrevLogEntry, q.PrevLogTerm = 0, 0
}
