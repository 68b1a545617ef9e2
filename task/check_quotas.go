package task

import "slices"

// quotas checks the quotas' use against a recount.
func (c *checker) quotas() {
	m := c.m
	counted := map[*Quota]QuotaUse{}
	add := func(list []*Quota, use QuotaUse) {
		for _, quota := range list {
			sum := counted[quota]
			sum.Add(use)
			counted[quota] = sum
		}
	}
	for q := range m.allQueues() {
		if !slices.Equal(q.quotas, m.quotas.matching(q.name)) {
			c.report("queue "+q.name, 0, "its list of quotas is wrong")
		}
		add(q.quotas, q.exactUse())
	}
	if len(m.quotas.sorted) == 0 {
		return
	}
	c.meteredTasks(add)
	for key := range m.meteredItems() {
		if use, ok := m.measureItem(key); ok {
			add(m.quotasOfAll(m.itemQueues(key)), use)
		}
	}
	for _, number := range m.meter.windows {
		add(m.quotas.matching(m.meter.accounts[number].name), windowUse)
	}
	for _, quota := range m.quotas.sorted {
		if quota.Use != counted[quota] {
			c.report("quota "+quota.Pattern, 0, "its use is %+v, but a recount gives %+v", quota.Use, counted[quota])
		}
	}
}

func (c *checker) meteredTasks(add func([]*Quota, QuotaUse)) {
	type shared struct {
		queue string
		shape uint32
	}
	seen := map[shared]bool{}
	c.each(func(_ slot, r *record) {
		queue, charge := c.m.measureTask(r)
		use := charge.use()
		if key := (shared{queue, r.shape}); !seen[key] {
			seen[key] = true
			use.MemoryBytes += uint64(charge.shapeBytes)
		}
		add(c.m.quotasOf(queue), use)
	})
}
