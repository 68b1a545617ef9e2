package clusterfile

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// objects holds the mappings of a schedule file that have fields, by their role, such as "task" or "backoff".
type objects map[string][]map[string]any

func (o objects) add(role string, value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			o.add(role, element)
		}
	case map[string]any:
		if slices.Contains([]string{"payload", "payload_json", "labels", "require"}, role) {
			return
		}
		if slices.Contains([]string{"tasks", "on_success", "on_death", "on_complete"}, role) {
			role = "task"
		}
		o[role] = append(o[role], value)
		for name, member := range value {
			o.add(name, member)
		}
	}
}

// TestExampleHasTheKnownFields adds an unknown field to each object of the manual's example. The error must list exactly the fields that
// the example shows for such objects. test/docs/runbook applies the example.
func TestExampleHasTheKnownFields(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/schedules.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "<<'EOF'\n")
	example, _, _ = strings.Cut(example, "\nEOF\n")
	var file any
	if err := yaml.Unmarshal([]byte(example), &file); err != nil {
		t.Fatal(err)
	}
	found := objects{}
	found.add("schedule", file)
	if len(found) == 0 {
		t.Fatal("the page has no example")
	}
	for role, all := range found {
		shown := map[string]any{}
		for _, object := range all {
			maps.Copy(shown, object)
		}
		want := slices.Sorted(maps.Keys(shown))
		for _, object := range all {
			object["surprise"] = 1
			got := listedFields(t, file)
			delete(object, "surprise")
			if !slices.Equal(got, want) {
				t.Errorf("%s: the error lists %v, but the example has %v", role, got, want)
			}
		}
	}
}

// listedFields returns the sorted fields that the error for a file lists.
func listedFields(t *testing.T, file any) []string {
	t.Helper()
	text, err := json.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = read(string(text)); err == nil {
		t.Fatalf("%s: got no error, want one", text)
	}
	_, list, _ := strings.Cut(err.Error(), "; the known fields are ")
	return slices.Sorted(strings.SplitSeq(list, ", "))
}
