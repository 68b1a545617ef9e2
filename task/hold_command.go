package task

// This file has the commands that place and lift holds. hold.go keeps the holds, and hold_record.go
// encodes both.

// HoldTasks places a hold, unless the target has one that ends later. It creates the queue if
// necessary.
type HoldTasks struct {
	Queue  string
	Target HoldTarget
	For    Duration // 0 means until it is lifted
	Reason string
	SetBy  string
	// Team is the team that the leader charges for the hold; see Machine.AdmitsControls. It is not
	// written to the log.
	Team Team
}

// LiftHold ends the hold on a target. Items[0].Other is 1 if there was one.
type LiftHold struct {
	Queue  string
	Target HoldTarget
}

// KeyHold makes a snooze hold the fair key of its task; see Outcome.Hold.
type KeyHold struct{ Reason string }

// HoldTasks implements Command.

func (*HoldTasks) opcode() opcode      { return opHoldTasks }
func (*HoldTasks) level() uint32       { return LevelHolds }
func (*HoldTasks) creates() creation   { return creation{} }
func (c *HoldTasks) needs(w *needWalk) { w.controls(c, NeedSignal) }

// isNoOp reports whether the target already has a hold that ends later.
func (c *HoldTasks) isNoOp(m *Machine) bool {
	queue, ok := m.queueNames[c.Queue]
	if !ok {
		return false
	}
	requested := c.hold(m.now)
	return queue.isOutlasted(&requested)
}

func (c *HoldTasks) apply(m *Machine) Result {
	if m.level < LevelHolds || c.For < 0 {
		return Result{Code: Invalid}
	}
	queue, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}

	// An existing hold can be extended even at the limit.
	addsKind := c.Target.Scope == HoldKind && queue.holds.get(c.Target) == nil
	if addsKind && queue.heldKinds >= maxKindHolds {
		return Result{Code: TooManyHolds}
	}
	m.holds.place(m, queue, c.hold(m.now))
	return Result{}
}

// hold returns the hold that the command asks for. Its strings alias the command's.
func (c *HoldTasks) hold(now Time) ActiveHold {
	hold := ActiveHold{
		Target: c.Target,
		Reason: truncateText(c.Reason, MaxHoldReason),
		SetBy:  truncateText(c.SetBy, MaxHoldReason),
		SetAt:  now,
	}
	if c.For > 0 {
		hold.Until = after(now, c.For)
	}
	return hold
}

// holdsKey reports whether an outcome holds the fair key of its task.
func (o *Outcome) holdsKey(level uint32) bool {
	return o.Hold != nil && o.Kind == OutcomeSnooze && o.Delay > 0 && level >= LevelHolds
}

// holdKey places the hold of a running task's outcome. No budget refuses it: there is at most one
// for each fair key of a task that was admitted, and it counts against the admission of further
// tasks.
func (o *Outcome) holdKey(m *Machine, rec *record) {
	command := HoldTasks{
		Target: HoldTarget{Scope: HoldKey, Name: m.keysOf(rec).fairKey},
		For:    o.Delay,
		Reason: o.Hold.Reason,
		SetBy:  m.sessions.all[rec.owner].worker,
	}
	requested := command.hold(m.now)
	requested.Task = rec.id
	m.holds.place(m, m.queueOf(rec), requested)
}

// LiftHold implements Command.

func (*LiftHold) opcode() opcode    { return opLiftHold }
func (*LiftHold) level() uint32     { return LevelHolds }
func (*LiftHold) creates() creation { return creation{} }
func (*LiftHold) needs(*needWalk)   {}

func (c *LiftHold) isNoOp(m *Machine) bool {
	_, held := m.HoldOf(c.Queue, c.Target)
	return !held
}

func (c *LiftHold) apply(m *Machine) Result {
	if m.level < LevelHolds {
		return Result{Code: Invalid}
	}
	queue, ok := m.queueNames[c.Queue]
	if !ok {
		return Result{Code: NoSuchQueue}
	}

	// A missing hold is not an error: it may just have ended by itself.
	var lifted uint64
	if hold := queue.holds.get(c.Target); hold != nil {
		m.holds.end(m, hold)
		lifted = 1
	}
	return Result{Items: []Item{{Other: lifted}}}
}
