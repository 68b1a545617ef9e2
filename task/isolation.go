package task

// When a worker crashes, the crash counts against every task that it held, because the cluster
// cannot tell which one caused it. Tasks that were involved in crashes are therefore separated
// halfway to their limits: a session never holds an isolated task beside another task that
// has had a worker death or has lost a lease. All other tasks run side by side, so one killed
// worker slows nothing down.

// risk classifies a task by its worker deaths and lost leases. Pending tasks are grouped by risk,
// so dispatch passes over any number of them at no cost. A task's risk does not depend on the
// feature level, so nothing is regrouped when the level rises.
type risk uint8

const (
	riskNone     risk = iota
	riskLostOnce      // one lost lease, and no death
	riskDiedOnce      // one death, and at most one lost lease
	riskRepeated      // two deaths, or two lost leases
	riskHigh          // half of its limit of deaths, or as many lost leases but at least two

	riskCount
)

// risks is a set of risks.
type risks uint8

const allRisks risks = 1<<riskCount - 1

func (set risks) has(k risk) bool { return set&(1<<k) != 0 }

// riskOf returns a task's risk, which must not change while the task is in a list; see leave.
func (s *slab) riskOf(r *record) risk {
	x := s.extra(r)
	if x.deaths == 0 && x.lostLeases == 0 {
		return riskNone
	}

	half := uint8((int(s.shape(r).maxDeaths) + 1) / 2)
	switch {
	case x.deaths >= max(half, 1), x.lostLeases >= max(half, isolateAfterLost):
		return riskHigh
	case x.deaths >= 2, x.lostLeases >= 2:
		return riskRepeated
	case x.deaths == 1:
		return riskDiedOnce
	}
	return riskLostOnce
}

// isolatedRisks returns the risks of the tasks that are isolated at a feature level.
func isolatedRisks(level uint32) risks {
	switch {
	case level < levelIsolation:
		return 1<<riskDiedOnce | 1<<riskRepeated | 1<<riskHigh
	case level < levelHalfwayIsolation:
		return 1<<riskRepeated | 1<<riskHigh
	}
	return 1 << riskHigh
}

// conflicts returns the risks of the tasks that may not share a session with a task of risk k. The
// relation is symmetric.
func (m *Machine) conflicts(k risk) risks {
	isolated := isolatedRisks(m.level)
	involved := allRisks &^ (1 << riskNone)
	if m.level < levelIsolation {
		involved = isolated
	}

	switch {
	case isolated.has(k):
		return involved
	case involved.has(k):
		return isolated
	}
	return 0
}

// admitted returns the risks of the tasks that a session may receive beside those that it holds.
func (m *Machine) admitted(s *session) risks {
	set := allRisks
	for k := riskLostOnce; k < riskCount; k++ {
		if s.byRisk[k] > 0 {
			set &^= m.conflicts(k)
		}
	}
	return set
}

// announceUnisolated announces the queues with pending tasks that were isolated at the previous
// feature level, and may now run side by side.
func (m *Machine) announceUnisolated(previous uint32) {
	freed := isolatedRisks(previous) &^ isolatedRisks(m.level)
	for q := range m.allQueues() {
		for _, class := range q.classes {
			if freed.has(m.tree.At(class).risk) {
				m.announce(q)
			}
		}
	}
}

// Quarantine describes a task that became a dead letter because it reached its limit on worker
// deaths or lost leases.
type Quarantine struct {
	ID           ID
	Queue        string // where it ran
	Worker       string // that held its last lease
	WorkerDeaths uint8
	LostLeases   uint16
}

// quarantine makes a task a dead letter with the reason ReasonPoison. The task must not be in a
// list; see leave.
func (m *Machine) quarantine(s slot, r *record, worker string) {
	x := m.tasks.extend(r)
	x.at = m.now
	x.reason = ReasonPoison
	c := m.coldOf(r)
	m.extendStreak(r, &c)
	m.setCold(r, c)
	if m.level >= levelIsolation {
		m.effects.Quarantined = append(m.effects.Quarantined, Quarantine{
			ID: r.id, Queue: m.queueOf(r).name, Worker: worker, WorkerDeaths: x.deaths, LostLeases: m.coldOf(r).lostLeases,
		})
	}
	m.transit(s, r, DeadLetter)
}
