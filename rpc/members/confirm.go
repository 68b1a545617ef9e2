package members

import (
	"context"
	"sync"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
)

// confirmTimeout is how long a member has to respond to Confirm. It equals the timeout of the
// leader's own polls.
const confirmTimeout = 2 * time.Second

// Confirm calls the members that have no known problem, and corrects the entries of those that have
// failed. It skips the member whose server ID is own.
func (p *Peers) Confirm(ctx context.Context, list []raftfsm.MemberState, own string) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for i := range list {
		m := &list[i]
		if m.Member.ServerID == own || m.Problem != "" {
			continue
		}
		calls.Go(func() {
			switch d, err := p.Describe(ctx, m.Member.Address); {
			case err != nil:
				m.Healthy = false
				m.Problem = err.Error()
			case d.ServerID != m.Member.ServerID:
				m.Healthy = false
				m.Problem = raftfsm.ErrMemberReplaced.Error()
				m.Replaced = true
			case d.Condition != nil && !d.Condition.Follows:
				m.Healthy = false
				m.Condition = d.Condition
			}
		})
	}
	calls.Wait()
}
