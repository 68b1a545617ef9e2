package raftfsm

import (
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
	// maxInFlight bounds the entries in flight. Raft's channel of proposals holds 64 and the channel to the watcher
	// twice this, so that neither ever blocks the flusher.
	maxInFlight = setaside.MaxInFlight
	// companionRoom is what every entry keeps free for its header and for companions.
	companionRoom = 8 << 10
	// maxProposal is the largest encoding of commands that are proposed together.
	maxProposal      = MaxEntryBytes - companionRoom
	maxLargeProposal = MaxLargeEntryBytes - companionRoom
	// urgentPart of the bounds is kept for urgent commands.
	urgentPart = 8
)

// Dispatcher hands out work while this member leads. None of its methods may block, nor call Propose or Read.
type Dispatcher interface {
	// Companions is called with the commands of an entry that is about to be sealed. It may return further commands,
	// which travel behind them.
	Companions(cs []task.Command) []Companion
	// Applied is called after each entry that was applied while this member led, behind the calls of done.
	Applied(eff task.Effects)
	// Leadership tells that this member begins or ends to lead.
	Leadership(leader bool)
}

// Companion is a command that the dispatcher adds to an entry. Done is called like that of Submit, exactly once.
type Companion struct {
	Command task.Command
	Done    func(task.Result, error)
}

// proposal is what one caller wants to have in one entry.
type proposal struct {
	n       int // commands
	encoded *[]byte
	done    func([]task.Result, error)
	seen    seen
	memory  int64 // reserved with the memoryGuard
}

// batch is what becomes one entry.
type batch struct {
	seq       uint64
	commands  []task.Command
	proposals []proposal
	bytes     int
	memory    int64     // reserved by its proposals
	timeline  uint64    // that all its proposals are of
	born      time.Time // of its first command
	sealed    time.Time // when raft was given its entry
}

// proposer packs commands into entries (group commit) and gives every caller its own results.
//
// A proposal is in exactly one place: the queue, refused, or a batch in flight; whoever takes it from there calls done.
type proposer struct {
	config ProposalConfig
	log    interface {
		Apply(entry []byte, timeout time.Duration) raft.ApplyFuture
	}
	clock   *clock.Clock
	room    interface{ Admit(size int) error }
	memory  *memoryGuard
	metrics *metrics
	node    uint64 // this process' random name, in the header of its entries
	wake    chan struct{}
	watched chan watched
	answers func(err error)   // sees how raft answered each entry
	closed  func() error      // why proposals are refused, when they are
	level   func() uint32     // the cluster's feature level
	helper  func() Dispatcher // who adds companions; nil: nobody

	random *rand.ChaCha8 // the flusher's
	seq    uint64        // the flusher's
	crowd  int           // the flusher's: proposals per entry, as a decaying maximum
	yield  func()        // lets other goroutines run

	mu       sync.Mutex // guards the rest
	leads    bool       // proposals are taken
	timeline uint64     // of the state that proposals are for
	ended    bool       // the flusher has, and they never will be again
	queue    []*batch
	inFlight map[uint64]*batch
	slots    int // of InFlight that are in use
	held     int // handovers under way, during which no entry is sealed
	refused  []refusal
	bytes    int // queued and in flight
	commands int
}

type refusal struct {
	done func([]task.Result, error)
	err  error
}

// watched is an entry that raft has been given.
type watched struct {
	seq    uint64
	future raft.ApplyFuture
}

// submit queues commands that stay adjacent in one entry. While the node runs it never calls done itself.
func (p *proposer) submit(cs []task.Command, urgent bool, done func([]task.Result, error)) {
	p.submitSeen(cs, seen{}, urgent, done)
}

// submitSeen is submit for what somebody proposes because of what he has seen.
func (p *proposer) submitSeen(cs []task.Command, s seen, urgent bool, done func([]task.Result, error)) {
	switch err := p.enqueue(cs, s, urgent, done); {
	case err == nil:
	case p.refuse(done, err):
		p.signal()
	default:
		done(nil, err)
	}
}

// refuse has the flusher call done; false: it has ended.
func (p *proposer) refuse(done func([]task.Result, error), err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.refused = append(p.refused, refusal{done, err})
	}
	return !p.ended
}

func (p *proposer) enqueue(cs []task.Command, s seen, urgent bool, done func([]task.Result, error)) error {
	if len(cs) == 0 {
		return errors.New("nothing to propose")
	}
	for _, c := range cs {
		if need := task.LevelOf(c); need > task.BaseLevel && need > p.level() {
			return ErrLevel
		}
	}
	encoded := encode(cs)
	if slices.ContainsFunc(cs, func(c task.Command) bool { return task.Inner(c) != c }) { // built by several hands
		if err := task.CheckCommands(*encoded); err != nil {
			recycle(encoded)
			return fmt.Errorf("refusing to propose an undecodable command: %w", err)
		}
	}
	if creates(cs) {
		if err := p.room.Admit(len(*encoded)); err != nil {
			recycle(encoded)
			return err
		}
	}
	reserved, err := p.memory.admit(cs, len(*encoded))
	if err == nil {
		err = p.add(cs, proposal{n: len(cs), encoded: encoded, done: done, seen: s, memory: reserved}, urgent)
	} else if closed := p.closedError(); closed != nil { // the leader decides
		err = closed
	}
	if err != nil {
		p.memory.release(reserved)
		recycle(encoded)
	}
	return err
}

// closedError returns why proposals are refused, or nil while this member takes them.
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
	if pr.seen.any && pr.seen.timeline != p.timeline {
		return ErrRestored
	}
	if !p.leads {
		return p.closed()
	}
	maxBytes, maxCommands := p.config.PendingBytes, p.config.PendingCommands
	if urgent {
		maxBytes += maxBytes / urgentPart
		maxCommands += max(maxCommands/urgentPart, 1)
	}
	if p.bytes+size > maxBytes || p.commands+len(cs) > maxCommands {
		p.metrics.overloads.Inc()
		return ErrOverloaded
	}
	var b *batch
	if last := len(p.queue) - 1; last >= 0 && p.queue[last].bytes+size <= p.config.EntryBytes {
		b = p.queue[last]
	} else {
		b = &batch{born: time.Now(), timeline: p.timeline}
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

// creates reports whether the commands make new tasks, or what makes them.
func creates(cs []task.Command) bool {
	for _, c := range cs {
		switch c := task.Inner(c).(type) {
		case *task.WriteJournal:
			if c.HasChildren() {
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
	default: // it is going to look already
	}
}

// open begins to take proposals.
func (p *proposer) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leads = !p.ended
}

// close refuses proposals from now on and those that are queued. What is in flight is left to raft.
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

// take claims an entry in flight; nil: it isn't one of ours, or has been claimed.
func (p *proposer) take(seq uint64) *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.inFlight[seq]
	delete(p.inFlight, seq)
	return b
}

// release frees the place of an entry that was claimed, when its callers have their results.
func (p *proposer) release(b *batch) {
	p.metrics.proposeSeconds.Observe(time.Since(b.born).Seconds())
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

// abandon claims everything in flight: raft is down and will not answer.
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
		pr.done(results[:pr.n:pr.n], nil)
		results = results[pr.n:]
	}
}

func (b *batch) fail(err error) {
	for _, pr := range b.proposals {
		pr.done(nil, err)
	}
}

// What is proposed is for the state that the proposer knows. A restore puts another one in its place, in which a position in the
// history, say, may be another task's. So every entry names the timeline that its commands are of, and is refused in another.

// seen is the timeline of the state that led to a proposal; zero: it is for whichever is there when it is proposed.
type seen struct {
	any      bool
	timeline uint64
}

// Timeline is that of this member's state. A caller who looks at the state asks for it before, and gives it to SubmitSeen.
func (n *Node) Timeline() uint64 { return n.replica.timeline.Load() }

// SubmitSeen is Submit for commands that name what the caller has seen in a timeline: if a restore comes before they are executed they
// are refused with ErrRestored.
func (n *Node) SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	n.proposer.submitSeen(cs, seen{true, timeline}, urgent, done)
}

// enter begins a timeline: what is queued is of the one before, and what comes is refused until this member begins to lead.
//
// Invariant: it is called before the new state can be seen. Whoever proposed what he had seen in the old one was queued
// before, and is turned away, or comes afterwards, and finds the new timeline or that nothing is taken.
func (p *proposer) enter(timeline uint64) {
	p.mu.Lock()
	same := p.timeline == timeline
	p.timeline = timeline
	p.mu.Unlock()
	if !same {
		p.close(ErrRestored)
	}
}

// smallEncoding is the largest buffer of the many that single tasks use; buffers of batches are kept apart, so that no
// single task holds one of their size.
const smallEncoding = 64 << 10

// newTaskRoom is about what a new task takes in a log entry beside its payload.
const newTaskRoom = 64

// smallEncodings and batchEncodings are buffers for encoded commands.
var smallEncodings, batchEncodings = sync.Pool{New: newEncoding}, sync.Pool{New: newEncoding}

func newEncoding() any { return new([]byte) }

// encode makes the bytes of commands, in a buffer that goes back by recycle.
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

// recycle takes a buffer back.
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

// encodedSize is about what the tasks of batches take; the rest is small.
func encodedSize(cs []task.Command) (size int) {
	for _, c := range cs {
		if e, ok := task.Inner(c).(*task.Enqueue); ok {
			for i := range e.Tasks {
				size += newTaskRoom + len(e.Tasks[i].Payload)
			}
		}
	}
	return size
}
