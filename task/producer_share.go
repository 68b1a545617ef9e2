package task

import "github.com/rowlock/rowlock/task/internal/container"

// producerOwners orders the producers of each owner by last use. To keep enqueues fast, an entry is
// brought up to date only when it is about to be evicted.
type producerOwners map[string]*evictionQueue

// put adds a producer, or updates its time. It must be called if the time has decreased.
func (o *producerOwners) put(p *producer) {
	if *o == nil {
		*o = producerOwners{}
	}
	if (*o)[p.owner] == nil {
		(*o)[p.owner] = &evictionQueue{}
	}
	(*o)[p.owner].put(&p.ofOwner, p.id, p.lastUsed, 0)
}

func (o *producerOwners) remove(p *producer) {
	q := (*o)[p.owner]
	q.remove(&p.ofOwner)
	if len(q.heap) == 0 {
		delete(*o, p.owner)
	}
}

func (m *Machine) shrinkProducers(s *container.Shrinker) {
	container.ShrinkMap(s, &m.producers)
	container.ShrinkSlice(s, &m.producersByUse.heap)
	container.ShrinkMap(s, &m.producerOwners)
	for _, owned := range m.producerOwners {
		container.ShrinkSlice(s, &owned.heap)
	}
}

// claimProducer reports whether owner may use a producer; see producer.claim.
func (m *Machine) claimProducer(p *producer, owner string) bool {
	if p.owner == "" && owner != "" {
		m.producerOwners.remove(p)
		defer m.producerOwners.put(p)
	}
	return p.claim(owner)
}

// surplusProducer returns the producer to evict for a new one. It is the least recently used
// producer of the owner with the most producers.
func (m *Machine) surplusProducer() *producer {
	oldest := m.producers[m.producersByUse.oldest().id]
	if m.level < levelTeams {
		return oldest
	}
	owner := oldest.owner
	least := len(m.producerOwners[oldest.owner].heap)
	most := least
	for name, q := range m.producerOwners { // the result does not depend on the order
		if n := len(q.heap); n > most || (n == most && n > least && name < owner) {
			owner = name
			most = n
		}
	}
	for {
		p := m.producers[m.producerOwners[owner].oldest().id]
		if p.ofOwner.since == p.lastUsed {
			return p
		}
		m.producerOwners.put(p)
	}
}
