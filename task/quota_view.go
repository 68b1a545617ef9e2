package task

import "iter"

// DelayOf returns the delay of an attempt, and whether the attempt is running.
func (v View) DelayOf(lease LeaseRef) (delay FollowUpDelay, held bool) { return v.m.delayOf(lease) }

// HasQuotas reports whether any quota exists.
func (v View) HasQuotas() bool { return len(v.m.quotas.sorted) > 0 }

// Quotas returns copies of all quotas, ordered by pattern.
func (v View) Quotas() []Quota { return copyQuotas(v.m.quotas.sorted) }

// QuotasBeyond yields the quotas that use at least the given percentage of their memory. They must
// not be modified.
func (v View) QuotasBeyond(percent uint64) iter.Seq[*Quota] {
	return func(yield func(*Quota) bool) {
		for _, quota := range v.m.quotas.sorted {
			if limit := quota.Limits.MemoryBytes; limit != 0 && quota.Use.MemoryBytes >= limit/100*percent && !yield(quota) {
				return
			}
		}
	}
}

// Quota returns the quota with the given pattern.
func (v View) Quota(pattern string) (Quota, bool) {
	if i, ok := v.m.quotas.find(pattern); ok {
		return *v.m.quotas.sorted[i], true
	}
	return Quota{}, false
}

func copyQuotas(list []*Quota) []Quota {
	out := make([]Quota, len(list))
	for i, quota := range list {
		out[i] = *quota
	}
	return out
}

// Metered reports whether a quota may refuse work.
func (v View) Metered() bool { return v.m.meter.mode == meterAll }

// JournalBytes returns the size of a queue's journals. It is 0 for a queue without max_bytes.
func (v View) JournalBytes(name string) uint64 {
	if queue := v.m.queueNames[name]; queue == nil || queue.settings.MaxBytes == 0 {
		return 0
	}
	if account := v.m.meter.byName[name]; account != 0 {
		return v.m.meter.accounts[account].journals
	}
	return 0
}

// ByteLimits yields the limits on memory and payloads that apply to an existing queue.
func (v View) ByteLimits(name string) iter.Seq[QuotaError] {
	return func(yield func(QuotaError) bool) {
		queue := v.m.queueNames[name]
		if queue == nil {
			return
		}

		for _, quota := range queue.quotas {
			for _, limit := range [...]QuotaLimit{LimitMemory, LimitPayloads} {
				described := quota.Describe(limit)
				if described.Max != 0 && !yield(described) {
					return
				}
			}
		}
	}
}

// FullestQuota returns the queue's memory or payload limit with the highest percentage used, or
// false if it has no such limit.
func (v View) FullestQuota(queue string) (fullest QuotaError, ok bool) {
	for limit := range v.ByteLimits(queue) {
		if !ok || limit.Percent() > fullest.Percent() {
			fullest = limit
			ok = true
		}
	}
	return fullest, ok
}

// QuotaCharge returns what a live task adds to its quotas, and whether it is a child.
func (v View) QuotaCharge(id ID) (use QuotaUse, child bool) {
	slot := v.m.index.Get(id)
	use = v.m.meter.chargeOf(slot).use()
	child = slot != 0 && v.m.tasks.At(slot).hasFlag(flagChild)
	return use, child
}

// AwaitsChild reports whether a live task has a child that has not ended.
func (v View) AwaitsChild(id ID) bool {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return false
	}
	for _, entry := range v.m.journalOf(v.m.tasks.At(slot)).all() {
		if entry.kind() == EntryChild && entry.state() == EntryPending {
			return true
		}
	}
	return false
}

// AdmitsSession reports whether a team may open another session, given a limit on
// Footprint.Sessions. A session counts for the teams that cover its first queue. If the limit is
// reached, the call takes time in proportion to the number of sessions.
func (v View) AdmitsSession(team Team, limit uint64) bool {
	total := v.MemoryFootprint().Sessions
	if total < limit || team == "" {
		return total < limit
	}
	held := 0
	for _, s := range v.m.sessions.all {
		if s == nil || len(s.queues) == 0 || !team.Covers(s.queues[0].name) {
			continue
		}
		held += s.footprint()
		for i := range s.queues {
			if x := s.queues[i].pattern; x != nil {
				held += patternFootprint / x.sessions
			}
		}
		if !MayTake(held, int(total), int(limit)) {
			break
		}
	}
	return MayTake(held, int(total), int(limit))
}

// AdmitsWeights reports whether a team may set fair weights, given a limit on Footprint.Weights.
func (v View) AdmitsWeights(team Team, limit uint64) bool {
	if uint64(v.m.weightBytes) < limit || team == "" {
		return uint64(v.m.weightBytes) < limit
	}
	held := 0
	for q := range v.m.allQueues() {
		if len(q.settings.FairWeights) > 0 && team.Covers(q.name) {
			held += weightsFootprint(q.settings.FairWeights)
		}
	}
	return MayTake(held, v.m.weightBytes, int(limit))
}

// quotasOfRecord returns the quotas to which a record other than a task is charged.
func (t *meter) quotasOfRecord(key itemKey) []*Quota {
	if item := t.items[key]; item != nil {
		return t.quotasOfItem(item)
	}
	return nil
}
