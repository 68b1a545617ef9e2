package raftfsm

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/raftfsm/calendar"
	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/internal/query"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
)

// Open loads the state from a data directory, which it creates if necessary, and starts Raft.
//
// It returns store.ErrLocked if another process is using the directory, store.ErrCorrupt if the
// directory is damaged, and identity.ErrOtherNode if it belongs to another member. It returns
// ErrDiverged if the state differs from the cluster's, and task.ErrNewerLevel if the state requires
// a newer version.
func Open(c Config) (*Node, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{config: c, metrics: newMetrics(c.Registerer), fatal: newFatal(), ready: make(chan struct{})}
	n.transferring = make(chan struct{}, 1)
	if err := n.open(); err != nil {
		return nil, errors.Join(err, n.closeFiles())
	}
	return n, nil
}

func (n *Node) open() error {
	c := n.config
	var r atomic.Pointer[raft.Raft]
	alone := func() bool { // true until raft has started, because the configuration is unknown
		started := r.Load()
		return started == nil || isOnlyVoter(started, identity.ServerID(n.identity))
	}
	options := store.Options{
		Dir: c.DataDir, Logger: c.Logger, Registerer: c.Registerer, Now: c.Now, SupportedLevel: c.SupportedLevel,
		LogKind: c.LogKind, TransactionBytes: c.transactionBytes(),
		Watchdog: disk.NewWatchdog(c.Raft.HungDisk, func(op string, d time.Duration) {
			if alone() { // no other member could take over
				c.Logger.Error("the disk is stalled, and requests are waiting for it", "op", op, "for", d)
				return
			}
			n.fatal.fail("the disk is stalled", fmt.Errorf("%s takes longer than %s", op, d))
		}),
	}
	var err error
	if n.store, err = store.Open(options); err != nil {
		return err
	}
	if err := errors.Join(refuseDiverged(c.DataDir), offline.Finished(c.DataDir)); err != nil {
		return err
	}
	if n.identity, err = identify(c, n.store.Position()); err != nil {
		return err
	}
	n.network, err = stream.Listen(stream.Config{
		Addr: c.RaftAddr, AdvertiseHost: c.AdvertiseHost, ClusterID: n.identity.ClusterID, Logger: c.Logger, Security: c.Security,
		Network: c.Network, OnForeign: n.noteForeignDial,
	})
	if err != nil {
		return err
	}
	start := time.Now()
	machine, position, err := n.store.Load()
	if err != nil {
		return err
	}
	log, err := store.OpenLog(options)
	if err != nil {
		return err
	}
	n.log = newRaftLog(log, n.fatal, alone)
	n.log.speed.logger, n.log.speed.hangAfter = c.Logger, c.Raft.stretch(hangTimeout)
	if c.BeforeWrite != nil {
		n.log.beforeWrite = func() {
			defer options.Watchdog.Start("a write to the raft log")()
			c.BeforeWrite()
		}
	}
	n.pacer = disk.NewPacer(max(c.BackupRate, 0), log.Written)
	dropped, err := n.log.Reconcile(position)
	if err != nil {
		return err
	}
	if dropped {
		c.Logger.Warn("the raft log did not match the state and was dropped", "index", position.Index, "term", position.Term)
	}
	if err := n.log.verify(position); err != nil {
		return err
	}
	// An empty state alone does not mean that the directory is new: a crash before the first
	// checkpoint leaves only a log.
	if position.Index == 0 && n.log.Entries() == 0 {
		c.Logger.Info("the data directory is new", "data_dir", c.DataDir)
	} else {
		c.Logger.Info("state loaded", "index", position.Index, "live_tasks", machine.LiveTasks(), "after", time.Since(start))
	}
	n.replica = newReplica(machine, position, &checksums{dir: c.DataDir, metrics: n.metrics}, c.Events)
	n.replica.logger, n.replica.onPanic = c.Logger, c.OnPanic
	founding, err := n.findCluster(position)
	if err != nil {
		return err
	}
	if err := n.assemble(&r, alone); err != nil {
		return err
	}
	if err := n.armGuard(founding); err != nil {
		return errors.Join(err, n.raft.Shutdown().Error())
	}
	if err := n.metrics.register(n); err != nil {
		return errors.Join(err, n.raft.Shutdown().Error())
	}
	return nil
}

// assemble creates the node's components and starts raft, which may apply entries before assemble
// returns.
func (n *Node) assemble(r *atomic.Pointer[raft.Raft], alone func() bool) error {
	c := n.config
	agreement := clock.NewAgreement(string(identity.ServerID(n.identity)), c.Now, n.replica.stateTime.Load, alone)
	n.clockMonitor = &clockMonitor{node: n, agreement: agreement}
	clk := clock.New(agreement.Now)
	n.checkpoints = newCheckpointer(c.Checkpoints, n.replica, n.store)
	n.appliedLog = &appliedLog{log: n.log, applied: n.replica.applied.index.Load}
	compactor := &compactor{log: n.log, config: c.Raft, logger: c.Logger, now: time.Now, pins: map[*pin]struct{}{}}
	n.compactor, n.checkpoints.compact = compactor, compactor.compact
	n.checkpoints.fatal = n.fatal
	n.checkpoints.logger = c.Logger
	n.checkpoints.metrics = n.metrics
	n.leaderHealth = newLeaderHealth(n)
	snaps := &snapshots{sending: &n.leaderHealth.sending, store: n.store, checkpoints: n.checkpoints, compactor: compactor, metrics: n.metrics, dir: c.DataDir}

	var err error
	if n.proposer, err = newProposer(c.Proposals, clk, n.metrics); err != nil {
		return err
	}
	room := disk.NewRoom(c.DataDir, c.MinFree, c.Now)
	n.space = room
	n.memory = newMemoryGuard(n.replica, clusterMemory{budget: c.memoryBudget(), limitedBy: n.identity.NodeID})
	n.quotas = n.memory.quotas
	n.proposer.memory, n.proposer.refreshClock = n.memory, n.clockMonitor.refresh
	n.openOutput()
	n.checkpoints.free = room.Free
	compactor.archive = archivePin{replica: n.replica, log: n.log, space: room, config: c}
	n.leaderHealth.space = room
	n.log.leads = func() bool { return r.Load() != nil && r.Load().State() == raft.Leader }
	n.proposer.space = spaceCheck{room, n.checkpoints, n.metrics, n.leaderHealth}
	n.proposer.timeline = n.Timeline()
	n.proposer.whyClosed = n.leaderError
	n.proposer.level = n.replica.level
	// A successor with other timeouts allows only for a lease of the default length.
	lease := &leaderLease{alone: alone, length: min(c.Raft.LeaderLeaseTimeout, defaultLeaderLease)}
	sessions := session.New(session.Member{
		TTL: c.SessionTTL, Valid: lease.valid, Read: n.replica.read, Submit: n.proposer.submit, Now: clk.Now, Refusal: n.leaderError, Logger: c.Logger,
		Expired: n.metrics.expiredSessions, Pauses: n.metrics.pauses, HostFile: store.Dir(c.DataDir).HostSessions(),
		Overlap: max(c.Raft.LeaderLeaseTimeout, defaultLeaderLease), // the previous leader may have used the default timeouts
	})
	n.peerMonitor = newPeerMonitor(identity.ServerID(n.identity))
	n.peerMonitor.progress, n.peerMonitor.passed = n.progress, n.passed
	ownWork := n.checkpoints.throttled(n.proposer.submit)
	n.leaderWatch = newLeaderWatch(c.Raft)
	n.leadership = &leadership{
		replica: n.replica, proposer: n.proposer, clock: clk, ticker: clock.NewTicker(clk, ownWork, nil), sessions: sessions,
		lease: lease, fatal: n.fatal, logger: c.Logger, stepDown: n.stepDown, pilot: pilot{n}.run, announce: n.leaderWatch.announce,
		notify: make(chan bool, notifyBuffer), first: make(chan struct{}), holdTimers: c.HoldTimers, clocks: n.clockMonitor,
		taskIDsFromOne: c.TaskIDsFromOne, leaders: n.leaderWatch.leaders.Load,
	}
	dueTicks := n.memory.limitTicks(calendar.New(clk.Now, n.replica.read, c.Logger).Commands)
	n.leadership.scheduleTicker = clock.NewTicker(clk, ownWork, n.quotas.delayTicks(dueTicks))
	n.assembleLeaderDuties(clk, compactor)
	n.proposer.dispatcher = n.leadership.activeDispatcher
	n.payloads = &hydrator{
		store: n.store, replica: n.replica, submit: n.proposer.submit, logger: c.Logger,
		damaged: func(error) { go n.stepDown() },
	}
	machine := &fsm{
		replica: n.replica, proposer: n.proposer, checkpoints: n.checkpoints, snapshots: snaps, leadership: n.leadership,
		store: n.store, log: n.log, fatal: n.fatal, logger: c.Logger, metrics: n.metrics,
		payloads: n.payloads,
	}
	n.transport = newTransport(n.network, &receiver{
		self: identity.ServerID(n.identity), founder: n.founder, raft: r, replica: n.replica, log: n.log, snapshots: snaps,
		votes:      newVotes(n.log, n.network.Addr().String(), c.Raft.ElectionTimeout),
		voterPolls: &n.voterPolls, processID: rand.Text(), addressChecked: make(chan struct{}),
	}, n.metrics.appendSeconds, c.Logger)
	compactor.restoring = n.transport.restoringFrom
	n.transport.inFlight.Store(int64(c.Proposals.InFlight))
	if n.raft, err = n.startRaft(machine, snaps); err != nil {
		return err
	}
	r.Store(n.raft)
	n.leaderWatch.observe(n.raft)
	n.failover = &failover{node: n}
	n.transport.receiver.failover.Store(n.failover)
	n.peerMonitor.raft = n.raft
	n.clockMonitor.update()
	n.heldStandby.Store(n.identity.Standby)
	n.proposer.log, n.leadership.raft = n.raft, n.raft
	lease.verify = n.confirmQuorum
	lease.ackedWithin = func(d time.Duration) bool { return n.transport.ackedWithin(n.raft, d) }
	lease.leads = func() bool { return n.raft.State() == raft.Leader }
	if alone() {
		n.electAtOnce()
	}
	return nil
}

// assembleLeaderDuties creates the leader's background components.
func (n *Node) assembleLeaderDuties(clk *clock.Clock, log *compactor) {
	c := n.config
	n.leadership.leveler = &leveler{
		self: identity.ServerID(n.identity), supported: c.allowedLevel(), level: n.replica.level, servers: n.servers, peerMonitor: n.peerMonitor,
		submit: n.proposer.submit, rose: n.leadership.levelRose, logger: c.Logger,
	}
	n.leadership.operations = query.NewRunner(n.view, n.quotas.admitting(n.checkpoints.throttled(n.proposer.submit)), clk, c.Logger)
	n.leadership.consistencyChecker = &consistencyChecker{
		level: n.replica.level, interval: c.ChecksumInterval, fetch: n.peerMonitor.checksums, self: identity.ServerID(n.identity), servers: n.servers,
		position: func() uint64 { return n.replica.at().Index }, submit: n.proposer.submit, own: n.replica.checksums,
		fatal: n.fatal, logger: c.Logger, metrics: n.metrics, triggered: make(chan struct{}, 1),
	}
	n.leadership.rewinder = &rewinder{node: n, submit: n.checkpoints.throttled(n.proposer.submit), wake: make(chan struct{}, 1)}
	n.leadership.archiver = n.newArchiver(clk, log.hold)
}

func (n *Node) startRaft(machine *fsm, snaps *snapshots) (*raft.Raft, error) {
	c, votes := n.config, n.transport.receiver.votes
	rc := raft.DefaultConfig()
	rc.LocalID = identity.ServerID(n.identity)
	rc.HeartbeatTimeout, rc.ElectionTimeout = c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout
	rc.LeaderLeaseTimeout, rc.CommitTimeout = c.Raft.LeaderLeaseTimeout, c.Raft.CommitTimeout
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = true
	rc.ShutdownOnRemove = false
	// raft's periodic snapshots only update its record of the latest snapshot. The compactor, not
	// raft, deletes log entries.
	rc.SnapshotInterval = 30 * time.Second
	rc.SnapshotThreshold = 1024
	rc.TrailingLogs = math.MaxUint64
	rc.NoSnapshotRestoreOnStart = true
	rc.NoLegacyTelemetry = true
	rc.NotifyCh = n.leadership.notify
	rc.Logger = newRaftLogger(c.Logger)
	if c.Bootstrap {
		first := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: rc.LocalID, Address: n.transport.LocalAddr()}}}
		for _, f := range c.Founders {
			first.Servers = append(first.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(f.ServerID), Address: raft.ServerAddress(f.Address)})
		}
		err := raft.BootstrapCluster(rc, n.log, votes, snaps, n.transport, first)
		if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return nil, errors.Join(fmt.Errorf("bootstrap: %w", err), n.transport.Close())
		}
	}
	r, err := raft.NewRaft(rc, machine, n.log, votes, snaps, n.transport)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start raft: %w", err), n.transport.Close())
	}
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if c.RaftAddr == inprocess.Addr && s.ID != rc.LocalID { // the other members could not reach this one
			err := fmt.Errorf("data directory %s belongs to a cluster with other members: start it with 'rowlock server'", c.DataDir)
			return nil, errors.Join(err, r.Shutdown().Error())
		}
	}
	votes.observe(r)
	return r, nil
}

// electAtOnce makes the only voter start an election without waiting for a heartbeat timeout. It
// shortens the timeout slightly, which causes raft to check its heartbeat timer immediately.
func (n *Node) electAtOnce() {
	rc := n.raft.ReloadableConfig()
	rc.HeartbeatTimeout -= time.Millisecond
	if err := n.raft.ReloadConfig(rc); err != nil { // the election then starts after the normal timeout
		n.config.Logger.Debug("cannot start an early election", "error", err)
	}
}

// isOnlyVoter reports whether id is the only voter. Such a server is a quorum by itself, and no
// other server can lead.
func isOnlyVoter(r *raft.Raft, id raft.ServerID) bool {
	alone := false
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if s.ID != id {
			return false
		}
		alone = true
	}
	return alone
}

// closeFiles closes the resources that open acquired.
func (n *Node) closeFiles() error {
	var errs []error
	for _, o := range n.outputStores() {
		errs = append(errs, o.Close())
	}
	if n.network != nil {
		errs = append(errs, n.network.Close())
	}
	if n.log != nil {
		errs = append(errs, n.log.Close())
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	return errors.Join(errs...)
}
