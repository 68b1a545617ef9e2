package clusterfile

import (
	"bytes"
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestDefinitionRoundTrip checks that 'schedule apply' reads the output of 'schedule export' unchanged, for any payload.
func TestDefinitionRoundTrip(t *testing.T) {
	priority := uint32(0)
	for _, payload := range []string{
		"", `{"id":9007199254740993,"a":"<b>"}`, `"{{nominal_time}}"`, `{"at":{{nominal_unix}}}`, `"e30="`, "\x00\xff",
	} {
		s := &rowlockv1.Schedule{
			Name: "nightly", Spec: &rowlockv1.ScheduleSpec{Expression: "0 22 L * *\n@daily", JitterSeconds: 3}, HistoryTicks: 9, MaxRuns: 2, Paused: true,
			Misfire: &rowlockv1.Misfire{Policy: rowlockv1.Misfire_catch_up, CatchUpTicks: 3, GraceSeconds: 60}, Overlap: rowlockv1.Overlap_cancel,
			Task: &rowlockv1.NewTask{Queue: "q", Priority: &priority, Payload: []byte(payload), Labels: map[string]string{"a": "b"}},
			// Runtime state is not exported.
			Revision: 7, LiveTasks: 3,
		}
		d, err := DefineSchedule(s)
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal([]ScheduleJSON{d})
		if err != nil {
			t.Fatal(err)
		}
		puts, err := read("\ufeff" + string(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		put := puts[0]
		got := &rowlockv1.Schedule{
			Name: put.GetName(), Spec: put.GetSpec(), Task: put.GetTask(), Misfire: put.GetMisfire(), Overlap: put.GetOverlap(),
			HistoryTicks: put.GetHistoryTicks(), MaxRuns: put.GetMaxRuns(), Paused: put.GetPaused(), Revision: 7, LiveTasks: 3,
		}
		if !proto.Equal(got.GetSpec(), s.GetSpec()) || !proto.Equal(got.GetMisfire(), s.GetMisfire()) || !sameDefinition(got, s) {
			t.Errorf("%s\nis read as %v", text, got)
		}
	}
}

// TestGroupRoundTrip is like TestDefinitionRoundTrip for scheduled workflows and batches.
func TestGroupRoundTrip(t *testing.T) {
	priority := uint32(5)
	task := func(ref, payload string, after ...string) *rowlockv1.NewTask {
		n := &rowlockv1.NewTask{Queue: "q", Ref: ref, Priority: &priority, Payload: []byte(payload)}
		for _, parent := range after {
			n.Dependencies = append(n.Dependencies, &rowlockv1.Dependency{Ref: parent, When: rowlockv1.Dependency_failure})
		}
		return n
	}
	for name, s := range map[string]*rowlockv1.Schedule{
		"workflow": {Workflow: &rowlockv1.ScheduledWorkflow{Name: "w", Tasks: []*rowlockv1.NewTask{task("a", `{"id":9007199254740993}`), task("b", "\x00", "a")}}},
		"batch":    {Batch: &rowlockv1.ScheduledBatch{Name: "b", Tasks: []*rowlockv1.NewTask{task("", "1"), task("", "")}, OnDeath: task("", "2")}},
	} {
		s.Name, s.Spec = name, &rowlockv1.ScheduleSpec{Expression: "@daily"}
		d, err := DefineSchedule(s)
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(d)
		if err != nil {
			t.Fatal(err)
		}
		puts, err := read(string(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		got := &rowlockv1.Schedule{Name: name, Spec: puts[0].GetSpec(), Workflow: puts[0].GetWorkflow(), Batch: puts[0].GetBatch()}
		if !sameDefinition(got, s) || len(got.GetWorkflow().GetTasks())+len(got.GetBatch().GetTasks()) != 2 {
			t.Errorf("%s\nis read as %v", text, got)
		}
	}
}

func sameDefinition(a, b *rowlockv1.Schedule) bool {
	first, _ := DefineSchedule(a)
	second, _ := DefineSchedule(b)
	firstText, _ := json.Marshal(first)
	secondText, _ := json.Marshal(second)
	return len(firstText) > 0 && bytes.Equal(firstText, secondText)
}
