package task

import (
	"bytes"
	"hash/crc32"
	"slices"
)

// After a deploy, a run may have a kind or payload that no worker can run any more. Under
// OverlapSkip it would stop its schedule, so the next tick replaces it.
//
// Invariant: a tick replaces either all unfinished runs or none, and none of them is running. Two
// runs therefore never overlap.

// replacement decides whether a tick replaces the unfinished runs of its schedule.
type replacement struct {
	m *Machine
	s *schedule
}

// applies reports whether the tick o replaces the runs. A tick whose task would be refused replaces
// nothing.
func (p replacement) applies(o occurrence) bool {
	m := p.m
	s := p.s
	keeps := func(id ID) bool { return p.keeps(id, o.origin) }
	return m.level >= levelTickReplacesOutdated && s.policy.Overlap == OverlapSkip && len(s.live) > 0 && !s.isHeldByPause(m, o) &&
		!slices.ContainsFunc(s.live, keeps) && s.wouldAccept(m, o)
}

// keeps reports whether a run must stay.
func (p replacement) keeps(id ID, origin TickOrigin) bool {
	m := p.m
	if m.groupOf(id) != NoGroup {
		return true
	}
	r := m.tasks.At(m.index.Get(id))
	if r.state == Running || r.enqueued > p.s.updated || r.flags&flagJournal != 0 || m.mayHaveUnrecordedStep(r) {
		return true
	}
	current := p.currentTask()
	if !p.isOutdated(r, &current) {
		return true
	}
	// The handler may have come back since the run last tried it. An operator who triggers the
	// schedule can retry or cancel the run instead.
	operatorDecides := origin == FromTrigger && m.level >= levelTriggerKeepsRun
	if m.coldOf(r).unreached.Since != 0 && !operatorDecides {
		return false
	}
	if served, taken := m.sessions.serve(m.queueOf(r).name, m.kindOf(r)); !served || taken {
		return true
	}
	// The run's workers may only be restarting, while another program serves the queue. So a run
	// that has started is replaced only if a worker takes the schedule's current kind.
	_, deployed := m.sessions.serve(current.Queue, current.Kind)
	return m.tasks.extra(r).token != 0 && !deployed
}

// currentTask returns the schedule's template, or the first task of its workflow or batch.
func (p replacement) currentTask() NewTask {
	if p.s.groupSize > 0 {
		return p.s.group().Tasks[0]
	}
	return p.s.unexpandedTask()
}

// isOutdated reports whether a run's kind or payload differs from what the template would give its
// tick now.
func (p replacement) isOutdated(r *record, template *NewTask) bool {
	if p.s.groupSize > 0 || p.m.kindOf(r) != template.Kind {
		return true
	}
	tick := tickRef{schedule: p.s.name, nominal: p.m.coldOf(r).tick.nominal}
	return !slices.Contains(p.s.policy.payloadDigests(template, tick), r.payloadDigest())
}

// serve reports whether a session serves a queue, and whether one of those takes a kind. Draining
// sessions count.
func (t *sessionTable) serve(queue, kind string) (served, taken bool) {
	for _, s := range t.all {
		if s != nil && slices.ContainsFunc(s.queues, func(q servedQueue) bool { return q.name == queue || (q.isPattern && MatchQueue(q.name, queue)) }) {
			served = true
			if s.takes(kind) {
				return true, true
			}
		}
	}
	return served, false
}

// forgetUnreached is called for a lease whose session ends. The lease may have reached its handler,
// so a run's earlier Unreached must not get it replaced.
func (m *Machine) forgetUnreached(s slot, r *record) {
	if m.level >= levelTickReplacesOutdated && r.flags&flagFromSchedule != 0 {
		m.noteUnreached(s, r, &Outcome{Kind: OutcomeRelease})
	}
}

// payloadDigest stands for a payload in comparisons, because a task's payload may be on disk.
type payloadDigest struct{ length, sum uint32 }

func (r *record) payloadDigest() payloadDigest {
	return payloadDigest{length: r.payloadLen, sum: r.payloadSum}
}

// payloadDigests returns the digests of the payloads that a template can give a tick.
func (p *SchedulePolicy) payloadDigests(template *NewTask, tick tickRef) []payloadDigest {
	// The date of a tick depends on the offset of its time zone, which is not stored. The two
	// extreme offsets and UTC produce every possible date.
	offsets := []ZoneOffset{0}
	if bytes.Contains(template.Payload, []byte(PlaceholderDate)) {
		offsets = []ZoneOffset{-maxZoneOffset, 0, maxZoneOffset}
	}

	var digests []payloadDigest
	for _, offset := range offsets {
		expanded := *template
		p.Expand(&expanded, tick.schedule, tick.nominal, offset)
		digests = append(digests, payloadDigest{
			length: uint32(len(expanded.Payload)),
			sum:    crc32.Checksum(expanded.Payload, castagnoli),
		})
	}
	return digests
}
