package doctor

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestDamageIsReportedOnceWithItsRemedy(t *testing.T) {
	for grade, confirmed := range map[Grade]bool{Bad: true, Warning: false} {
		damage := &raftfsm.Damage{Problem: "one; two", Confirmed: confirmed, Remedy: "rebuild it"}
		condition := members.ViewCondition(&raftfsm.Condition{Damage: damage})
		m := &member{status: &rowlockv1.GetStatusResponse{NodeId: "n1", Degraded: damage.String(), Condition: condition}}
		m.status.Problems = []*rowlockv1.MemberProblem{{Code: "damaged", Message: damage.String()}}

		d := newDoctor()
		d.checkDamage(m)
		d.checkDegraded(t.Context(), nil, m)
		if len(d.Findings) != 1 || d.Findings[0].Grade != grade || !strings.HasPrefix(d.Findings[0].Fix, "rebuild it") {
			t.Errorf("got %+v, want one finding of grade %v", d.Findings, grade)
		}
	}
}

func TestRecentRepairIsAWarning(t *testing.T) {
	now := time.Now()
	for age, want := range map[time.Duration]int{time.Minute: 1, 6 * 24 * time.Hour: 1, 8 * 24 * time.Hour: 0} {
		condition := &rowlockv1.Condition{RepairedAt: timestamppb.New(now.Add(-age))}
		d := newDoctor()
		d.Now = func() time.Time { return now }
		d.checkDamage(&member{status: &rowlockv1.GetStatusResponse{NodeId: "n1", Condition: condition}})
		if len(d.Findings) != want || (want == 1 && d.Findings[0].Grade != Warning) {
			t.Errorf("%s after a repair: got %+v, want %d warnings", age, d.Findings, want)
		}
	}
}
