package doctor

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxLeaderSilence is the longest that a healthy member goes without contact from the leader.
const maxLeaderSilence = 2 * time.Second

// fixEnlargeDisk is the advice for a full disk, whatever the cause.
const fixEnlargeDisk = "enlarge the volume or remove other files from it: tasks are accepted again as soon as space is available"

// checkDiskFull reports whether a member lacks disk space for new tasks. If so, it adds a finding
// that explains how to free space.
func (d *Doctor) checkDiskFull(ctx context.Context, conn *grpc.ClientConn, m *member) bool {
	c := m.status.GetCondition()
	m.diskFull = c.GetFull()
	if !m.diskFull {
		return false
	}
	fix := fixEnlargeDisk
	if queue, bytes := d.largestHistory(ctx, conn); bytes > c.GetDiskReserveBytes()/8 {
		fix = fmt.Sprintf("shorten retention: rowlock queue set %s --retention 1h (its finished tasks use %s). "+
			"The space is reclaimed within a minute. Or %s",
			advice.ShellWord(queue), mebibytes(bytes), fixEnlargeDisk)
	}
	d.add(Bad, "disk", m.status.GetNodeId(), fix, "not enough disk space for new tasks: %s of %s are free, "+
		"and %s are reserved for running work",
		mebibytes(c.GetDiskFreeBytes()), mebibytes(c.GetDiskSizeBytes()), mebibytes(c.GetDiskReserveBytes()))
	return true
}

// largestHistory returns the queue whose finished tasks use the most disk space.
func (d *Doctor) largestHistory(ctx context.Context, conn *grpc.ClientConn) (queue string, bytes uint64) {
	ctx, cancel := context.WithTimeout(ctx, 2*d.timeout())
	defer cancel()
	_ = eachQueue(ctx, conn, false, func(q *rowlockv1.Queue) { // The advice is still useful without a queue.
		if q.GetHistoryBytes() > bytes {
			queue = q.GetName()
			bytes = q.GetHistoryBytes()
		}
	})
	return queue, bytes
}

func mebibytes(n uint64) string {
	if n >= 10<<30 {
		return gibibytes(n)
	}
	return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20))
}

// diagnoseUnhealthy adds a finding for a member that responds, but that the leader reports as
// unhealthy.
func (d *Doctor) diagnoseUnhealthy(m *rowlockv1.MemberState) {
	id := m.GetMember().GetId()
	c := m.GetCondition()
	const again = "wait while its applied index rises in rowlock cluster members. Otherwise restart it, check its log and disk, " +
		"or rebuild it: rowlock cluster rebuild --help"
	switch contact := m.GetLastContactSeconds(); {
	case !m.GetReachable():
		d.add(Bad, "member", id, "check that the leader can reach its Raft port, "+m.GetMember().GetAddress()+", and check its log", "it responds to this host, but not to the leader: %s", m.GetProblem())
	case contact < 0 || contact > maxLeaderSilence.Seconds():
		d.add(Bad, "member", id, "check that no firewall or network policy blocks the leader "+
			"from its Raft port, "+m.GetMember().GetAddress()+", then restart it",
			"it responds, but has no contact with the leader and is not replicating")
	case c != nil && c.GetBehindSeconds() > maxLeaderSilence.Seconds():
		d.add(Bad, "member", id, again, "it responds, but is not replicating: "+
			"it has lagged behind the leader for %s", formatSpan(time.Duration(c.GetBehindSeconds()*float64(time.Second))))
	default:
		d.add(Bad, "member", id, again, "it responds, but is far behind the leader or still catching up: "+
			"it has applied entry %d", m.GetAppliedIndex())
	}
}
