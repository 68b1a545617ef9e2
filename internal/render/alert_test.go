package render

import (
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestAlertStateHasPresentValues(t *testing.T) {
	alert := NewAlert(&pb.Alert{
		Causes: []*pb.AlertCause{
			{Queue: "mail", Condition: "dead_letters", Value: 1, Current: &pb.AlertReading{Value: 31}},
			{Queue: "mail", Condition: "failure_rate", Value: 1, Current: &pb.AlertReading{Value: 0.625}},
			{Queue: "sms", Condition: "failure_rate", Value: 1},
			{Schedule: "report", Condition: "schedule", Verdict: "late", Current: &pb.AlertReading{Verdict: "failing"}},
		},
		EndedCauses: []*pb.AlertCause{{Queue: "old", Condition: "age_seconds"}, {Queue: "old", Condition: "dead_letters"}},
	})
	const want = "fires: mail (31 dead letters), mail (62.5 % fail), sms (present value unknown), schedule report (failing); " +
		"ended, resolution pending: old"
	if got := alert.state(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
