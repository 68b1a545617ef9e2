package task

import "m/task/internal/heap"

type Machine struct{ holds holdTable }

type command interface {
	apply(m *Machine)
	needs(m *Machine)
}

type enqueue struct{}

func (enqueue) apply(m *Machine) { View{m}.ThroughInterface() }
func (enqueue) needs(m *Machine) { View{m}.Allowed() }

type kind struct{ expire, check func(*Machine) }

var kinds = []kind{{
	expire: func(m *Machine) { View{m}.ThroughTable() },
	check:  func(m *Machine) { View{m}.Allowed() },
}}

func (m *Machine) Apply(c command) {
	m.begin()
	c.apply(m)
	kinds[0].expire(m)
}

func (m *Machine) begin() {
	View{m}.Direct()
	m.holds.count = pageSize
	m.holds.add()
}

func (m *Machine) Check() { kinds[0].check(m) }

func (View) Misplaced() {}

type Loader struct{}

func (*Loader) Load() {
	helperOfQuery()
	recount()
}

type alarm struct{}

var _ heap.Ordered = alarm{}

func (alarm) Before() bool { return View{}.ThroughConstraint() }
