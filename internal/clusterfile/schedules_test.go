package clusterfile

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/yamlfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// read reads a schedule file as the command line does.
func read(file string) ([]Schedule, error) {
	text, err := yamlfile.Read(strings.NewReader(file))
	if err != nil {
		return nil, err
	}
	schedules, _, err := ReadSchedules("-", text)
	return schedules, err
}

func TestMalformedFilesAreRefused(t *testing.T) {
	const one = `{"name":"a","spec":{"expression":"@daily"},"task":{"queue":"q"}}`
	for text, want := range map[string]string{
		"": "empty", "\ufeff \r\n": "empty", "null": "want a schedule", "[null]": "want a JSON object", "{}": "name is required",
		`{"schedules":null}`: "want a list", `{"code":14,"message":"no leader"}`: "unknown field", "[" + one + ",": "truncated",
		"[" + one + "][]":           "after the array",
		"[" + one + "," + one + "]": "duplicate",
		`{"name":"a","spec":{},"task":{"queue":"q"},"name":"b"}`:             "name is given twice",
		`{"name":"a","spec":{"expression":"1","expression":"2"}}`:            "expression is given twice",
		`{"schedules":[` + one + `],"schedules":[]}`:                         "schedules is given twice",
		`{"name":"a","expression":"@daily","task":{"queue":"q"}}`:            `write {"spec": {"expression"`,
		`{"name":"a","task":{"queue":"q","payload":"eyJhIjoxfQ=="}}`:         "looks like base64",
		`{"name":"a","task":{"queue":"q"},"revision":"1","redacted":true}`:   "redacted",
		"name: a\ncron: 0 3 * * *\ntask: {queue: q}\n":                       `write {"spec": {"expression"`,
		"name: a\nspec:\n  cron: 0 3 * * *\n":                                `write {"spec": {"expression"`,
		"MAILTO=a@example.com\n20 3 * * 1-6 ./backup\n":                      "looks like a crontab",
		"apiVersion: batch/v1\nkind: CronJob\n":                              "Kubernetes manifest",
		`{"apiVersion":"batch/v1","kind":"CronJob","metadata":{"name":"a"}}`: "schedule import",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestAlternativeSpellingsAreAccepted(t *testing.T) {
	entries, err := read(`{"name":"a","task":{"queue":"q","payload":"text"},"batch":null,"overlap":"Queue-One","max_runs":"3",
		"spec":{"expression":"@every 5min\n@every 90s","start_at":"2035-01-05 08:00 +0100","jitter_seconds":"2m"}}`)
	if err != nil {
		t.Fatal(err)
	}
	e := entries[0]
	if spec := e.GetSpec(); e.GetOverlap() != rowlockv1.Overlap_queue_one || e.GetMaxRuns() != 3 || spec.GetJitterSeconds() != 120 ||
		spec.GetStartAt().AsTime().Hour() != 7 || spec.GetExpression() != "@every 5m0s\n@every 90s" ||
		string(e.GetTask().GetPayload()) != `"text"` {
		t.Errorf("got %v", e)
	}
}

// TestResponsesAreRead checks that payloads are preserved in each JSON form of an API response.
func TestResponsesAreRead(t *testing.T) {
	for _, payload := range []string{`{"a":1}`, `"text"`, "\x00\xff"} {
		task := &rowlockv1.NewTask{Queue: "q", Payload: []byte(payload)}
		for _, s := range []*rowlockv1.Schedule{
			{Name: "a", Revision: 1, Description: "Every hour", Task: task},
			{Name: "a", Revision: 1, Batch: &rowlockv1.ScheduledBatch{Tasks: []*rowlockv1.NewTask{task}, OnDeath: task}},
		} {
			for _, message := range []proto.Message{
				s, &rowlockv1.GetScheduleResponse{Schedule: s}, &rowlockv1.PutScheduleResponse{Schedule: s},
			} {
				for _, form := range []protojson.MarshalOptions{{}, {UseProtoNames: true, EmitDefaultValues: true, Multiline: true}} {
					entries, err := read(form.Format(message))
					if err != nil || len(entries) != 1 || entries[0].Abridged || !proto.Equal(Templates(entries[0])[0], task) {
						t.Errorf("%s is read as %v: %v", form.Format(message), entries, err)
					}
				}
			}
		}
	}
}
