package clusterfile

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/yamlfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// readConfig reads a cluster file as the command line does.
func readConfig(file string) ([]File, error) {
	text, err := yamlfile.Read(strings.NewReader(file))
	if err != nil {
		return nil, err
	}
	reader := Reader{Getenv: func(name string) string { return map[string]string{"HOOK": "https://example.com/secret\r\n"}[name] }}
	_, err = reader.Read("shop.yaml", text)
	return reader.Files, err
}

const shopYAML = `# Café
owner: shop
queues:
  - {name: mail, max_running: 20, retention_seconds: 35d, max_bytes: 1GiB, rate: 100/min}
schedules:
  - name: report
    spec:
      expression: |-
        0 9 * * *
        @weekly
    task: {queue: mail, payload: {to: Zoë, id: 9007199254740993}}
    paused: false
alerts:
  - {name: mail, dead_letters: 0, url_env: HOOK}
quotas:
  - {pattern: "mail.*", memory_bytes: 256MiB}
`

const shopJSON = `{
	"owner": "shop",
	"queues": [{"name": "mail", "maxRunning": "20", "retention_seconds": 3024000, "max_bytes": 1073741824,
		"rate": {"tasks": 100, "per_seconds": 60}, "max_tasks": null}],
	"schedules": [{"name": "report", "spec": {"expression": "0 9 * * *\n@weekly"},
		"task": {"queue": "mail", "payload": {
			"to": "Zoë", "id": 9007199254740993
		}}, "paused": false}],
	"alerts": [{"name": "mail", "dead_letters": 0, "url_env": "HOOK"}],
	"quotas": [{"pattern": "mail.*", "memory_bytes": "256Mi"}]
}`

func TestFilesAreReadAsPeopleSaveThem(t *testing.T) {
	want := []Entry{
		{
			Kind: KindQueue, Name: "mail", Stated: []string{"max_running", "retention_seconds", "max_bytes", "rate"},
			Definition: &rowlockv1.QueueSettings{
				MaxRunning: 20, RetentionSeconds: 35 * 86400, MaxBytes: 1 << 30, Rate: &rowlockv1.Rate{Tasks: 100, PerSeconds: 60},
			},
		},
		{
			Kind: KindSchedule, Name: "report", Stated: []string{"spec", "task", "paused"},
			Definition: &rowlockv1.PutScheduleRequest{
				Spec: &rowlockv1.ScheduleSpec{Expression: "0 9 * * *\n@weekly"},
				Task: &rowlockv1.NewTask{Queue: "mail", Payload: []byte(`{"to":"Zoë","id":9007199254740993}`)},
			},
		},
		{
			Kind: KindAlert, Name: "mail", Stated: []string{"dead_letters", "url"},
			Definition: &rowlockv1.PutAlertRequest{DeadLetters: new(uint64(0)), Url: "https://example.com/secret"},
		},
		{Kind: KindQuota, Name: "mail.*", Stated: []string{"memory_bytes"}, Definition: &rowlockv1.QuotaLimits{MemoryBytes: 256 << 20}},
	}
	utf16 := func(order unicode.Endianness) func(string) string {
		return func(text string) string {
			encoded, _ := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
			return encoded
		}
	}
	for name, save := range map[string]func(string) string{
		"plain":            func(text string) string { return text },
		"BOM":              func(text string) string { return "\ufeff" + text },
		"CRLF":             func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
		"no final newline": strings.TrimSpace,
		"blank lines":      func(text string) string { return "\n\n" + text + "\n\n" },
		"UTF-16LE":         utf16(unicode.LittleEndian),
		"UTF-16BE":         utf16(unicode.BigEndian),
	} {
		for _, text := range []string{shopYAML, shopJSON} {
			files, err := readConfig(save(text))
			if err != nil || len(files) != 1 || files[0].Owner != "shop" || len(files[0].Entries) != len(want) {
				t.Errorf("%s: got %v and %v", name, files, err)
				continue
			}
			for i, got := range files[0].Entries {
				if !sameEntry(got, want[i]) || fmt.Sprint(got.Stated) != fmt.Sprint(want[i].Stated) {
					t.Errorf("%s: got %v, want %v", name, got, want[i])
				}
			}
		}
	}
}

func sameEntry(a, b Entry) bool {
	return a.Kind == b.Kind && a.Name == b.Name && proto.Equal(a.Definition, b.Definition)
}

func TestErrorsNameTheirLine(t *testing.T) {
	const queue = "owner: a\nqueues:\n- name: q\n"
	const schedule = "owner: a\nschedules:\n- name: s\n  spec: {expression: '@daily'}\n"
	const alert = "owner: a\nalerts:\n- name: a\n"
	for text, want := range map[string]string{
		"":                               "the file is empty",
		"# nothing\n":                    "the file is empty",
		"[]":                             "owner is required",
		"queues: []\n":                   "line 1: owner is required",
		"queues: []\nowner: ''\n":        "line 2: owner is required",
		"owner: a b\n":                   `line 1: owner "a b" must have`,
		"owner: 7\n":                     "line 1: owner: 7: quote the string",
		"owner: a\n---\nowner: a\n":      `line 3: the owner "a" is also in shop.yaml: line 1`,
		"owner: a\nqueus: []\n":          `line 2: unknown field "queus": use queues`,
		"- name: s\n":                    `line 1: unknown field "name": put schedules into a list`,
		"some text\n":                    "line 1: want a mapping of owner",
		"owner: a\nqueues:\n  mail: {}":  "line 3: want a list",
		"owner: a\nqueues: [mail]":       "line 2: want a mapping of fields",
		"owner: a\nqueues:\n\t- name: q": "line 3: found character that cannot start any token (indent with spaces",
		"owner: caf\xe9\n":               "line 1: ",
		"owner: a\nquotas:\n- name: q":   "line 3: each quota requires a pattern",

		queue + "- name: q\n":                                  "line 4: queue q is also declared in shop.yaml: line 3",
		queue + "  name: r\n":                                  "line 4: name is already set on line 3",
		queue + "  max_runnig: 1\n":                            `line 4: queue q: unknown field "max_runnig": use max_running`,
		queue + "  retention: 1d\n":                            "use retention_seconds",
		queue + "  max_running: many\n":                        "line 4: queue q: max_running",
		queue + "  max_running: 010\n":                         "line 4: 010 is ambiguous",
		queue + "  max_running: 1\n  maxRunning: 2":            "line 5: queue q: max_running is given twice",
		queue + "  max_bytes: 1G\n":                            "G is ambiguous",
		queue + "  rate: fast\n":                               "want a rate such as 100/s",
		queue + "  keep_step_values: maybe\n":                  "line 4: queue q: keep_step_values",
		queue + "  paused: true\n":                             "'rowlock queue pause'",
		schedule:                                               "line 3: schedule s: one of task, workflow or batch is required",
		schedule + "  task: {kind: k}\n":                       "line 5: schedule s: task: a queue is required",
		schedule + "  task: {queue: q}\n  batch: {}":           "line 6: schedule s: task, workflow and batch are mutually exclusive",
		schedule + "  dry_run: true\n":                         `line 5: schedule s: unknown field "dry_run"`,
		schedule + "  cron: '@daily'\n":                        `write {"spec": {"expression"`,
		schedule + "  task: {queue: q, payload: eyJhIjoxfQ==}": "looks like base64",
		alert + "  url: https://example.com/secret\n":          "name that in url_env",
		alert + "  url_env: https://example.com/secret\n":      "line 4: alert a: url_env: want the name",
		alert + "  url_env: UNSET\n":                           "the environment variable UNSET is empty or not set",

		"{\"owner\": \"a\",\n\"queues\": [\n{\"name\": \"q\",\n\"rate\": 1}]}": "line 4: queue q: rate",
		"{\"owner\": \"a\",\n\"owner\": \"b\"}":                                "line 2: owner is already set on line 1",
		"{\"owner\": \"a\",\n\"queues\": [],\n}":                               "is read as JSON",
		"{\"owner\": \"a\",\n\"queues\": [":                                    "line 1: ",
	} {
		_, err := readConfig(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "example.com") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestWrittenFilesAreReadBack(t *testing.T) {
	payloads := rapid.SampledFrom([]string{
		"", `{"id":9007199254740993,"a":"<b>"}`, `"e30="`, `null`, `"no"`, `[1.10,-0]`, `{"at":{{nominal_unix}}}`, "\x00\xff", `{"<<":{"a":1}}`,
	})
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"a", "123", "true", "1e3", "2030-01-05"}).Draw(t, "name")
		want := File{Owner: name, Entries: []Entry{
			{Kind: KindQueue, Name: name, Definition: &rowlockv1.QueueSettings{
				MaxBytes:       rapid.Uint64().Draw(t, "bytes"),
				TimeoutSeconds: rapid.Float64Range(0, 1e9).Draw(t, "timeout"),
				FairWeights:    rapid.MapOfN(rapid.StringMatching(`[ -;=-~é]{0,4}`), rapid.Uint32(), 0, 2).Draw(t, "weights"),
			}},
			{Kind: KindSchedule, Name: name, Definition: &rowlockv1.PutScheduleRequest{
				Spec:    &rowlockv1.ScheduleSpec{Expression: "*/5 * * * *\nexcept *-12-24"},
				Task:    &rowlockv1.NewTask{Queue: name, Payload: []byte(payloads.Draw(t, "payload"))},
				Overlap: rowlockv1.Overlap_Policy(rapid.IntRange(0, 2).Draw(t, "overlap")),
			}},
			{Kind: KindAlert, Name: name, Definition: &rowlockv1.PutAlertRequest{Queues: []string{"*"}, DeadLetters: new(uint64(0))}},
			{Kind: KindQuota, Name: "*", Definition: &rowlockv1.QuotaLimits{Queues: rapid.Uint64().Draw(t, "queues")}},
		}}
		format := rapid.SampledFrom([]render.Format{render.JSON, render.YAML}).Draw(t, "format")

		var text bytes.Buffer
		if err := Write(&text, format, want); err != nil {
			if format == render.YAML && strings.Contains(fmt.Sprint(want.Entries[1].Definition), "<<") {
				return
			}
			t.Fatal(err)
		}
		files, err := readConfig(text.String())
		if err != nil || files[0].Owner != name || len(files[0].Entries) != len(want.Entries) {
			t.Fatalf("%s: got %v and %v", &text, files, err)
		}
		for i, got := range files[0].Entries {
			if !sameEntry(got, want.Entries[i]) {
				t.Fatalf("%s: got %v, want %v", &text, got, want.Entries[i])
			}
		}
	})
}

func TestYAMLExportRefusesAPayloadThatItWouldChange(t *testing.T) {
	for _, payload := range []string{`{"a":1,"a":2}`, `[1e400]`} {
		schedule := &rowlockv1.PutScheduleRequest{Task: &rowlockv1.NewTask{Queue: "q", Payload: []byte(payload)}}
		file := File{Owner: "a", Entries: []Entry{{Kind: KindSchedule, Name: "s", Definition: schedule}}}
		if err := Write(&bytes.Buffer{}, render.YAML, file); err == nil {
			t.Errorf("%s: got no error", payload)
		}
	}
}
