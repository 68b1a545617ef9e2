package alert

import "time"

// damageCauses returns a cause for each member in whose files a scrub has found damage. A member
// that has stopped responding since then keeps its cause.
func (k *Keeper) damageCauses(now time.Time) (found []Cause) {
	members, _ := k.node.Members() // fails only if leadership was lost, and then nothing is sent
	for i := range members {
		m := &members[i]
		if m.Condition == nil || m.Condition.Damage == nil || !m.Condition.Damage.Confirmed {
			continue
		}
		found = append(found, Cause{
			Member:    m.Member.NodeID,
			Condition: Damaged,
			Value:     1,
			Since:     now.UTC().Truncate(time.Second),
			Reason:    "its files are damaged: see 'rowlock doctor'",
		})
	}
	return found
}
