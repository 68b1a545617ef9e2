package alert

import (
	"time"

	"github.com/rowlock/rowlock/raftfsm"
)

// clockCauses returns a cause for each member whose clock is wrong or in doubt, and one if the
// cluster's time is ahead of the clocks.
func (k *Keeper) clockCauses(now time.Time) (found []Cause) {
	members, _ := k.node.Members() // fails only if leadership was lost, and then nothing is sent
	since := now.UTC().Truncate(time.Second)
	for i := range members {
		m := &members[i]
		if m.Problem != "" || m.Condition == nil || m.Condition.Clock == nil {
			continue
		}
		c := m.Condition.Clock
		if c.Problem != "" {
			found = append(found, Cause{Member: m.Member.NodeID, Condition: ClockOffset, Value: c.Offset.Round(time.Second).Seconds(), Since: since})
		}
		if c.Lead > raftfsm.ClockAlarm {
			found = append(found, Cause{Condition: TimeAhead, Value: c.Lead.Round(time.Second).Seconds(), Since: since})
		}
	}
	return found
}
