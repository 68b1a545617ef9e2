package alert

import "time"

// RepairedFor is how long a member's damage remains a cause after its repair, which can begin and end
// between two Looks.
const RepairedFor = 5 * time.Minute

// damageCauses returns a cause for each member in whose files a scrub has found damage, or that has
// just repaired them. A member that has stopped responding since then keeps its cause.
func (k *Keeper) damageCauses(now time.Time) (found []Cause) {
	members, _ := k.node.Members() // fails only if leadership was lost, and then nothing is sent
	for i := range members {
		m := &members[i]
		var reason string
		switch c := m.Condition; {
		case c != nil && c.Damage != nil && c.Damage.Confirmed:
			reason = "its files are damaged: see 'rowlock doctor'"
		case c != nil && now.Sub(c.RepairedAt).Abs() < RepairedFor:
			reason = "it has repaired its damaged files: inspect its disk"
		default:
			continue
		}
		found = append(found, Cause{
			Member:    m.Member.NodeID,
			Condition: Damaged,
			Value:     1,
			Since:     now.UTC().Truncate(time.Second),
			Reason:    reason,
		})
	}
	return found
}
