package taskfile

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func write(t testing.TB, text string) *File {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tasks.jsonl")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Open(t.Context(), path, nil, "default")
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestBadLines(t *testing.T) {
	long := `{"payload":"` + strings.Repeat("x", maxLineBytes) + `"}`
	for _, c := range []struct{ text, want string }{
		{`{"queue":"mail"`, "line 2: incomplete JSON: unexpected end of input"},
		{`[1]`, "line 2: want a JSON object, got array"},
		{`"x"`, "line 2: want a JSON object, got string"},
		{`{"queue":7}`, `line 2: queue 7: quote the string: "7"`},
		{`{"queue":"a b"}`, `line 2: queue "a b": a name is`},
		{`{"qeue":"mail"}`, `line 2: unknown field "qeue"`},
		{`{} more`, "line 2: not JSON: it begins with m"},
		{`{"queue":"a","queue":"b"}`, "line 2: queue is given twice"},
		{"{\"queue\":\"a\",\"kind\":\"Gr\xf6n\"}", `line 2: not UTF-8: the byte 0xF6 after`},
		{"{\"payload\":{\"n\":\"J\xfcrgen\"}}", `line 2: not UTF-8: the byte 0xFC after`},
		{`{"kind":"\ud83d"}`, `line 2: kind "\ud83d": the string has an unpaired surrogate`},
		{`{"kind":"a\tb"}`, `line 2: kind "a\tb" has a control character`},
		{`null`, "line 2: want a JSON object, got null"},
		{`{"labels":{"customer":42}}`, `line 2: labels["customer"] 42: quote the string: "42"`},
		{`{"run_at":"2030-01-31T08:00:00"}`, `line 2: run_at "2030-01-31T08:00:00": it has no time zone: write a time such as 2030-01-31T08:00:00Z`},
		{`{"priority":7.5}`, "line 2: priority 7.5: want an integer"},
		{`{"priority":10}`, "line 2: priority 10: want 0 to 9"},
		{`{"priority":-1}`, "line 2: priority -1: must not be negative"},
		{`{"priority":4294967296}`, "line 2: priority 4294967296: out of range"},
		{`{"ttl_seconds":-1}`, "line 2: ttl of -1 s: want 0 or more"},
		{`{"delay_seconds":1,"run_at":"2030-01-01T00:00:00Z"}`, "line 2: a delay and a run time are mutually exclusive"},
		{`{"payload":1,"payload_base64":"eA=="}`, "line 2: payload and payload_base64 are mutually exclusive"},
		{`{"unique_mode":"return"}`, "line 2: a unique mode or window needs a unique key (--unique-key, unique_key)"},
		{`{"unique_key":"k","unique_mode":"keep"}`, `line 2: unique_mode "keep": want reject, return, replace or debounce`},
		{`{"payload":"` + strings.Repeat("x", MaxPayloadBytes) + `"}`, "line 2: a payload of 1048578 bytes exceeds the limit"},
		{long, "line 2: the line is longer than"},
		{"\x00\xff", "line 2: it contains NUL bytes"},
	} {
		tasks, err := write(t, "{}\n"+c.text+"\n{}\n").Check()
		line, ok := errors.AsType[*input.LineError](err)
		if !ok || line.Line != 2 || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%.60s: got %d tasks, %v, want %q", c.text, tasks, err, c.want)
		}
	}
}

func TestPayloadStaysAsWritten(t *testing.T) {
	f := write(t, `{"payload": {"b":1.50, "a":"<&>"}}`+"\n\n"+`{"payload_base64":"AAE="}`)
	var got []string
	err := f.Batches(func(b Batch) error {
		for i, task := range b.Tasks {
			got = append(got, strconv.Itoa(b.Lines[i])+" "+task.GetQueue()+" "+string(task.GetPayload()))
		}
		return nil
	})
	want := []string{`1 default {"b":1.50, "a":"<&>"}`, "3 default \x00\x01"}
	if err != nil || strings.Join(got, "|") != strings.Join(want, "|") {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// TestEquivalentFileFormats checks that different encodings and layouts of a file produce the same tasks.
func TestEquivalentFileFormats(t *testing.T) {
	const lines = `{"queue":"a","kind":"Größe","payload":{"id":9007199254740993},"priority":7,"max_attempts":3,"run_at":"2030-01-31T08:00:00Z"}
{"queue":"b"}
`
	want := tasksOf(t, lines)
	units := utf16.Encode([]rune("\ufeff" + lines))
	var little, big []byte
	for _, unit := range units {
		little, big = binary.LittleEndian.AppendUint16(little, unit), binary.BigEndian.AppendUint16(big, unit)
	}
	for name, text := range map[string]string{
		"byte-order mark": "\ufeff" + lines,
		"UTF-16":          string(little),
		"UTF-16 BE":       string(big),
		"Windows":         strings.ReplaceAll(lines, "\n", "\r\n"),
		"no end":          strings.TrimSpace(lines),
		"commas":          strings.ReplaceAll(lines, "}\n", "},\n"),
		"list":            "[" + strings.ReplaceAll(strings.TrimSpace(lines), "}\n", "},\n") + "]\n",
		"indented":        strings.NewReplacer(`{"queue"`, "{\n  \"queue\"", "}\n", "\n}\n", `,"`, ",\n  \"").Replace(lines),
		"on one line":     strings.ReplaceAll(lines, "\n", " "),
		"numbers as text": strings.NewReplacer(":7", `:"7"`, ":3", `: 3.0`).Replace(lines),
		"time":            strings.ReplaceAll(lines, "T08:00:00Z", " 09:00:00 +0100"),
		"names":           strings.NewReplacer("max_attempts", "maxAttempts", "run_at", "runAt").Replace(lines),
	} {
		if got := tasksOf(t, text); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
		}
	}
	for text, want := range map[string]string{
		"[" + lines:                        "the array that starts on line 1 is not closed",
		"[" + lines + "]x":                 "unexpected data after the array",
		"{}\n{\n  \"queue\": \"a\n}\n{}\n": "line 2: incomplete JSON",
		"{}\n{\n  \"queue\": a\n}\n{}\n":   "line 3: not JSON",
	} {
		if _, err := write(t, text).Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// tasksOf parses a task file and returns its tasks as text, one per line.
func tasksOf(t *testing.T, text string) string {
	t.Helper()
	var out strings.Builder
	err := write(t, text).Batches(func(b Batch) error {
		for _, task := range b.Tasks {
			out.WriteString(prototext.MarshalOptions{}.Format(task) + "\n")
		}
		return nil
	})
	if err != nil {
		t.Errorf("%q: %v", text, err)
	}
	return strings.ReplaceAll(out.String(), "  ", " ")
}

func TestBatchesAreBounded(t *testing.T) {
	many := write(t, strings.Repeat(`{"payload":1}`+"\n", 2*maxBatchTasks+1))
	large := write(t, strings.Repeat(`{"payload":"`+strings.Repeat("x", MaxPayloadBytes/2)+`"}`+"\n", 50))
	for _, c := range []struct {
		file  *File
		tasks int
		most  int
	}{{many, 2*maxBatchTasks + 1, maxBatchTasks}, {large, 50, 23}} {
		total := 0
		err := c.file.Batches(func(b Batch) error {
			if len(b.Tasks) > c.most {
				t.Errorf("a batch of %d tasks, want at most %d", len(b.Tasks), c.most)
			}
			total += len(b.Tasks)
			return nil
		})
		if err != nil || total != c.tasks {
			t.Errorf("got %d tasks, %v, want %d", total, err, c.tasks)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"queue":"mail","payload":{"a":1},"labels":{"a":"b"},"run_at":"2030-01-01T00:00:00Z"}`))
	f.Add([]byte(`{"backoff":{"delays_seconds":[1,2]},"depends_on":["000000000001A"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		task, err := parse(text, "default")
		if (task == nil) && err == nil {
			t.Error("neither a task nor an error")
		}
	})
}

type greeting struct {
	To string `json:"to"`
}

func (greeting) Kind() string { return "greeting" }

// TestClientTasksRoundTrip checks that any task of the Go client can be written to a file or an outbox and parsed again. Together, the
// tasks set every field.
func TestClientTasksRoundTrip(t *testing.T) {
	seen := map[protoreflect.Name]bool{"payload_json": true, "ref": true, "added_by": true} // not set by options
	for _, task := range []client.NewTask{
		{Args: greeting{"<Ada> \\ é"}, Options: []client.Option{
			client.Queue("mail"), client.Priority(0), client.Delay(1500 * time.Millisecond), client.MaxAttempts(3), client.MaxWorkerDeaths(2),
			client.Timeout(time.Minute), client.TTL(time.Hour), client.Debounce("k", time.Second, time.Minute), client.FairKey("f"),
			client.Label("a", "b"), client.TraceContext("00-1-2-01"), client.Backoff(client.BackoffPolicy{Initial: time.Second, Multiplier: 1.5}),
			client.DependsOn("0000000000001"), client.Ordered("s"), client.Require("disk", "fast"), client.DependsOnEnd("0000000000002"),
			client.CancelOnParentFailure(), client.InBatch("0000000000003"), client.OnFinalFailure("failed", "ops"),
		}},
		{Args: client.Raw("bytes", []byte{0, 255}), Options: []client.Option{
			client.RunAt(time.Unix(1_900_000_000, 123_456_000)), client.Unique("u"), client.UniqueMode(client.Return), client.UniqueFor(time.Hour), client.Sticky("y"),
			client.GiveUpAfter(time.Hour), client.Cost(40), func(t *rowlockv1.NewTask) { t.FormerKinds = []string{"raw"} },
		}},
		{Args: client.Raw("json", []byte(`{"b": 1.50, "a": 1}`))}, // The bytes may be signed.
		{Args: greeting{"zero \x00"}},
	} {
		line, err := json.Marshal(task)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Parse(line)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		want := &rowlockv1.NewTask{Queue: client.DefaultQueue, Kind: task.Args.Kind(), Payload: got.GetPayload()}
		for _, o := range task.Options {
			o(want)
		}
		if !proto.Equal(got, want) {
			t.Errorf("%s\ngot  %s\nwant %s", line, got, want)
		}
		switch args := task.Args.(type) {
		case greeting:
			var read greeting
			if err := json.Unmarshal(got.GetPayload(), &read); err != nil || read != args {
				t.Errorf("%s: the payload is %q, %v", line, got.GetPayload(), err)
			}
		default:
			if !bytes.Contains(line, []byte(base64.StdEncoding.EncodeToString(got.GetPayload()))) {
				t.Errorf("the line does not contain the exact payload: %s", line)
			}
		}
		got.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			seen[f.Name()] = true
			return true
		})
	}
	fields := (&rowlockv1.NewTask{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if name := fields.Get(i).Name(); !seen[name] {
			t.Errorf("no task in this test sets the field %s", name)
		}
	}
	if _, err := json.Marshal(client.NewTask{}); err == nil {
		t.Error("a task without Args was marshaled, want an error")
	}
}

func TestUnknownFieldOfABatchGetsNoAdviceAboutTasks(t *testing.T) {
	for field, want := range map[string]string{"on_failure": `unknown field "on_failure"`, "on-death": "underscores"} {
		_, err := ParseBatch([]byte(`{"` + field + `":{}}`))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "payload") {
			t.Errorf("%s: got %v, want %q and no mention of a payload", field, err, want)
		}
	}
}
