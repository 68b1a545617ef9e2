package doctor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestOutageOfOneQueueHidesNoScheduleOfAnother(t *testing.T) {
	var unhealthy unhealthySchedules
	for i := range 200 {
		unhealthy.add(&rowlockv1.Schedule{Name: fmt.Sprintf("customer-%03d", i), Task: &rowlockv1.NewTask{Queue: "sync"}})
	}
	unhealthy.add(&rowlockv1.Schedule{Name: "orders", Workflow: &rowlockv1.ScheduledWorkflow{Tasks: []*rowlockv1.NewTask{{Queue: "shop"}}}})
	unhealthy.add(&rowlockv1.Schedule{Name: "payroll", Task: &rowlockv1.NewTask{Queue: "pay"}})
	d := newDoctor()
	unhealthy.report(d)
	var got []string
	for _, f := range d.Findings {
		got = append(got, f.Subject)
	}
	if want := []string{"customer-000", "orders", "payroll", "customer-001"}; len(got) != maxNamed+1 || !slices.Equal(got[:len(want)], want) {
		t.Fatalf("got findings for %q, want %d that start with %q", got, maxNamed+1, want)
	}
	if got, want := d.Findings[2].Fix, "see its runs in queue pay: rowlock schedule get payroll"; got != want {
		t.Errorf("the advice is %q, want %q", got, want)
	}
	if got, want := d.Findings[maxNamed].Found, "182 more are unhealthy"; got != want {
		t.Errorf("the last finding is %q, want %q", got, want)
	}
}
