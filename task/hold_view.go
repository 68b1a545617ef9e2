package task

// HoldOn returns the hold that covers a pending, scheduled or blocked task. If several do, it
// returns the one that ends last.
func (v View) HoldOn(id ID) (last ActiveHold, held bool) {
	slot := v.m.index.Get(id)
	if slot == 0 || !waits(v.m.tasks.At(slot).state) {
		return ActiveHold{}, false
	}

	rec := v.m.tasks.At(slot)
	queue := v.m.queueOf(rec)
	targets := [...]HoldTarget{
		{Scope: HoldKey, Name: v.m.keysOf(rec).fairKey},
		{Scope: HoldKind, Name: v.m.kindOf(rec)},
		{Scope: HoldQueue},
	}
	for _, target := range targets {
		hold := queue.holds.Get(target)
		if hold == nil {
			continue
		}
		if !held || hold.end() > last.end() {
			last = hold.ActiveHold
			held = true
		}
	}
	return last, held
}

// HoldOf returns the hold on a target.
func (v View) HoldOf(queue string, target HoldTarget) (ActiveHold, bool) {
	q := v.m.queueNames[queue]
	if q == nil {
		return ActiveHold{}, false
	}
	hold := q.holds.Get(target)
	if hold == nil {
		return ActiveHold{}, false
	}
	return hold.ActiveHold, true
}

// QueueHolds returns the hold on a whole queue, and then those on its kinds by name.
func (v View) QueueHolds(queue string) (list []ActiveHold) {
	q := v.m.queueNames[queue]
	if q == nil {
		return nil
	}

	if hold := q.holds.Get(HoldTarget{Scope: HoldQueue}); hold != nil {
		list = append(list, hold.ActiveHold)
	}
	for hold := range q.holds.From(HoldTarget{Scope: HoldKind}) {
		if hold.Target.Scope == HoldKind {
			list = append(list, hold.ActiveHold)
		}
	}
	return list
}
