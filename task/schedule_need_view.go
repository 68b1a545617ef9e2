package task

// This file estimates what schedules and their ticks add to the use of quotas; see
// quota_need_view.go.

// yieldTick yields the needs of a due tick, unless it is going to create no task anyway.
func (w *needWalk) yieldTick(tick *ScheduleTick) {
	schedule := w.m.schedules.byName[tick.Schedule]
	if schedule == nil || tick.Missed > 0 {
		return
	}
	if len(w.quotasOfSchedule(schedule)) == 0 {
		return
	}
	policy := &schedule.policy
	skipsForOverlap := policy.Overlap == OverlapSkip && len(schedule.live) > 0
	if skipsForOverlap && policy.Misfire != MisfireCatchUp {
		return
	}

	// Refusing one of the needs refuses the tick, so the others are then omitted.
	yield := func(need QuotaNeed) {
		need.Kind = NeedTick
		need.tick = tick
		if !tick.OverQuota {
			w.yield(need)
		}
	}

	// Creating the tasks may create their queues, each of which is a need of its own.
	for _, name := range schedule.queueNames() {
		yield(w.needOfQueue(name))
	}
	yield(w.needOfTicks(tick.Schedule, 1))
}

// needOfTicks returns the need of n ticks of a schedule.
func (w *needWalk) needOfTicks(name string, n uint64) QuotaNeed {
	schedule := w.m.schedules.byName[name]
	if schedule == nil {
		return QuotaNeed{}
	}

	tasks := n * uint64(max(schedule.groupSize, 1))
	adds := QuotaUse{
		MemoryBytes:  tasks * uint64(taskFootprint+chargeFootprint+len(schedule.name)),
		PayloadBytes: n * uint64(len(schedule.template)),
	}
	return QuotaNeed{Quotas: w.quotasOfSchedule(schedule), Adds: adds, Tasks: tasks}
}

// yieldSchedule yields the needs of creating or updating a schedule. A quota to which the schedule
// is already charged needs space only for the growth of the definition. Any other quota needs space
// for the whole schedule.
func (w *needWalk) yieldSchedule(cmd *PutSchedule) {
	updated := Schedule{Template: cmd.Template, Group: cmd.Group}
	quotas := w.m.quotas.ofQueues(w.m, updated.Queues())
	if len(quotas) == 0 {
		return
	}
	size := cmd.size(cmd.appendTemplate(nil))

	entered := quotas
	if existing := w.m.schedules.byName[cmd.Name]; existing != nil {
		entered = quotasExcept(quotas, w.quotasOfSchedule(existing))
		w.yield(QuotaNeed{
			Quotas: quotasExcept(quotas, entered),
			Adds:   QuotaUse{MemoryBytes: uint64(max(size-existing.size(), 0))},
		})
	}
	w.yield(QuotaNeed{
		Quotas: entered,
		Adds:   QuotaUse{MemoryBytes: uint64(scheduleFootprint + size), Schedules: 1},
	})
}

// quotasOfSchedule returns the quotas to which a schedule is charged.
func (w *needWalk) quotasOfSchedule(schedule *schedule) []*Quota {
	return w.m.meter.quotasOfRecord(itemKey{KindSchedule, uint64(schedule.id)})
}
