package schedules_test

import (
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func TestEditsNeitherRepeatNorLoseTicks(t *testing.T) {
	editBeforeEachTick(t, task.LevelETags, false /* repeats */)
}

func TestEditsRepeatTicksAtTheEarlierLevel(t *testing.T) {
	editBeforeEachTick(t, task.LevelETags-1, true /* repeats */)
}

// editBeforeEachTick edits a schedule just before each tick. The edit waits for another request, so it
// is computed before the tick fires, and applied after it.
func editBeforeEachTick(t *testing.T, level uint32, repeats bool) {
	const seconds = 8
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithSlowLog, rpctest.WithSupportedLevel(level))
		put := func(zone string) {
			_, err := m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
				Name:    "s",
				Spec:    &pb.ScheduleSpec{Expression: "* * * * * *", TimeZone: zone},
				Task:    &pb.NewTask{Queue: "q"},
				Overlap: pb.Overlap_allow,
			})
			if err != nil {
				t.Error(err)
			}
		}
		put("UTC")
		for i := range seconds {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second - 500*time.Microsecond)))
			var other sync.WaitGroup
			other.Go(func() {
				if _, err := m.Schedules().ResumeSchedule(m.Ctx(), &pb.ResumeScheduleRequest{Name: "s"}); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(250 * time.Microsecond)
			put([]string{"Asia/Tokyo", "UTC"}[i%2])
			other.Wait()
			time.Sleep(100 * time.Millisecond)
		}

		history, err := m.Schedules().ListScheduleHistory(m.Ctx(), &pb.ListScheduleHistoryRequest{Name: "s"})
		m.Check(err)
		fired := map[time.Time]int{}
		for _, tick := range history.GetTicks() {
			fired[tick.GetNominalAt().AsTime()]++
		}
		if len(fired) != seconds || (len(history.GetTicks()) > seconds) != repeats {
			t.Errorf("level %d: got the ticks %v, want %d distinct ones, and repeats: %t", level, fired, seconds, repeats)
		}
	})
}
