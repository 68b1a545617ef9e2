package task_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// This file models unstarted releases, fairness by time and begun work.

// schedulingLevel is the feature level that introduces them.
const schedulingLevel = 11

// fairReturnLevel is the feature level from which an undone lease costs no turn, and an idle key
// saves no credit.
const fairReturnLevel = 12

// canUndo reports whether an unstarted release undoes the lease of a running task.
func (t *modelTask) canUndo() bool { return t.unleased != nil && t.Progress.At <= t.StartedAt }

func (m *model) undoLease(t *modelTask) {
	q, was := m.queueOf(t), t.unleased
	if r := q.Settings.Rate; q.busy != 0 {
		q.busy -= t.price(r)
	}
	if x := m.fairKey(q, t.keys.fairKey); x.busy != 0 {
		x.busy -= t.price(q.limitsOf(t.keys.fairKey).Rate)
	}
	m.pass(m.now) // resets the buckets that are full

	t.undone = true
	m.endLease(t)
	t.undone = false
	t.Attempt = was.Attempt
	t.Token = was.Token
	t.StartedAt = was.StartedAt
	t.ExpiresAt = was.ExpiresAt
	t.holds = was.holds
	t.State = task.Pending
	m.changed(t, task.Running)
	m.makeReady(t)
	m.announce(q.Name)
	key, before := m.fairKey(q, t.keys.fairKey), t.keyBefore
	movedBack := cmp.Or(cmp.Compare(key.turn, before.turn), cmp.Compare(key.used, before.used)) > 0
	if movedBack && m.level >= fairReturnLevel {
		key.turn, key.used = before.turn, before.used
	}
	if was.reserved == 0 {
		t.reserved, t.reservedUntil = 0, 0
	}
	if t.Token == 0 && t.ExpiresAt != 0 && t.ExpiresAt <= m.now {
		m.toDeadLetter(t, task.ReasonExpired)
	}
}

func (q *modelQueue) sharesTime() bool {
	return q.Settings.Fairness == task.FairnessTime && q.Settings.Rate.Tasks == 0
}

// settleKeys starts the keys that have become active at their queue's clock, and forgets the others.
func (m *model) settleKeys() {
	for _, t := range m.live {
		m.fairKey(m.queueOf(t), t.keys.fairKey)
	}
	for k, x := range m.fairKeys {
		q := m.queues[k.queue-1]
		if !x.active {
			x.reading = q.clock
			x.passedOver = false
		}
		x.active = q.sharesTime() && m.isActive(q, k.key)
	}
}

func (m *model) isActive(q *modelQueue, key string) bool {
	_, held := q.holds[task.HoldTarget{Scope: task.HoldKey, Name: key}]
	at, opens := m.keyOpens(q, key)
	mayStart := !held && opens && at <= m.now && m.inQueue(q, task.Pending, sameKey(key)) > 0
	return mayStart || m.inQueue(q, task.Running, sameKey(key)) > 0
}

// applyFloor is called for a task that is about to be leased.
func (m *model) applyFloor(t *modelTask) {
	q := m.queueOf(t)
	if !q.sharesTime() {
		return
	}
	leased := m.fairKey(q, t.keys.fairKey)
	if leased.passedOver {
		leased.reading = max(leased.reading, q.floor)
	}
	if at := min(leased.reading, q.clock); at > q.floor {
		q.floor = at
		for k, x := range m.fairKeys {
			if k.queue == q.Number && m.inQueue(q, task.Running, sameKey(k.key)) == 0 {
				x.passedOver = true
			}
		}
	}
	leased.passedOver = false
}

// chargeTime charges a lease that is about to end.
func (m *model) chargeTime(t *modelTask) {
	q := m.queueOf(t)
	if !q.sharesTime() || t.undone {
		return
	}
	m.settleKeys()
	total := int64(0)
	for k, x := range m.fairKeys {
		if k.queue == q.Number && x.active {
			total += int64(weight(q, k.key))
		}
	}
	x, w := m.fairKey(q, t.keys.fairKey), int64(weight(q, t.keys.fairKey))
	from := max(x.reading, q.clock-60*second)
	x.reading = min(from+max(m.now-t.StartedAt, millisecond)/w, q.clock+60*second)
	charged := q.rest + (x.reading-from)*w
	q.clock += charged / total
	q.rest = charged % total
}

// place lists what orders the pending tasks of one priority. Lower values are leased first.
func (m *model) place(t *modelTask) []int64 {
	q, key := m.queueOf(t), t.keys.fairKey
	var load, reading int64
	if q.sharesTime() {
		load = int64(m.inQueue(q, task.Running, sameKey(key)) / int(weight(q, key)))
		reading = m.fairKey(q, key).reading
	}
	group := int64(2)
	switch {
	case t.ready < 0:
		group = 0
	case t.begun:
		group = 1
	}
	return []int64{load, reading, m.fairKey(q, key).turn, group, t.ready}
}

func (m *model) byPlace(a, b *modelTask) int { return slices.Compare(m.place(a), m.place(b)) }

// ageOfPriority returns the age of the sorted tasks of one priority: that of the first begun task or of the first other one.
func (m *model) ageOfPriority(sorted []*modelTask) task.Duration {
	other := slices.IndexFunc(sorted, func(t *modelTask) bool { return t.begun != sorted[0].begun })
	return max(m.age(sorted[0]), m.age(sorted[max(other, 0)]))
}

// markBegun is called for a task that has been spawned or unblocked.
func (m *model) markBegun(t *modelTask) {
	t.begun = t.State == task.Pending && t.ready > 0 && m.queueOf(t).Settings.BegunFirst
}

func (r random) setScheduling() task.Command {
	return &task.SetQueue{
		Queue:  some(r, "queue", queueNames...),
		Fields: some(r, "fields", task.FieldFairness|task.FieldBegunFirst, task.FieldFairness, task.FieldBegunFirst),
		Settings: task.QueueSettings{
			Fairness:   some(r, "fairness", task.FairnessTime, task.FairnessTurns),
			BegunFirst: some(r, "begun first", true, false),
		},
	}
}

var contenders = []string{"t1", "t2", "t3", ""}

// contend draws tasks that compete in queue q. Some continue a running task.
func (r random) contend() task.Command {
	c := &task.Enqueue{}
	for range r.number("tasks", 2, 5) {
		n := task.NewTask{
			Queue:    "q",
			Kind:     some(r, "kind", "a", "b"),
			FairKey:  some(r, "fair key", contenders...),
			Priority: some(r, "priority", uint8(5), 5, 5, 6),
			TTL:      some(r, "ttl", 0, 0, 30*second),
		}
		switch parent := r.id("parent", task.Running); some(r, "origin", "new", "child", "dependant") {
		case "child":
			n.SpawnedBy = parent
			n.Queue = some(r, "child's queue", "q", "q", "q", "r")
			n.AddedBy = task.LeaseRef{ID: parent, Token: r.token(parent)}
		case "dependant":
			n.DependsOn = []task.ID{parent}
		}
		n.SingletonKey = some(r, "singleton key", "", "", "s")
		n.Ordered = n.SingletonKey != "" && some(r, "ordered", true, false)
		n.StickyKey = some(r, "sticky key", "", "", "", "k")
		r.serviceOptions(&n)
		c.Tasks = append(c.Tasks, n)
	}
	return c
}

// TestSchedulingMatchesTheModel mixes both settings and unstarted releases with limits, holds, operators' commands and restarts.
func TestSchedulingMatchesTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		settings := r.setLimits().(*task.SetQueue).Settings
		settings.MaxRunning = 0
		settings.Rate = rarely(r, 4, "rate", r.rate)
		settings.Fairness = task.FairnessTime
		settings.BegunFirst = true
		queues := []task.QueueWeight{{Queue: "q", Weight: 1}}
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Worker: "w1", Queues: queues},
			&task.OpenSession{Worker: "w2", Queues: queues, Kinds: []string{"a"}},
			setAll(settings))
		draws := []func() task.Command{
			r.tick, r.control, r.holdingSnooze, r.setLimits, r.setScheduling, r.correct, r.move, r.reschedule, r.cancel, r.retry, r.progress,
		}
		saving := g.replicas[1]
		for range r.number("rounds", 5, 10) {
			g.apply(t, 1, r.contend(), &task.Lease{Session: some(r, "worker", uint64(1), 2), Max: some(r, "slots", uint32(3), 1, 5)})
			g.clock += some(r, "run time", second, 0, 7, 3*second, 100*second)
			g.apply(t, 1, r.finish(), r.finish(), some(r, "command", draws...)())
			same(t, "saving", some(r, "then", saving.checkpoint, saving.restart)(), nil)
		}
		g.check(t)
	})
}

// TestReadingsMatchTheModel keeps a backlog for every key, so that the readings decide the order.
// Keys are passed over because of their tasks' priorities and kinds.
func TestReadingsMatchTheModel(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			enqueue := func(key string) task.Command {
				return &task.Enqueue{Tasks: []task.NewTask{{
					Queue:    "q",
					FairKey:  key,
					Kind:     []string{"a", "b"}[random.IntN(2)],
					Priority: uint8(random.IntN(2)),
				}}}
			}

			g := newGroup(2)
			queues := []task.QueueWeight{{Queue: "q", Weight: 1}}
			g.apply(t, 1,
				&task.RaiseFeatureLevel{Level: schedulingLevel},
				&task.OpenSession{Worker: "w1", Queues: queues},
				&task.OpenSession{Worker: "w2", Queues: queues, Kinds: []string{"a"}},
				&task.SetQueue{Queue: "q", Fields: task.FieldFairness, Settings: byTime})
			for _, key := range slices.Repeat(contenders, 4) {
				g.apply(t, 1, enqueue(key))
			}

			var running []task.Leased
			for round := range 100 {
				if round == 15 {
					g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
				}
				lease := &task.Lease{Session: 1 + random.Uint64N(2), Max: uint32(3 - len(running))}
				running = append(running, g.apply(t, 1, lease)[0].Leased...)
				if len(running) == 0 {
					continue
				}

				i := random.IntN(len(running))
				outcome := task.Outcome{ID: running[i].ID, Token: running[i].Token}
				if random.IntN(5) == 0 {
					outcome.Kind = task.OutcomeUnstarted
				} else {
					g.apply(t, 1, enqueue(running[i].FairKey))
				}
				running = slices.Delete(running, i, i+1)
				g.clock += random.Int64N(3 * second)
				g.apply(t, 1, &task.Finish{Outcomes: []task.Outcome{outcome}})

				same(t, "checkpoint", g.replicas[1].checkpoint(), nil)
				same(t, "restart", g.replicas[1].restart(), nil)
			}
		})
	}
}

// TestNoEligibleKeyStarves keeps a backlog for every key. One of them also has an endless supply of begun work, and some leases are undone.
func TestNoEligibleKeyStarves(t *testing.T) {
	// A key waits at most until each of the 3 others has made up for a task of 3 s, at a weight of 2 and with tasks of 1 s, and has then
	// taken one more turn. Undone leases are not counted.
	const longestWait = 3 * (3*2 + 2)
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		r := random{t, g.model}
		settings := r.setScheduling().(*task.SetQueue).Settings
		settings.FairWeights = some(r, "weights", nil, []task.KeyWeight{{Key: "t1", Weight: 2}, {Key: "t2", Weight: 2}})
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
			setAll(settings))
		takes := map[string]task.Duration{}
		for _, key := range contenders {
			takes[key] = some(r, "run time", second, 3*second)
			g.apply(t, 1, &task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: "q", FairKey: key}}, 2)})
		}

		leasedAt := map[string]int{}
		for completed := 0; completed < 2*longestWait; {
			l := g.apply(t, 1, &task.Lease{Session: 1, Max: 1})[0].Leased[0]
			outcome := task.Outcome{ID: l.ID, Token: l.Token}
			if r.number("returned", 0, 9) == 9 {
				outcome.Kind = task.OutcomeUnstarted
				g.apply(t, 1, &task.Finish{Outcomes: []task.Outcome{outcome}})
				continue
			}
			leasedAt[l.FairKey] = completed
			next := task.NewTask{Queue: "q", FairKey: l.FairKey}
			if l.FairKey == "t1" {
				next.DependsOn = []task.ID{l.ID}
			}
			g.clock += takes[l.FairKey]
			g.apply(t, 1, &task.Enqueue{Tasks: []task.NewTask{next}}, &task.Finish{Outcomes: []task.Outcome{outcome}}, &task.Tick{})
			completed++

			key := slices.MinFunc(contenders, func(a, b string) int { return cmp.Compare(leasedAt[a], leasedAt[b]) })
			if waited := completed - leasedAt[key]; waited > longestWait {
				t.Fatalf("key %q has waited for %d tasks", key, waited)
			}
		}
	})
}
