package task

import "slices"

// A quota limits what the queues that match a pattern may use together, and the meter
// (quota_meter.go) maintains that use incrementally. This part of Check (check.go) measures the
// records again, and compares their sums with the use of each quota.

// quotaRecount has the recounted use of each quota.
type quotaRecount map[*Quota]QuotaUse

// add counts use toward each of the quotas.
func (r quotaRecount) add(quotas []*Quota, use QuotaUse) {
	for _, quota := range quotas {
		sum := r[quota]
		sum.Add(use)
		r[quota] = sum
	}
}

// quotas checks each queue's list of quotas, and the quotas' use against a recount.
func (c *checker) quotas() {
	m := c.m
	counted := quotaRecount{}
	for queue := range m.allQueues() {
		if !slices.Equal(queue.quotas, m.quotas.matching(queue.name)) {
			c.report("queue "+queue.name, 0, "its list of quotas is wrong")
		}
		counted.add(queue.quotas, queue.exactUse())
	}
	if len(m.quotas.sorted) == 0 {
		return
	}

	c.meteredTasks(counted)

	// Items are the records other than tasks that count toward quotas.
	for key := range m.meteredItems() {
		if use, live := key.measure(m); live {
			queues := key.queueNames(m)
			counted.add(m.quotas.ofQueues(m, queues), use)
		}
	}

	// A unique key with a window can outlive its task, so the meter charges it to a queue's account.
	for _, number := range m.meter.windows {
		queue := m.meter.accounts[number].name
		counted.add(m.quotas.matching(queue), windowUse)
	}

	for _, quota := range m.quotas.sorted {
		if quota.Use != counted[quota] {
			c.report("quota "+quota.Pattern, 0, "its use is %+v, but a recount gives %+v",
				quota.Use, counted[quota])
		}
	}
}

// meteredTasks adds the use of the live tasks to counted. A shape holds the fields that many tasks
// have in common, such as the kind and priority, and is stored once. Its memory is therefore
// counted only for the first task of a queue that has the shape.
func (c *checker) meteredTasks(counted quotaRecount) {
	type queueShape struct {
		queue string
		shape uint32
	}
	seen := map[queueShape]bool{}
	c.each(func(_ slot, rec *record) {
		queue, charge := c.m.measureTask(rec)
		use := charge.use()
		key := queueShape{queue, rec.shape}
		if !seen[key] {
			seen[key] = true
			use.MemoryBytes += uint64(charge.shapeBytes)
		}
		counted.add(c.m.quotas.ofQueue(c.m, queue), use)
	})
}
