package doctor

import (
	"time"

	"github.com/rowlock/rowlock/internal/manual"
)

// repairWarningFor is how long a member's repair of itself is reported.
const repairWarningFor = 7 * 24 * time.Hour

// checkDamage reports a member that has found damage in its files, or has recently repaired them.
func (d *Doctor) checkDamage(m *member) {
	damage := m.status.GetCondition().GetDamage()
	if damage == nil {
		if at := m.status.GetCondition().GetRepairedAt(); at != nil && d.Now().Sub(at.AsTime()) < repairWarningFor {
			fix := "inspect its disk; see " + manual.DamagedMember + "#next-steps"
			d.add(Warning, "disk", m.status.GetNodeId(), fix, "it repaired its damaged files at %s", at.AsTime().Format(time.RFC3339))
		}
		return
	}

	fix := damage.GetRemedy() + "; see " + manual.DamagedMember
	if damage.GetConfirmed() {
		d.add(Bad, "disk", m.status.GetNodeId(), fix, "its files are damaged: %s", damage.GetProblem())
		return
	}
	d.add(Warning, "disk", m.status.GetNodeId(), fix, "its files may be damaged: %s", damage.GetProblem())
}
