package task

// summaryIndex checks each task's mark and label bits, and recounts the cohorts.
func (c *checker) summaryIndex() {
	x := &c.m.summaryIndex
	counted := make([]cohort, x.cohorts.top())
	c.each(func(s slot, r *record) {
		if int(s>>summaryBits) >= len(x.marks) {
			c.report("census", r.id, "it isn't in it")
			return
		}
		n, state := x.at(s)>>markStates, State(x.at(s)&(1<<markStates-1))
		if int(n) >= x.cohorts.top() || x.cohorts.at(uint32(n)).cohortKey != c.m.cohortOf(r) || state != r.state {
			c.report("census", r.id, "it is counted elsewhere")
			return
		}
		counted[n].live[state]++
		var marked labelBits
		if chunk := x.labels[s>>summaryBits]; chunk != nil {
			marked = chunk[s&(summaryChunk-1)]
		}
		if marked != c.m.labelBitsOf(r) {
			c.report("census", r.id, "its indexed labels are wrong")
		}
	})
	for n := range counted {
		if of := x.cohorts.at(uint32(n)); of.live != counted[n].live {
			c.report("census", 0, "queue %d and kind %d have counts %v, but a recount gives %v",
				of.queue, of.kind, of.live, counted[n].live)
		}
	}
	c.expect("census", 0, "the number of cohorts", int64(x.cohorts.live()), int64(len(x.byKey)))
}
