package task

// NextTicks returns the next ticks of up to limit schedules whose names sort after the given name,
// in order. The nominal time of a schedule without a next tick is 0.
func (v View) NextTicks(after string, limit int) []DueSchedule {
	start, found := v.m.schedules.search(after)
	if found {
		start++
	}
	rest := v.m.schedules.sorted[start:]

	var ticks []DueSchedule
	for _, schedule := range rest[:min(limit, len(rest))] {
		ticks = append(ticks, schedule.dueView())
	}
	return ticks
}
