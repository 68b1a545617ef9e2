package doctor

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestAgreedTimeFindings(t *testing.T) {
	for advice, c := range map[string]*rowlockv1.ClockStatus{
		"does not lead":       {Wrong: true, Problem: "its clock is 720h0m0s ahead of the majority's"},
		"start any voter":     {Problem: "no majority of the voters' clocks agree"},
		"cluster rewind-time": {LeadSeconds: 3600},
	} {
		d := newDoctor()
		m := &member{status: &rowlockv1.GetStatusResponse{
			NodeId: "n1", Members: []*rowlockv1.Member{{Id: "n1"}}, Condition: &rowlockv1.Condition{Clock: c},
			Problems: []*rowlockv1.MemberProblem{
				{Code: "disk", Message: "cannot write /clock/log"},
				{Code: "clock", Message: "the cluster's time is 1h0m0s ahead"},
			},
		}}
		d.checkAgreedTime(m)
		if f := d.only(t); f.Grade != Bad || !strings.Contains(f.Fix, advice) {
			t.Errorf("got %+v, want a bad finding with the advice %q", f, advice)
		}
		if got, want := m.otherProblems().String(), "cannot write /clock/log"; got != want {
			t.Errorf("got the other problems %q, want %q", got, want)
		}
	}
}
