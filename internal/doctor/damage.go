package doctor

import "github.com/rowlock/rowlock/internal/manual"

// checkDamage reports a member that has found damage in its files.
func (d *Doctor) checkDamage(m *member) {
	damage := m.status.GetCondition().GetDamage()
	if damage == nil {
		return
	}

	fix := damage.GetRemedy() + "; see " + manual.DamagedMember
	if damage.GetConfirmed() {
		d.add(Bad, "disk", m.status.GetNodeId(), fix, "its files are damaged: %s", damage.GetProblem())
		return
	}
	d.add(Warning, "disk", m.status.GetNodeId(), fix, "its files may be damaged: %s", damage.GetProblem())
}
