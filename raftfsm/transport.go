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
	// pooledConns is how many idle connections to another member are kept.
	pooledConns = 3
)

// transport carries raft's messages, and sees to it that each is answered by the server that it is for.
//
// raft knows whom it means by ID, but its own transport dials an address, and counts whoever answers there. A server whose
// disk was lost comes back empty at its old address: asked as its old self, it would elect a leader without entries that the old
// self has acknowledged. Therefore
//
//   - a request says whom it is for, and another server refuses it. That is in Leader or Candidate, which raft only reads if the
//     header has no address, as none has had since raft 1.3;
//   - an answer says who gives it, in its header, and is an error if that is another server.
//
// Members of a version before feature level 4 say neither whom they ask nor refuse anything. Their answers can be told all the same;
// receiver says what becomes of their requests.
type transport struct {
	*raft.NetworkTransport
	receiver *receiver
	appended prometheus.Observer // how long others took for entries
	inFlight atomic.Int64        // how many entries the proposer replicates at a time

	requests chan raft.RPC // for raft
	closed   chan struct{}
	closing  sync.Once
	wg       sync.WaitGroup

	heartbeats sync.RWMutex // read-locked while raft handles a heartbeat

	mu    sync.Mutex // guards peers
	peers map[raft.ServerID]*peer
	news  chan struct{} // a server has obeyed
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

// peer is what this server knows of another by its answers.
type peer struct {
	accepted time.Time // when it accepted entries last
	index    uint64    // up to which it has the log
	term     uint64    // in which it obeyed last
	asked    time.Time // when what it obeyed was sent

	responded time.Time // when it last responded to AppendEntries, in any term

	question *question // that is to be sent once the one before is answered
	asking   bool
}

var (
	errOtherServer = errors.New("a different server responds at its address")
	errHangs       = errors.New("the leader's disk is stalled; withholding heartbeats to trigger an election")
)

// newTransport puts raft's protocol on the stream layer.
func newTransport(s *stream.Layer, r *receiver, appended prometheus.Observer, logger *slog.Logger) *transport {
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:          s,
			MaxPool:         pooledConns,
			MaxRPCsInFlight: maxPipelined + 2, // its queues hold two fewer, and must never fill; see pipeline
			Timeout:         raftTimeout,
			Logger:          newRaftLogger(logger),
		}),
		receiver: r,
		appended: appended,
		requests: make(chan raft.RPC),
		closed:   make(chan struct{}),
		peers:    map[raft.ServerID]*peer{},
		news:     make(chan struct{}, 1),
	}
	t.wg.Go(t.receive)
	return t
}

// forPrefix begins a field that names a server; an address, which older versions put there, has no space.
const forPrefix = "for "

func naming(id raft.ServerID) []byte { return []byte(forPrefix + string(id)) }

// addressee is the field of a request that names whom it is for; nil: it has none.
func addressee(request any) *[]byte {
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		return &q.Leader //nolint:staticcheck // raft doesn't use it any more, and older versions don't look at it
	case *raft.RequestVoteRequest:
		return &q.Candidate //nolint:staticcheck // as above
	case *raft.InstallSnapshotRequest:
		return &q.Leader
	}
	return nil
}

// named is the server that a field names; false: it names none.
func named(field []byte) (raft.ServerID, bool) {
	id, ok := strings.CutPrefix(string(field), forPrefix)
	return raft.ServerID(id), ok
}

// given returns an error unless an answer's header names the server that was asked.
func given(id raft.ServerID, h raft.RPCHeader) error {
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

// outgoing returns an AppendEntries request as it is sent, pipelined or not.
//
// raft's heartbeats go on while a write to the leader's log hangs (raft#503): nobody else would lead.
func (t *transport) outgoing(id raft.ServerID, args *raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	if l := t.receiver.log; l != nil && l.speed.hangs() {
		return nil, errHangs
	}
	request := *args
	*addressee(&request) = naming(id)
	if l := t.receiver.log; l != nil {
		request.LeaderCommitIndex = l.tail.sure(args.LeaderCommitIndex)
	}
	return &request, nil
}

// incoming checks and records the response to an AppendEntries request, pipelined or not.
func (t *transport) incoming(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time) error {
	if err := given(id, resp.RPCHeader); err != nil {
		return err
	}
	now, accepted := time.Now(), resp.Success && resp.Term == args.Term
	t.mu.Lock()
	p := t.peer(id)
	p.responded = now // also for a rejection: raft learns of a follower's later term only from a replication request
	if accepted {
		p.acknowledge(args, sent, now)
	}
	t.mu.Unlock()
	if !accepted {
		return nil
	}
	if len(args.Entries) > 0 {
		t.appended.Observe(now.Sub(sent).Seconds())
	}
	select {
	case t.news <- struct{}{}:
	default:
	}
	return nil
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	request := *args
	*addressee(&request) = naming(id)
	var answer raft.RequestVoteResponse
	err := t.NetworkTransport.RequestVote(id, target, &request, &answer)
	if err == nil {
		err = given(id, answer.RPCHeader)
	}
	if err != nil {
		return err
	}
	*resp = answer
	return nil
}

// RequestPreVote implements raft.WithPreVote. The request can't say whom it is for, but it changes nothing where it is answered.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	var answer raft.RequestPreVoteResponse
	err := t.NetworkTransport.RequestPreVote(id, target, args, &answer)
	if err == nil {
		err = given(id, answer.RPCHeader)
	}
	if err != nil {
		return err
	}
	*resp = answer
	return nil
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.meet(id, target, args.RPCHeader); err != nil {
		return err
	}
	request := *args
	*addressee(&request) = naming(id)
	err := t.NetworkTransport.InstallSnapshot(id, target, &request, resp, data)
	if err == nil && resp.Success {
		t.follows(id, args.LastLogIndex)
	}
	return err
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if err := t.meet(id, target, args.RPCHeader); err != nil {
		return err
	}
	return t.NetworkTransport.TimeoutNow(id, target, args, resp)
}

// meet asks who is there, before a message whose answer doesn't tell. A request of term 0 is answered by everybody and obeyed by
// nobody.
func (t *transport) meet(id raft.ServerID, target raft.ServerAddress, self raft.RPCHeader) error {
	return t.AppendEntries(id, target, &raft.AppendEntriesRequest{RPCHeader: self}, &raft.AppendEntriesResponse{})
}

// acknowledge records that the peer has accepted this server as the leader of its term.
func (p *peer) acknowledge(q *raft.AppendEntriesRequest, sent, now time.Time) {
	if q.Term > p.term || q.Term == p.term && sent.After(p.asked) {
		p.term, p.asked = q.Term, sent
	}
	if last := q.PrevLogEntry + uint64(len(q.Entries)); last > 0 {
		p.accepted, p.index = now, last
	}
}

// follows notes that a server has taken this one's state.
func (t *transport) follows(id raft.ServerID, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peer(id)
	p.accepted, p.index = time.Now(), index
}

// peer is called with mu held.
func (t *transport) peer(id raft.ServerID) *peer {
	p := t.peers[id]
	if p == nil {
		p = &peer{}
		t.peers[id] = p
	}
	return p
}

// followed tells when a server last accepted entries from this one, or that there are none, and up to which it has the log. While this
// member leads and the other follows, that was some commit timeouts ago at most. Heartbeats don't count: a member that can't
// write answers them. False: it hasn't since this process began.
func (t *transport) followed(id raft.ServerID) (at time.Time, index uint64, ok bool) {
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
		t.mu.Lock() // whoever asks begins before or not at all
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

// receiver decides what raft gets to see of other servers' requests, and answers the rest.
type receiver struct {
	self    raft.ServerID
	founds  bool // whether it has agreed to found a cluster, whose votes are cast before its configuration is known here
	raft    *atomic.Pointer[raft.Raft]
	replica *replica
	log     *raftLog

	failover atomic.Pointer[failover] // nil until raft has started
}

var (
	errUnnamed = errors.New("it does not identify its target server")
	errFull    = errors.New("this member is waiting for its disk")
)

// receive passes requests on to raft.
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			answer, err := t.receiver.look(rpc.Command)
			if answer != nil || err != nil {
				t.answer(rpc, answer, err)
				continue
			}
			if !t.pass(rpc) {
				return
			}
		case <-t.closed:
			return
		}
	}
}

// pass gives raft a request; false: the transport is closed. raft takes none while it waits for the disk. By the time that it does, who has
// sent the request has given up, and sent others: they mustn't heap up.
func (t *transport) pass(rpc raft.RPC) bool {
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
		t.answer(rpc, nil, errFull)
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

// answer answers in raft's place, when the sender has sent all of it.
func (t *transport) answer(rpc raft.RPC, answer any, err error) {
	if rpc.Reader == nil {
		rpc.Respond(answer, err)
		return
	}
	t.wg.Go(func() {
		_, _ = io.Copy(io.Discard, rpc.Reader) // a sender that is gone gets no answer
		rpc.Respond(answer, err)
	})
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport: heartbeats go past everything else, so that they are answered while raft waits for the disk.
//
// raft would handle one of a newer term beside its own goroutine, which may be writing entries as the leader of the term before: they would
// get the new term, and two entries of one index and term are taken for the same. Such heartbeats wait for their turn.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if err := t.receiver.mine(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
		t.heartbeats.RLock()
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.receiver.follows(q.Term) {
			t.heartbeats.RUnlock()
			t.pass(rpc) // a closed transport needs no answer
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

// follows reports whether this server is a follower in a term.
func (r *receiver) follows(term uint64) bool {
	node := r.raft.Load()
	return node != nil && node.State() == raft.Follower && node.CurrentTerm() == term
}

// look returns the answer to a request that isn't raft's business; nils: it is.
func (r *receiver) look(request any) (answer any, err error) {
	if err := r.mine(request); err != nil {
		return nil, err
	}
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		// Of the time when it led: raft would accept what it has. What it takes from now on, if it leads still, the sender can't know.
		if err := r.log.tail.settle(r.log.tail.last(), false); err != nil {
			return nil, err
		}
		r.narrow(q)
	case *raft.RequestPreVoteRequest:
		if f := r.failover.Load(); f != nil {
			if response := f.respond(q); response != nil {
				return response, nil
			}
		}
	case *raft.RequestVoteRequest:
		if _, ok := named(*addressee(q)); !ok && !r.votes(q.Term) {
			return nil, fmt.Errorf("%w, and may have been meant for a previous incarnation", errUnnamed)
		}
	case *raft.InstallSnapshotRequest:
		if node := r.raft.Load(); node != nil && q.Term == node.CurrentTerm() && r.has(q.LastLogIndex, q.LastLogTerm) {
			return &raft.InstallSnapshotResponse{Term: q.Term, Success: true}, nil
		}
	}
	return nil, nil
}

// mine returns an error if a request is for another server. One from a version that doesn't say so may be for this one, until the
// cluster's feature level tells that it has no such members.
func (r *receiver) mine(request any) error {
	field := addressee(request)
	if field == nil {
		return nil // it changes nothing, or who sent it has asked who is here
	}
	id, ok := named(*field)
	switch {
	case ok && id != r.self:
		return fmt.Errorf("%w: %s, not %s", errOtherServer, r.self, id)
	case !ok && r.replica.level() >= task.LevelAddressedRaft:
		return errUnnamed
	}
	return nil
}

// votes reports whether this server may vote, in a term, for a candidate that doesn't say whom it asks: one whose disk was lost may be
// asked as its old self, which the candidate knows under another ID.
//
// Once this server's own ID is in its configuration, its old self's has left the cluster, and a majority knows: in a later term no
// candidate that doesn't know is elected, whomever this one votes for. In the same term some may have voted before they knew.
func (r *receiver) votes(term uint64) bool {
	node := r.raft.Load()
	if node == nil {
		return false
	}
	members := node.GetConfiguration().Configuration().Servers
	if len(members) == 0 {
		return r.founds
	}
	return term > node.CurrentTerm() && slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == r.self })
}

// has reports whether this member has all up to a committed entry: then an installed state would bring nothing, and might lose what is
// behind it.
func (r *receiver) has(index, term uint64) bool {
	if index <= r.replica.at().Index {
		return true
	}
	var entry raft.Log
	return r.log.GetLog(index, &entry) == nil && entry.Term == term
}

// narrow fits a leader's entries to what raft does with them.
//
//   - The commit index that comes with them counts up to the last of them only (Raft paper, figure 2): what this member has
//     behind it may be of a leader that lost.
//   - What this member has executed it needn't compare, nor can it where its log begins behind an installed state. raft would
//     refuse, and the leader go back to its log's beginning and send its state anew.
func (r *receiver) narrow(q *raft.AppendEntriesRequest) {
	last := q.PrevLogEntry + uint64(len(q.Entries))
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, last)
	if last == 0 || q.PrevLogEntry > r.replica.applied.index.Load() {
		return
	}
	first, err := r.log.FirstIndex()
	if err != nil || first > 0 && first <= max(q.PrevLogEntry, 1) {
		return // raft finds what it compares
	}
	p := r.replica.at()
	if q.PrevLogEntry > p.Index {
		return
	}
	known := p.Index - q.PrevLogEntry // so many of the entries have been executed
	switch {
	case known == 0 && q.PrevLogTerm != p.Term:
		return
	case known > 0 && known <= uint64(len(q.Entries)) && q.Entries[known-1].Term != p.Term:
		return
	}
	q.Entries = q.Entries[min(known, uint64(len(q.Entries))):]
	q.PrevLogEntry, q.PrevLogTerm = 0, 0
}
