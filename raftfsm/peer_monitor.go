package raftfsm

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

const (
	// peerPollInterval is how often a member's status is requested.
	peerPollInterval = 500 * time.Millisecond
	// peerTimeout bounds one request to another member.
	peerTimeout = 2 * time.Second
	// freshFor is how long a status response remains valid.
	freshFor = 3 * time.Second
)

var errNotPolled = errors.New("it has not been probed yet")

// peerMonitor polls the status of other members. The leader polls all members, and a follower polls only the leader.
type peerMonitor struct {
	raft       *raft.Raft
	self       raft.ServerID
	progress   func() uint64 // see Node.progress
	discoverer atomic.Pointer[Discoverer]

	mu       sync.Mutex // guards the fields below
	statuses map[raft.ServerID]peerStatus
	own      lagTracker // this member's lag behind the leader or, on the leader, behind its own log
	polling  map[raft.ServerID]bool
}

// peerStatus is the last known status of a member.
type peerStatus struct {
	Description
	at    time.Time  // time of the last response
	since time.Time  // time of the first failed poll since then; zero if the last poll succeeded
	err   error      // error of the last poll
	log   lagTracker // lag of the member's log behind the leader's
}

// silent returns how long the member has been unresponsive, or 0 if it responds.
func (s *peerStatus) silent() time.Duration {
	if s.since.IsZero() {
		return 0
	}
	return time.Since(s.since)
}

// healthy reports whether the member responds, has recently heard from the leader, and is nearly up to date in both storing and applying
// entries. last is the leader's last log index.
func (s *peerStatus) healthy(heartbeat time.Duration, last uint64) bool {
	return s.err == nil && s.LastContact >= 0 && s.LastContact <= 2*heartbeat && s.LastIndex+maxTrailing >= last &&
		s.log.behind(s.LastIndex, time.Now()) <= followTimeout && (s.Condition == nil || s.Condition.Behind <= followTimeout)
}

func newPeerMonitor(self raft.ServerID) *peerMonitor {
	return &peerMonitor{self: self, statuses: map[raft.ServerID]peerStatus{}, polling: map[raft.ServerID]bool{}}
}

// status returns the last known status of a member. Its err field is nil only if the member responded recently and with the expected server
// ID.
func (l *peerMonitor) status(id raft.ServerID) peerStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.statuses[id]
	switch {
	case !ok:
		s.err = errNotPolled
	case s.err == nil && s.ServerID != string(id):
		s.err = errors.New("a different member responds at its address")
	case s.err == nil && time.Since(s.at) > freshFor:
		s.err = errors.New("it has not responded recently")
	}
	return s
}

// checksums fetches the recent state hashes of the member at address.
func (l *peerMonitor) checksums(ctx context.Context, address string) ([]Checksum, error) {
	d := l.discoverer.Load()
	if d == nil {
		return nil, errNotPolled
	}
	response, err := (*d).Describe(ctx, address)
	return response.Checksums, err
}

// requestHashCheck asks the leader at address to compare the members' state hashes now.
func (l *peerMonitor) requestHashCheck(ctx context.Context, address string) error {
	d := l.discoverer.Load()
	if d == nil {
		return errNotPolled
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return (*d).Judge(ctx, address)
}

// readIndex calls Node.ReadIndex on the leader at address.
func (l *peerMonitor) readIndex(ctx context.Context, address string) (uint64, error) {
	d := l.discoverer.Load()
	if d == nil {
		return 0, errNotPolled
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return (*d).ReadIndex(ctx, address)
}

// run polls members until ctx is done.
func (l *peerMonitor) run(ctx context.Context) {
	tick := time.NewTicker(peerPollInterval)
	defer tick.Stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		l.trackLeaderLag()
		if d := l.discoverer.Load(); d != nil {
			for _, s := range l.watched() {
				if l.beginPoll(s.ID) {
					wg.Go(func() { l.poll(ctx, *d, s) })
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// watched returns the members to poll, and discards the status of all others.
func (l *peerMonitor) watched() []raft.Server {
	leads := l.raft.State() == raft.Leader
	_, leader := l.raft.LeaderWithID()
	var list []raft.Server
	keep := map[raft.ServerID]bool{}
	for _, s := range l.raft.GetConfiguration().Configuration().Servers {
		if s.ID != l.self && (leads || s.ID == leader) {
			list = append(list, s)
			keep[s.ID] = true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.statuses {
		if !keep[id] {
			delete(l.statuses, id)
		}
	}
	return list
}

// refresh polls servers immediately and waits for the results. It is for decisions that need a more recent status than periodic polling
// provides.
func (l *peerMonitor) refresh(ctx context.Context, servers []raft.Server) {
	d := l.discoverer.Load()
	if d == nil {
		return
	}
	var wg sync.WaitGroup
	for _, s := range servers {
		if s.ID != l.self {
			wg.Go(func() { l.poll(ctx, *d, s) })
		}
	}
	wg.Wait()
}

// beginPoll marks a member as being polled. It returns false if a poll is already in progress.
func (l *peerMonitor) beginPoll(id raft.ServerID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.polling[id] {
		return false
	}
	l.polling[id] = true
	return true
}

func (l *peerMonitor) poll(ctx context.Context, d Discoverer, s raft.Server) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	response, err := d.Describe(ctx, string(s.Address))
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.polling, s.ID)
	old, now := l.statuses[s.ID], time.Now()
	if old.err = err; err == nil {
		old.Description, old.at, old.since = response, now, time.Time{}
		l.trackLag(&old, now)
	} else if old.since.IsZero() {
		old.since = now
	}
	l.statuses[s.ID] = old
}

// trackLag updates the lag after a poll. The leader tracks how far the polled member is behind, and a follower tracks how far it is itself
// behind the leader. The caller must hold l.mu.
func (l *peerMonitor) trackLag(s *peerStatus, now time.Time) {
	if l.raft.State() == raft.Leader {
		s.log.observe(s.LastIndex, l.raft.LastIndex(), now)
		return
	}
	if _, leader := l.raft.LeaderWithID(); string(leader) == s.ServerID {
		l.own.observe(l.progress(), s.AppliedIndex, now)
	}
}

// trackLeaderLag tracks, on the leader, how far the applied index is behind the end of its own log.
func (l *peerMonitor) trackLeaderLag() {
	if l.raft.State() != raft.Leader {
		return
	}
	own, last := l.progress(), l.raft.LastIndex()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.own.observe(own, last, time.Now())
}

// ownLag returns how long this member, which has applied the log up to progress, has been behind, and whether it is keeping up.
func (l *peerMonitor) ownLag(progress uint64, now time.Time) (behind time.Duration, follows bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.own.behind(progress, now), l.own.keepsUp(progress, now)
}

// Description is the status that a member reports to other members.
type Description struct {
	NodeID, ServerID, ClusterID string
	// Address is the Raft address, and API is the address for clients.
	Address, API string
	Version      string
	// FeatureLevel is the highest feature level that the member supports.
	FeatureLevel uint32
	// LastIndex and LastTerm identify the end of the member's log. AppliedIndex is the last entry that it has applied.
	LastIndex, LastTerm, AppliedIndex uint64
	// LastContact is the time since the member last heard from the leader. It is 0 on the leader, and negative if there has been no
	// contact.
	LastContact time.Duration
	// Held reports that the member asks to remain a standby.
	Held bool
	// Checksums are the member's most recent state hashes.
	Checksums []Checksum
	// Condition is nil if the member runs an older version that does not report it.
	Condition *Condition
}

// Discoverer sends requests to other members, which are identified by their Raft address.
type Discoverer interface {
	Describe(ctx context.Context, address string) (Description, error)
	// SetStandby calls Node.SetStandby on a member.
	SetStandby(ctx context.Context, address string, standby bool) error
	// SendImage sends a prepared state file to a member. See Node.TakeImage.
	SendImage(ctx context.Context, address string, a ImageAnnouncement, image io.Reader) error
	// ReadIndex calls Node.ReadIndex on the leader.
	ReadIndex(ctx context.Context, address string) (uint64, error)
	// Judge calls Node.Judge on the leader.
	Judge(ctx context.Context, address string) error
}

// SetDiscoverer sets the client for requests to other members. Until then, no other member is considered healthy. It must be called only
// once.
func (n *Node) SetDiscoverer(d Discoverer) { n.peerMonitor.discoverer.Store(&d) }

// Describe returns this member's status. The caller must fill in API and Version, which the node does not know.
func (n *Node) Describe() Description {
	d := Description{
		NodeID: n.identity.NodeID, ServerID: string(identity.ServerID(n.identity)), ClusterID: n.identity.ClusterID,
		Address: n.network.Addr().String(), LastIndex: n.raft.LastIndex(), LastTerm: n.lastTerm(),
		AppliedIndex: n.replica.applied.index.Load(), Held: n.heldStandby.Load(), Checksums: n.Checksums(),
		FeatureLevel: n.config.SupportedLevel,
	}
	_, d.LastContact = n.Lag()
	c := n.condition()
	d.Condition = &c
	return d
}

// followTimeout is how long a member may lack one of the leader's entries before it is considered to have fallen behind.
const followTimeout = 10 * time.Second

// lagTracker measures lag as the time that a member takes to reach a target index. A count of entries would be misleading: a member that
// receives nothing is few entries behind in a quiet cluster, and a healthy member can be many entries behind in a busy one.
type lagTracker struct {
	target   uint64    // target index
	since    time.Time // when the target was set; zero before the first observation
	caughtUp bool      // whether any target has been reached
}

// observe records the member's own index and the index that it must catch up with. The latter becomes the new target once the previous
// target has been reached.
func (p *lagTracker) observe(own, target uint64, now time.Time) {
	reached := !p.since.IsZero() && own >= p.target
	p.caughtUp = p.caughtUp || reached || own >= target
	if reached || p.since.IsZero() {
		p.target, p.since = target, now
	}
}

// behind returns how long a member at index own has been short of the target, or 0 if it has reached the target.
func (p *lagTracker) behind(own uint64, now time.Time) time.Duration {
	if p.since.IsZero() || own >= p.target {
		return 0
	}
	return max(now.Sub(p.since), time.Nanosecond)
}

// keepsUp reports whether the member has reached a target at least once and is not overdue for the current one.
func (p *lagTracker) keepsUp(own uint64, now time.Time) bool {
	return (p.caughtUp || !p.since.IsZero() && own >= p.target) && p.behind(own, now) <= followTimeout
}

// progress returns the index up to which this member has applied the log. Unlike Applied, it includes raft's internal entries, which the
// state machine never sees, once they are committed and all earlier entries are applied.
func (n *Node) progress() uint64 {
	at, commit := max(n.replica.applied.index.Load(), n.progressIndex.Load()), n.raft.CommitIndex()
	var entry raft.Log
	for at < commit {
		// Bypass n.log.GetLog, which stops the node if the entry is corrupt. A missing entry is covered by an installed snapshot.
		if err := n.log.LogStore.GetLog(at+1, &entry); err != nil || entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			break
		}
		at++
	}
	n.progressIndex.Store(at)
	return max(at, n.replica.applied.index.Load())
}

// peerOutages holds the members that the leader has reported as unavailable, so that the start and the end of each outage are logged once.
type peerOutages map[raft.ServerID]outage

// outage describes an unavailable member.
type outage struct {
	since  time.Time
	silent bool // true if the member does not respond, false if it responds but lags
}

// update checks all members, logs the changes and returns the current outages. Only the leader may call it.
func (r peerOutages) update(n *Node, now time.Time) peerOutages {
	next := peerOutages{}
	for _, s := range n.servers() {
		status := n.peerMonitor.status(s.ID)
		if s.ID == identity.ServerID(n.identity) || status.at.IsZero() && status.since.IsZero() { // this member, or not polled yet
			continue
		}
		before, wasDown := r[s.ID]
		isDown, why := status.unavailable()
		switch {
		case wasDown && (isDown && status.since.IsZero() == !before.silent || !isDown && !status.since.IsZero()):
			next[s.ID] = before
		case isDown && !status.since.IsZero():
			next[s.ID] = outage{since: now, silent: true}
			n.config.Logger.Warn("a member is not responding", "server", s.ID, "address", s.Address, "error", why)
		case isDown:
			next[s.ID] = outage{since: now}
			n.config.Logger.Warn("a member responds but is not replicating",
				"server", s.ID, "address", s.Address, "last_index", status.LastIndex)
		case wasDown:
			n.config.Logger.Info("a member has recovered", "server", s.ID, "address", s.Address, "after", now.Sub(before.since).Round(time.Millisecond))
		}
	}
	return next
}

// unavailable reports whether the member has been unresponsive or lagging for too long. It also returns the error of the last poll, if that
// failed.
func (s *peerStatus) unavailable() (bool, error) {
	if !s.since.IsZero() {
		return s.silent() > freshFor, s.err
	}
	return s.log.behind(s.LastIndex, time.Now()) > followTimeout || s.Condition != nil && s.Condition.Behind > followTimeout, nil
}
