package task

type View struct{ m *Machine }

const pageSize = 10

func (v View) Allowed() int          { return v.m.holds.count }
func (View) Direct()                 {}
func (View) ThroughInterface()       {}
func (View) ThroughTable()           {}
func (View) ThroughConstraint() bool { return false }

func helperOfQuery() {}
