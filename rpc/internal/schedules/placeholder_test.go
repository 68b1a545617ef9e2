package schedules_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestScheduleLocalDate fires a schedule by tick, trigger and backfill. It uses two zones, so that at any time at least one has a different
// date from UTC.
func TestScheduleLocalDate(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c, ctx := m.Schedules(), m.Ctx()
		for _, name := range []string{"Pacific/Kiritimati", "Pacific/Pago_Pago"} {
			zone, _ := zoneinfo.Load(name)
			req := &pb.PutScheduleRequest{
				Name: strings.TrimPrefix(name, "Pacific/"), Spec: &pb.ScheduleSpec{Expression: "@every 1s", TimeZone: name},
				Overlap: pb.Overlap_allow,
				Task: &pb.NewTask{
					Queue: "q", Payload: []byte("{{nominal_date}}"), UniqueKey: "{{schedule}}/{{nominal_unix}}",
					UniqueMode: pb.UniqueMode_replace,
				},
			}
			put, err := c.PutSchedule(ctx, req)
			if err != nil || put.GetSchedule().GetDescription() != "Every second" {
				t.Fatal(put, err)
			}
			m.Must(c.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: req.GetName()}))
			past := timestamppb.New(time.Date(1999, 1, 1, 10, 30, 0, 0, time.UTC))
			m.Must(c.BackfillSchedule(ctx, &pb.BackfillScheduleRequest{Name: req.GetName(), From: past, To: past}))
			origins := map[string]bool{}
			m.Until("a tick of each origin", func() bool {
				history, err := c.ListScheduleHistory(ctx, &pb.ListScheduleHistoryRequest{Name: req.GetName()})
				m.Check(err)
				for _, tick := range history.GetTicks() {
					if tick.GetOutcome() != "fired" {
						continue
					}
					got, want := m.Get(tick.GetTaskId()), tick.GetNominalAt().AsTime().In(zone).Format(time.DateOnly)
					if string(got.GetPayload()) != want || strings.Contains(got.GetUniqueKey(), "{") {
						t.Fatalf("%s in %s: payload %s and key %s, want %s", tick.GetOrigin(), name, got.GetPayload(), got.GetUniqueKey(), want)
					}
					origins[tick.GetOrigin()] = true
				}
				return len(origins) == 3
			})
		}
	})
}
