package clusterfile

import (
	"bytes"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/render"
)

const yamlSchedule = "name: a\nspec:\n  expression: 0 9 * * *\ntask:\n  queue: q\n"

func TestYAMLPayloadKeepsItsSpelling(t *testing.T) {
	for text, want := range map[string]string{
		`{z: 1, a: 1.10, 7: 123456789012345678901234567890}`:    `{"z":1,"a":1.10,"7":123456789012345678901234567890}`,
		`[2030-01-05, 12:30, NO, on, "0123", !!str 1, a<b]`:     `["2030-01-05","12:30","NO","on","0123","1","a<b"]`,
		`[True, ~, "{{nominal_date}}"]`:                         `[true,null,"{{nominal_date}}"]`,
		`[&x {a: 1, b: 2}, {<<: *x, b: 3}, {<<: [{a: 4}, *x]}]`: `[{"a":1,"b":2},{"b":3,"a":1},{"a":4,"b":2}]`,
	} {
		entries, err := read(yamlSchedule + "  payload: " + text)
		if err != nil || string(entries[0].GetTask().GetPayload()) != want {
			t.Errorf("%s: got %v and %v, want %s", text, entries, err, want)
		}
	}
}

func TestYAMLDocumentsAreCombined(t *testing.T) {
	text := "\ufeff# reports\n---\n" + yamlSchedule + "---\n---\n- {name: b, task: {queue: q}}\n---\nschedules:\n- {name: c, task: {queue: q}}\n"
	entries, err := read(strings.ReplaceAll(text, "\n", "\r\n"))
	if err != nil || len(entries) != 3 || entries[0].GetSpec().GetExpression() != "0 9 * * *" {
		t.Errorf("got %v and %v, want three schedules", entries, err)
	}
}

func TestMalformedYAMLIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"# nothing\n---\n": "empty",
		"name: a\nspec:\n  expression: */5 * * * *\n":      "quote a value",
		"spec:\n  expression: |\n    0 0 9 * * *\n":        "name is required",
		yamlSchedule + "  payload: {{nominal_date}}":       "line 6: a key must be text",
		yamlSchedule + "  payload: 0123":                   "line 6: 0123 is ambiguous",
		yamlSchedule + "  payload: !env HOME":              "line 6: the tag !env",
		yamlSchedule + "  payload: &x [*x]":                "line 6: the anchor x contains itself",
		yamlSchedule + "  payload: {<<: 1}":                "merge",
		yamlSchedule + "name: b":                           "line 6: name is already set on line 1",
		yamlSchedule + "---\n" + yamlSchedule:              `line 7: the name "a" is a duplicate of line 1`,
		yamlSchedule + "overlaps: allow":                   "unknown field",
		`{"name":"a","task":{"queue":"q","payload":None}}`: "JSON",
		"{name: a, task: {queue: q}}":                      "is read as JSON",
		"[{name: a, task: {queue: q}}]":                    "is read as JSON",
		"---\n{name: a, overlaps: allow}":                  "unknown field",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestYAMLAndJSONGiveTheSamePayload(t *testing.T) {
	scalar := rapid.OneOf(
		rapid.StringMatching(`[ -~é世\n]{0,12}`).AsAny(), rapid.Int64().AsAny(), rapid.Float64().AsAny(), rapid.Bool().AsAny())
	payloads := rapid.MapOf(rapid.StringMatching(`[a-z0-9 :#]{0,5}`), rapid.SliceOf(scalar))
	rapid.Check(t, func(t *rapid.T) {
		file := map[string]any{"name": "a", "task": map[string]any{"queue": "q", "payload": payloads.Draw(t, "payload")}}
		payloadIn := func(format render.Format) []byte {
			var text bytes.Buffer
			if err := render.Write(&text, format, file); err != nil {
				t.Fatal(err)
			}
			entries, err := read(text.String())
			if err != nil {
				t.Fatalf("%s: %v", &text, err)
			}
			return entries[0].GetTask().GetPayload()
		}
		if got, want := payloadIn(render.YAML), payloadIn(render.JSON); !SameJSON(got, want) {
			t.Fatalf("got %s, want %s", got, want)
		}
	})
}

func TestUnquotedBooleanWordsInPayloadsAreNamed(t *testing.T) {
	const task = "name: a\ntask:\n  queue: q\n  "
	for text, want := range map[string]string{
		task + "payload: {delete: no}":                                                   "no (line 4)",
		task + "payload: oFF":                                                            "oFF (line 4)",
		task + "payload_json: [{a: [Yes]}]":                                              "Yes (line 4)",
		task + "payloadJson: {labels: {a: ON}}":                                          "ON (line 4)",
		task + "payload:\n  - yes\n  - no\n  - on\n  - off":                              "yes (line 5), no (line 6), on (line 7) and 1 more",
		task + "labels: &l {a: no}\n  payload: [*l, *l, {<<: *l}]":                       "no (line 4)",
		task + "kind: &k on\n  payload: *k":                                              "on (line 4)",
		"name: a\nworkflow: {queue: q, tasks: [{ref: a, payload: no}]}":                  "no (line 2)",
		"name: a\nbatch: {queue: q, tasks: [{}], on_death: {payload: no}}":               "no (line 2)",
		task + "payload: no\n---\nschedules: [{name: b, task: {queue: q, payload: on}}]": "no (line 4), on (line 6)",

		task + `payload: ["no", 'no', !!str no, false, y, nothing, no way]`:  "",
		task + "payload: |-\n    no":                                         "",
		task + "payload: {no: 1, on: 2}":                                     "",
		task + "payload: {a: 1, <<: {a: no}}":                                "",
		task + "kind: on\n  labels: {payload: no}\n  require: {payload: no}": "",
		`{"name": "a", "task": {"queue": "q", "payload": "no"}}`:             "",
	} {
		_, got, err := ReadSchedules("-", []byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
		}
		if want == "" && got != "" || want != "" && !strings.Contains(got, ": "+want+". ") {
			t.Errorf("%q: got the warning %q, want one with %q", text, got, want)
		}
	}
}
