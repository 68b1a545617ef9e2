package activity

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// busyRow has ten tasks a second, with durations that vary by a factor of 32.
func busyRow(random *rand.Rand, n int, seconds int64) row {
	var waited, ran task.Durations
	tasks := uint64(10 * seconds)
	for i := range 20 {
		waited[40+i], ran[50+i] = tasks/20, tasks/20
	}
	return row{
		series: series{queue: fmt.Sprint("queue-", n/2), kind: fmt.Sprint("module.kind-", n)}, waited: pack(&waited), ran: pack(&ran),
		counts: counts{enqueued: tasks, completed: tasks, failed: random.Uint64N(3), started: tasks, ended: tasks},
	}
}

// BenchmarkGetActivity reads the day of a full history, which is the longest series.
func BenchmarkGetActivity(b *testing.B) {
	for _, kinds := range []int{20, 100} {
		m, random := newCluster(b, 1).members[0], rand.New(rand.NewPCG(1, 0))
		for _, tier := range tiers {
			for start := epoch - tier.span; start < epoch; start += tier.length {
				rows := make([]row, kinds)
				for n := range rows {
					rows[n] = busyRow(random, n, tier.length)
				}
				m.history.offer(newStep(header{interval: interval{tier.length, start}, observed: uint64(tier.length)}, rows, nil))
			}
		}
		_, size := m.history.expire(epoch)
		for _, by := range []string{"", byKind} {
			b.Run(fmt.Sprintf("kinds=%d/group_by=%s", kinds, by), func(b *testing.B) {
				for b.Loop() {
					m.get(&pb.GetActivityRequest{Seconds: day, GroupBy: by, Limit: maxGroups})
				}
				b.ReportMetric(float64(size)/(1<<20), "MiB-stored")
			})
		}
	}
}
