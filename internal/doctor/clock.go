package doctor

import (
	"time"
)

// leadAlarm is how far the cluster's time may be ahead of the clocks. A smaller lead corrects
// itself within minutes.
const leadAlarm = time.Minute

// checkAgreedTime reports a member whose clock the other voters contradict, and a cluster whose
// time is ahead of the clocks.
func (d *Doctor) checkAgreedTime(m *member) {
	id := m.status.GetNodeId()
	c := m.status.GetCondition().GetClock()
	switch {
	case c.GetWrong():
		d.add(Bad, "clock", id, "correct its clock with NTP or chrony: the cluster ignores that clock, and the member does not lead",
			"%s", c.GetProblem())
	case c.GetProblem() != "":
		d.add(Bad, "clock", id, "correct the clocks with NTP or chrony, and start any voter that is down", "%s", c.GetProblem())
	}
	if lead := time.Duration(c.GetLeadSeconds() * float64(time.Second)); lead > leadAlarm {
		d.add(Bad, "clock", "cluster", "if the clocks are right, set the time back: rowlock cluster rewind-time --dry-run",
			"the cluster's time is %s ahead of the clocks, so tasks and schedules run early", formatSpan(lead))
	}
}
