package task

import "strings"

// KeyLimits are the limits of one fair key. A zero field means that the queue's KeyMaxRunning or KeyRate applies.
type KeyLimits struct {
	MaxRunning uint32
	Rate       Rate
}

// KeyChange changes the selected limits of a fair key, which must not be empty.
type KeyChange struct {
	Key                    string
	SetMaxRunning, SetRate bool
	Limits                 KeyLimits
}

// SetKeyLimits changes the limits of some fair keys. It creates the queue if necessary.
type SetKeyLimits struct {
	Queue string
	Keys  []KeyChange
	// Team is the team that the leader charges for the limits; see Machine.AdmitsControls. It is not written to the log.
	Team Team
}

// apply returns the limits that result from the change.
func (c *KeyChange) apply(l KeyLimits) KeyLimits {
	if c.SetMaxRunning {
		l.MaxRunning = c.Limits.MaxRunning
	}
	if c.SetRate {
		l.Rate = c.Limits.Rate
	}
	if l.Rate.IsZero() {
		l.Rate = Rate{}
	}
	return l
}

func (t *fairKey) compare(key string) int { return strings.Compare(t.at.key, key) }

// ownLimits returns the limits that were set for a key, which may be nil.
func (t *fairKey) ownLimits() KeyLimits {
	if t == nil || t.own == nil {
		return KeyLimits{}
	}
	return *t.own
}

// maxRunning and rate return the limits that apply to a key of the queue q.
func (t *fairKey) maxRunning(q *queue) uint32 {
	if t.own != nil && t.own.MaxRunning > 0 {
		return t.own.MaxRunning
	}
	return q.settings.KeyMaxRunning
}

func (t *fairKey) rate(q *queue) Rate {
	if t.own != nil && !t.own.Rate.IsZero() {
		return t.own.Rate
	}
	return q.settings.KeyRate
}

func (*SetKeyLimits) opcode() opcode      { return opSetKeyLimits }
func (*SetKeyLimits) level() uint32       { return LevelHolds }
func (*SetKeyLimits) creates() creation   { return creation{} }
func (c *SetKeyLimits) needs(w *needWalk) { w.controls(c, NeedNew) }

func (c *SetKeyLimits) apply(m *Machine) Result {
	valid := m.level >= LevelHolds
	for i := range c.Keys {
		valid = valid && c.Keys[i].Key != ""
	}
	if !valid {
		return Result{Code: Invalid}
	}
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	for i := range c.Keys {
		t := m.fairKeyFor(q, c.Keys[i].Key)
		q.setOwnLimits(m, t, c.Keys[i].apply(t.ownLimits()))
		t.limit.clamp(t.rate(q), m.now)
		m.touchFairKey(t)
		m.limitFairKey(t)
		m.dropFairKeyIfUnused(t)
	}
	m.dirty.bytes += len(c.Keys) * recordOverhead
	return Result{}
}

// setOwnLimits stores the limits of a key, without applying them.
func (q *queue) setOwnLimits(m *Machine, t *fairKey, limits KeyLimits) {
	limited := limits != KeyLimits{}
	change := b2i(limited) - b2i(t.own != nil)
	if t.own = nil; limited {
		t.own = &limits
	}
	switch {
	case change > 0:
		q.limitedKeys.add(t.at.key, t)
	case change < 0:
		q.limitedKeys.remove(t.at.key)
	}
	m.fairKeys.controlled += change * b2i(!t.held)
	q.countControl(m, change*limitedKeyFootprint(t.at.key))
}
