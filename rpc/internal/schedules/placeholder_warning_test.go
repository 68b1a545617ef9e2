package schedules

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestPlaceholderWarnings(t *testing.T) {
	for text, want := range map[string]string{
		`{"day":"{{ nominal_time }}"}`: "write {{nominal_time}}", `"{{Nominal-Date}}"`: "write {{nominal_date}}",
		`"{nominal_unix}"`: "write {{nominal_unix}}", `"{{schedule}"`: "write {{schedule}}", `"{{today}}"`: "the placeholders are",
		`{"a":{"b":{{nominal_unix}}}}`: "", `[{{nominal_unix}}]`: "", `{"schedule":{}}`: "", `"{{nominal_date}}{{schedule}}"`: "",
	} {
		warnings, err := checkPlaceholders(&task.PutSchedule{Template: task.NewTask{Payload: []byte(text)}})
		if got := strings.Join(warnings, "\n"); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, %v, want %q", text, got, err, want)
		}
	}
	c := &task.PutSchedule{Group: &task.TaskGroup{Tasks: []task.NewTask{{UniqueKey: "{{nominal_time}}", FairKey: "{{schedule}}"}}}}
	if warnings, err := checkPlaceholders(c); err != nil || len(warnings) != 1 || !c.Policy.ExpandAll {
		t.Errorf("placeholders in keys: %q, %v, %+v", warnings, err, c.Policy)
	}
	c.Spec.Expression = "@daily"
	c.Policy.ExpandAll = false // as an earlier release has stored it
	if got := View(Preview(c), false).GetDescription(); !strings.Contains(got, "placeholders are not replaced") {
		t.Errorf("a schedule with a literal key is described as %q", got)
	}
	c.Group.Tasks[0].UniqueKey = strings.Repeat(task.PlaceholderTime, 15)
	if _, err := checkPlaceholders(c); err == nil {
		t.Error("a key that is too long after expansion is accepted")
	}
}
