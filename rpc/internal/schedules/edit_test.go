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

// TestEditsNeitherRepeatNorLoseTicks edits a schedule just before each tick. With a slow log, some edits
// are computed before the tick fires, and applied after it.
func TestEditsNeitherRepeatNorLoseTicks(t *testing.T) {
	const seconds = 8
	for level, repeats := range map[uint32]bool{task.LevelETags - 1: true, task.LevelETags: false} {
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
			for range seconds {
				time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second - 500*time.Microsecond)))
				var editors sync.WaitGroup
				for _, zone := range []string{"Asia/Tokyo", "Europe/Berlin", "America/Lima", "UTC"} {
					editors.Go(func() { put(zone) })
				}
				editors.Wait()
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
}
