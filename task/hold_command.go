package task

// HoldTasks places a hold, unless the target has one that ends later. It creates the queue if necessary.
type HoldTasks struct {
	Queue  string
	Target HoldTarget
	For    Duration // 0 means until it is lifted
	Reason string
	SetBy  string
	// Team is the team that the leader charges for the hold; see Machine.AdmitsControls. It is not written to the log.
	Team Team
}

// LiftHold ends the hold on a target. Items[0].Other is 1 if there was one.
type LiftHold struct {
	Queue  string
	Target HoldTarget
}

// KeyHold makes a snooze hold the fair key of its task; see Outcome.Hold.
type KeyHold struct{ Reason string }

func (*HoldTasks) opcode() opcode      { return opHoldTasks }
func (*HoldTasks) level() uint32       { return LevelHolds }
func (*HoldTasks) creates() creation   { return creation{} }
func (c *HoldTasks) needs(w *needWalk) { w.controls(c, NeedSignal) }

func (c *HoldTasks) isNoOp(m *Machine) bool {
	q, ok := m.queueNames[c.Queue]
	return ok && q.isOutlasted(new(c.hold(m.now)))
}

func (c *HoldTasks) apply(m *Machine) Result {
	if m.level < LevelHolds || c.For < 0 {
		return Result{Code: Invalid}
	}
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	if c.Target.Scope == HoldKind && q.heldKinds >= maxKindHolds && q.holds.get(c.Target) == nil {
		return Result{Code: TooManyHolds}
	}
	m.holds.place(m, q, c.hold(m.now))
	return Result{}
}

// hold returns the hold that the command asks for. Its strings alias the command's.
func (c *HoldTasks) hold(now Time) ActiveHold {
	h := ActiveHold{Target: c.Target, Reason: truncateText(c.Reason, MaxHoldReason), SetBy: truncateText(c.SetBy, MaxHoldReason), SetAt: now}
	if c.For > 0 {
		h.Until = after(now, c.For)
	}
	return h
}

// holdsKey reports whether an outcome holds the fair key of its task.
func (o *Outcome) holdsKey(level uint32) bool {
	return o.Hold != nil && o.Kind == OutcomeSnooze && o.Delay > 0 && level >= LevelHolds
}

// holdKey places the hold of a running task's outcome. No budget refuses it: there is at most one for each fair key of a task that was
// admitted, and it counts against the admission of further tasks.
func (o *Outcome) holdKey(m *Machine, r *record) {
	target := HoldTarget{HoldKey, m.keysOf(r).fairKey}
	c := HoldTasks{Target: target, For: o.Delay, Reason: o.Hold.Reason, SetBy: m.sessions.all[r.owner].worker}
	h := c.hold(m.now)
	h.Task = r.id
	m.holds.place(m, m.queueOf(r), h)
}

func (*LiftHold) opcode() opcode    { return opLiftHold }
func (*LiftHold) level() uint32     { return LevelHolds }
func (*LiftHold) creates() creation { return creation{} }
func (*LiftHold) needs(*needWalk)   {}

func (c *LiftHold) isNoOp(m *Machine) bool {
	_, held := m.HoldOf(c.Queue, c.Target)
	return !held
}

func (c *LiftHold) apply(m *Machine) Result {
	q, ok := m.queueNames[c.Queue]
	switch {
	case m.level < LevelHolds:
		return Result{Code: Invalid}
	case !ok:
		return Result{Code: NoSuchQueue}
	}
	h := q.holds.get(c.Target)
	if h != nil {
		m.holds.end(m, h)
	}
	return Result{Items: []Item{{Other: uint64(b2i(h != nil))}}}
}
