package raftfsm

import "github.com/rowlock/rowlock/task"

// This file keeps proposals from taking effect across a restore from a backup.
//
// A proposal is based on the state that its caller has read. A restore replaces that state, after
// which a reference such as a position in the task history may identify a different task. Each
// restore therefore starts a new timeline (task.Timeline), and a proposal from an earlier one
// fails with ErrRestored, however far it has come:
//
//   - If it is not queued yet, proposer.add rejects it.
//   - If it is queued, enterTimeline rejects it.
//   - If it is in the log, its entry's header records the timeline, and every member skips the
//     entry (fsm.skipStale).

// proposalTimeline is the timeline of the state on which a proposal is based. The zero value
// stands for the timeline that is current when the proposal is queued.
type proposalTimeline struct {
	set      bool // whether timeline is valid
	timeline uint64
}

// Timeline returns the timeline of this member's state. A caller that bases commands on a read
// must call Timeline before the read, and pass the result to SubmitSeen.
func (n *Node) Timeline() uint64 { return n.replica.timeline.Load() }

// SubmitSeen is like Submit, for commands that refer to state that the caller read in the given
// timeline. If a restore takes effect before the commands are applied, they fail with
// ErrRestored.
func (n *Node) SubmitSeen(
	timeline uint64,
	commands []task.Command,
	urgent bool,
	done func([]task.Result, error),
) {
	basedOn := proposalTimeline{set: true, timeline: timeline}
	n.proposer.submitBasedOn(commands, basedOn, urgent, done)
}

// enterTimeline switches to a new timeline. It rejects the queued proposals, which belong to
// the old timeline, and closes the proposer until this member starts serving as leader again.
// It does nothing if the timeline is unchanged.
//
// It must be called before the new state becomes visible. A proposal based on the old state is
// then either already queued, and rejected here, or arrives later and finds a different
// timeline or a closed proposer.
func (p *proposer) enterTimeline(timeline uint64) {
	p.mu.Lock()
	same := p.timeline == timeline
	p.timeline = timeline
	p.mu.Unlock()

	if !same {
		p.close(ErrRestored)
	}
}
