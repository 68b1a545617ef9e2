package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/task"
)

const (
	// maxInFlight bounds the entries in flight. raft's proposal channel holds 64 entries and proposer.watched holds twice maxInFlight, so
	// neither ever blocks the flusher.
	maxInFlight = setaside.MaxInFlight
	// companionReserve is the number of bytes that each entry reserves for its header and companions.
	companionReserve = 8 << 10
	// maxProposal is the largest encoded size of the commands in one proposal. From LevelLargeEntries, the limit is maxLargeProposal.
	maxProposal      = MaxEntryBytes - companionReserve
	maxLargeProposal = MaxLargeEntryBytes - companionReserve
	// urgentDivisor lets urgent commands exceed the limits on pending proposals by 1/urgentDivisor.
	urgentDivisor = 8
)

// Dispatcher assigns tasks to workers while this member leads. Its methods must not block, and must not call Propose or Read.
type Dispatcher interface {
	// Companions is called with the commands of an entry that is about to be sealed. It may return more commands, which are appended to the
	// entry.
	Companions(cs []task.Command) []Companion
	// Applied is called for each entry that is applied while this member leads, after the entry's done callbacks.
	Applied(eff task.Effects)
	// Leadership is called when this member starts or stops serving as leader.
	Leadership(leader bool)
}

// Companion is a command that the dispatcher adds to an entry. Done is called exactly once, under the same rules as the callback of Submit.
type Companion struct {
	Command task.Command
	Done    func(task.Result, error)
}

// proposal is one caller's commands, which must go into the same entry.
type proposal struct {
	n       int // number of commands
	encoded *[]byte
	done    func([]task.Result, error)
	basedOn proposalTimeline
	memory  int64 // bytes reserved with the memoryGuard
	early   bool  // it is accepted before the proposer opens
}

// batch is a group of proposals that becomes one entry.
type batch struct {
	seq       uint64
	commands  []task.Command
	prefixes  int // number of commands that the flusher put before them in the entry
	proposals []proposal
	bytes     int
	memory    int64     // bytes reserved by the proposals
	timeline  uint64    // timeline that all the proposals belong to
	created   time.Time // when the first proposal was added
	sealed    time.Time // when the entry was submitted to raft
}

// proposer packs commands into entries (group commit) and delivers the results to each caller.
//
// A proposal is always in exactly one of the fields queue, refused and inFlight. The goroutine that removes the proposal from the proposer
// calls its done callback, so the callback runs exactly once.
type proposer struct {
	config ProposalConfig
	log    interface {
		Apply(entry []byte, timeout time.Duration) raft.ApplyFuture
	}
	clock      *clock.Clock
	space      interface{ Admit(size int) error }
	memory     *memoryGuard
	metrics    *metrics
	node       uint64 // random ID of this process, written to the header of its entries
	wake       chan struct{}
	watched    chan watched
	closed     func() error      // returns the error for proposals while the proposer is closed
	level      func() uint32     // returns the cluster's feature level
	dispatcher func() Dispatcher // returns the source of companions, or nil
	refresh    func()            // brings the agreed time up to date

	random          *rand.ChaCha8 // used only by the flusher
	seq             uint64        // used only by the flusher
	recentProposals int           // decaying maximum of proposals per entry; used only by the flusher
	yield           func()        // lets other goroutines run

	mu       sync.Mutex // guards the fields below
	leads    bool       // whether proposals are accepted
	timeline uint64     // current timeline of the state
	ended    bool       // the flusher has exited, so the proposer cannot reopen
	queue    []*batch
	inFlight map[uint64]*batch
	slots    int // entries in flight, limited by config.InFlight
	pauses   int // leadership transfers in progress; no entry is sealed while positive
	refused  []refusal
	bytes    int // total size of the queued and in-flight commands
	commands int
}

type refusal struct {
	done func([]task.Result, error)
	err  error
}

// watched is an entry that has been submitted to raft.
type watched struct {
	seq    uint64
	future raft.ApplyFuture
}

// submit queues commands that stay adjacent in one entry. While the node is running, it never calls done on the caller's goroutine.
func (p *proposer) submit(cs []task.Command, urgent bool, done func([]task.Result, error)) {
	p.submitSeen(cs, proposalTimeline{}, urgent, done)
}

// submitSeen is like submit, but fails with ErrRestored if the timeline is no longer the one that s requires.
func (p *proposer) submitSeen(cs []task.Command, s proposalTimeline, urgent bool, done func([]task.Result, error)) {
	switch err := p.enqueue(cs, s, urgent, done); {
	case err == nil:
	case p.refuse(done, err):
		p.signal()
	default:
		done(nil, err)
	}
}

// proposeEarly proposes a command of a leader that does not serve yet, and waits until it is applied.
func (p *proposer) proposeEarly(ctx context.Context, c task.Command) error {
	cs, done := []task.Command{c}, make(chan error, 1)
	err := p.add(cs, proposal{n: 1, encoded: encode(cs), done: func(_ []task.Result, err error) { done <- err }, early: true}, true)
	if err != nil {
		return err
	}
	select {
	case err = <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refuse queues a rejection, for which the flusher calls done. It returns false if the flusher has exited.
func (p *proposer) refuse(done func([]task.Result, error), err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.refused = append(p.refused, refusal{done, err})
	}
	return !p.ended
}

func (p *proposer) enqueue(cs []task.Command, s proposalTimeline, urgent bool, done func([]task.Result, error)) error {
	if len(cs) == 0 {
		return errors.New("nothing to propose")
	}
	for _, c := range cs {
		if need := task.LevelOf(c); need > task.BaseLevel && need > p.level() {
			return ErrLevel
		}
	}
	encoded := encode(cs)
	// A command that wraps another is built by several layers of code, so check that the combination can be decoded.
	if slices.ContainsFunc(cs, func(c task.Command) bool { return task.Inner(c) != c }) {
		if err := task.CheckCommands(*encoded); err != nil {
			recycle(encoded)
			return fmt.Errorf("refusing to propose an undecodable command: %w", err)
		}
	}
	if creates(cs) {
		if err := p.space.Admit(len(*encoded)); err != nil {
			recycle(encoded)
			return err
		}
	}
	reserved, err := p.memory.admit(cs, len(*encoded))
	if err == nil {
		err = p.add(cs, proposal{n: len(cs), encoded: encoded, done: done, basedOn: s, memory: reserved}, urgent)
	} else if closed := p.closedError(); closed != nil { // a follower redirects the caller instead of returning its memory error
		err = closed
	}
	if err != nil {
		p.memory.release(reserved)
		recycle(encoded)
	}
	return err
}

// closedError returns the error for new proposals, or nil if the proposer is open.
func (p *proposer) closedError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leads {
		return nil
	}
	return p.closed()
}

func (p *proposer) add(cs []task.Command, pr proposal, urgent bool) error {
	size := len(*pr.encoded)
	switch {
	case size > maxLargeProposal:
		return fmt.Errorf("%w: %d bytes of commands, at most %d", ErrTooLarge, size, maxLargeProposal)
	case size > maxProposal && p.level() < LevelLargeEntries:
		return fmt.Errorf("%w: %d bytes of commands, at most %d until all members are upgraded", ErrTooLarge, size, maxProposal)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr.basedOn.set && pr.basedOn.timeline != p.timeline {
		return ErrRestored
	}
	if !p.leads && (!pr.early || p.ended) {
		return p.closed()
	}
	maxBytes, maxCommands := p.config.PendingBytes, p.config.PendingCommands
	if urgent {
		maxBytes += maxBytes / urgentDivisor
		maxCommands += max(maxCommands/urgentDivisor, 1)
	}
	if p.bytes+size > maxBytes || p.commands+len(cs) > maxCommands {
		p.metrics.overloads.Inc()
		return ErrOverloaded
	}
	var b *batch
	if last := len(p.queue) - 1; last >= 0 && p.queue[last].bytes+size <= p.config.EntryBytes {
		b = p.queue[last]
	} else {
		b = &batch{created: time.Now(), timeline: p.timeline}
		p.queue = append(p.queue, b)
	}
	b.commands = append(b.commands, cs...)
	b.proposals = append(b.proposals, pr)
	b.bytes += size
	b.memory += pr.memory
	p.bytes += size
	p.commands += len(cs)
	if p.slots < p.config.InFlight { // otherwise release wakes the flusher
		p.signal()
	}
	return nil
}

// creates reports whether any of the commands creates tasks, or a schedule or batch that will create tasks.
func creates(cs []task.Command) bool {
	for _, c := range cs {
		switch c := task.Inner(c).(type) {
		case *task.WriteJournal:
			if c.HasChildren() {
				return true
			}
		case *task.Signal:
			if c.Start != nil {
				return true
			}
		case *task.Enqueue, *task.PutSchedule, *task.FireSchedules, *task.TriggerSchedule, *task.BackfillSchedule,
			*task.EnqueueGraph, *task.CreateBatch, *task.ImportTasks:
			return true
		}
	}
	return false
}

// signal wakes the flusher.
func (p *proposer) signal() {
	select {
	case p.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// open starts accepting proposals.
func (p *proposer) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leads = !p.ended
}

// close rejects the queued proposals with the error why, and stops accepting new ones. raft decides the outcome of the entries in flight.
func (p *proposer) close(why error) {
	p.mu.Lock()
	p.leads = false
	for _, b := range p.queue {
		for _, pr := range b.proposals {
			p.refused = append(p.refused, refusal{pr.done, why})
		}
		p.memory.release(b.memory)
		p.bytes -= b.bytes
		p.commands -= len(b.commands)
	}
	p.queue = nil
	p.mu.Unlock()
	p.signal()
}

// take removes an entry from the in-flight set and returns its batch. It returns nil if the entry is unknown or already taken.
func (p *proposer) take(seq uint64) *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.inFlight[seq]
	delete(p.inFlight, seq)
	return b
}

// release frees the slot and memory of a batch returned by take, after its callbacks have run.
func (p *proposer) release(b *batch) {
	p.metrics.proposeSeconds.Observe(time.Since(b.created).Seconds())
	p.memory.release(b.memory)
	p.mu.Lock()
	p.slots--
	p.bytes -= b.bytes
	p.commands -= len(b.commands)
	queued := len(p.queue) > 0
	p.mu.Unlock()
	if queued {
		p.signal()
	}
}

// abandon fails all entries in flight with ErrUnknownOutcome. It is called when raft has stopped and will not resolve them.
func (p *proposer) abandon() {
	p.mu.Lock()
	left := make([]*batch, 0, len(p.inFlight))
	for seq, b := range p.inFlight {
		left = append(left, b)
		delete(p.inFlight, seq)
	}
	p.mu.Unlock()
	for _, b := range left {
		b.fail(ErrUnknownOutcome)
		p.release(b)
	}
}

// idle reports whether nothing is queued or in flight.
func (p *proposer) idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) == 0 && p.slots == 0
}

// deliver gives each caller its results.
func (b *batch) deliver(results []task.Result) {
	for _, pr := range b.proposals {
		if own := results[:pr.n:pr.n]; refusedByRewind(own) {
			pr.done(nil, errRewinding)
		} else {
			pr.done(own, nil)
		}
		results = results[pr.n:]
	}
}

func (b *batch) fail(err error) {
	for _, pr := range b.proposals {
		pr.done(nil, err)
	}
}

// A proposal is based on the state that its caller has read. A restore replaces that state, after which a reference such as a position in
// the history may identify a different task. Each entry therefore records the timeline of its commands, and has no effect in any other
// timeline.

// proposalTimeline is the timeline of the state on which a proposal is based. The zero value stands for the timeline that is current when
// the proposal is queued.
type proposalTimeline struct {
	set      bool
	timeline uint64
}

// Timeline returns the timeline of this member's state. A caller that bases commands on a read must call Timeline before the read, and pass
// the result to SubmitSeen.
func (n *Node) Timeline() uint64 { return n.replica.timeline.Load() }

// SubmitSeen is like Submit, for commands that refer to state that the caller read in the given timeline. If a restore takes effect before
// the commands are applied, they fail with ErrRestored.
func (n *Node) SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	n.proposer.submitSeen(cs, proposalTimeline{true, timeline}, urgent, done)
}

// enterTimeline switches to a new timeline. It rejects the queued proposals, which belong to the old timeline, and closes the proposer
// until this member starts serving as leader again. It does nothing if the timeline is unchanged.
//
// It must be called before the new state becomes visible. A proposal based on the old state is then either already queued, and rejected
// here, or arrives later and finds a different timeline or a closed proposer.
func (p *proposer) enterTimeline(timeline uint64) {
	p.mu.Lock()
	same := p.timeline == timeline
	p.timeline = timeline
	p.mu.Unlock()
	if !same {
		p.close(ErrRestored)
	}
}

// smallEncoding is the size limit of the pool of small buffers. Larger buffers have a separate pool, so that a single task never occupies a
// buffer that was sized for a batch.
const smallEncoding = 64 << 10

// newTaskOverhead is the approximate encoded size of a new task without its payload.
const newTaskOverhead = 64

// smallEncodings and batchEncodings are buffers for encoded commands.
var smallEncodings, batchEncodings = sync.Pool{New: newEncoding}, sync.Pool{New: newEncoding}

func newEncoding() any { return new([]byte) }

// encode encodes commands into a pooled buffer, which the caller must pass to recycle.
func encode(cs []task.Command) *[]byte {
	pool, size := &smallEncodings, encodedSize(cs)
	if size > smallEncoding {
		pool = &batchEncodings
	}
	b := pool.Get().(*[]byte)
	*b = slices.Grow(*b, size)
	for _, c := range cs {
		*b = task.AppendCommand(*b, c)
	}
	return b
}

// recycle returns a buffer to its pool.
func recycle(b *[]byte) {
	pool := &batchEncodings
	switch size := cap(*b); {
	case size <= smallEncoding:
		pool = &smallEncodings
	case size > 2*MaxEntryBytes:
		return
	}
	*b = (*b)[:0]
	pool.Put(b)
}

// encodedSize estimates the encoded size of the commands. It counts only the tasks of Enqueue commands, because the rest is usually small.
func encodedSize(cs []task.Command) (size int) {
	for _, c := range cs {
		if e, ok := task.Inner(c).(*task.Enqueue); ok {
			for i := range e.Tasks {
				size += newTaskOverhead + len(e.Tasks[i].Payload)
			}
		}
	}
	return size
}
