package task

import (
	"strconv"
	"strings"
)

// RequestBegun reports whether a command, or another part of the same enqueue request, has been applied and is still remembered.
func (m *Machine) RequestBegun(c Command) bool {
	if _, ok := c.(*AuditGroup); ok { // the commands of the group decide
		return true
	}
	e, _ := Inner(c).(*Enqueue)
	if e != nil && e.Producer != 0 {
		p := m.producers[e.Producer]
		return p != nil && (e.Sequence < p.floor || len(p.responses[e.Sequence]) > 0)
	}
	if a, ok := c.(*Audited); ok {
		c = a.Command
	}
	r, ok := c.(*Request)
	if !ok {
		return false
	}
	first := *r
	if e != nil && e.Part > 0 { // the ID of a later part is that of the first, followed by "#" and its number
		first.ID = strings.TrimSuffix(r.ID, "#"+strconv.FormatUint(uint64(e.Part), 10))
	}
	return m.HasResponse(r) || m.HasResponse(&first)
}
