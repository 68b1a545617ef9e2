package taskfile

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

var validMembers = []string{
	`"queue":"a"`, `"queue":""`, `"kind":"Größe"`, `"kind":""`, `"kind":null`, `"payload":{"a": "\"}"}`, `"payload":null`,
	`"payload_base64":"AAE="`, `"payload_base64":""`, `"priority":0`, `"priority":"7"`, `"maxAttempts":0`, `"max_attempts":2`,
	`"delay_seconds":0`, `"delay_seconds":"1m"`, `"run_at":"2030-01-31T08:00:00Z"`, `"labels":{}`, `"labels":{"a":"","c":"d"}`,
	`"backoff":{}`, `"backoff":{"initial_seconds":0,"delays_seconds":[3]}`, `"depends_on":[]`, `"depends_on":["000000000001B"]`,
	`"ordered":false`, `"unique_key":""`, `"unique_mode":"replace"`,
}

var invalidMembers = []string{`"qeue":1`, `"queue":"a b"`, `"priority":10`, `"kind":"a\tb"`, `"kind":7`, `'kind':1`, `"labels":[]`}

func randomTask(r *rand.Rand) string {
	var members []string
	for range r.IntN(5) {
		members = append(members, pick(r, validMembers...))
	}
	if r.IntN(10) == 0 {
		members = append(members, pick(r, invalidMembers...))
	}
	return "{" + strings.Join(members, pick(r, ",", ",\n")) + "}"
}

func randomDefaults(r *rand.Rand) *rowlockv1.NewTask {
	return pick(r,
		nil,
		&rowlockv1.NewTask{Kind: "k", DelaySeconds: 5, Labels: map[string]string{"a": "b", "e": "f"}},
		&rowlockv1.NewTask{Payload: []byte("1"), Priority: new(uint32(3)), MaxAttempts: 9, RunAt: &timestamppb.Timestamp{Seconds: 9}},
		&rowlockv1.NewTask{
			UniqueKey: "u", Ordered: true, DependsOn: []string{"000000000001A"},
			Backoff: &rowlockv1.Backoff{InitialSeconds: 1, DelaysSeconds: []float64{1, 2}},
		},
	)
}

// readOver decodes a JSON object into a task that contains defaults. The object's non-null fields
// replace the defaults, except that map entries are merged.
func readOver(text []byte, defaults *rowlockv1.NewTask) error {
	decoded := &rowlockv1.NewTask{}
	if err := reader.Read(text, decoded); err != nil {
		return err
	}
	var given map[string]any
	if err := json.Unmarshal(text, &given); err != nil {
		return err
	}

	// Merge would append to lists, merge nested messages and skip zero values.
	message := defaults.ProtoReflect()
	all := message.Descriptor().Fields()
	for name, value := range given {
		field := cmp.Or(all.ByTextName(cmp.Or(reader.Names[name], name)), all.ByJSONName(name))
		if value != nil && !field.IsMap() {
			message.Clear(field)
		}
	}
	proto.Merge(defaults, decoded)
	return nil
}

// modelParse merges each text into its own copy of the defaults.
func modelParse(text string, defaults *rowlockv1.NewTask) (*rowlockv1.NewTask, error) {
	t := &rowlockv1.NewTask{Queue: "default"}
	proto.Merge(t, defaults)
	if err := readOver([]byte(text), t); err != nil {
		return nil, explainFieldError(err)
	}
	if t.GetQueue() == "" {
		t.Queue = "default"
	}
	if t.GetRunAt() != nil && t.GetDelaySeconds() != 0 {
		if proto.Equal(t.GetRunAt(), defaults.GetRunAt()) {
			t.RunAt = nil
		} else if t.GetDelaySeconds() == defaults.GetDelaySeconds() {
			t.DelaySeconds = 0
		}
	}
	t.DelaySeconds = max(t.GetDelaySeconds(), 0)
	return t, Check(t)
}

// TestParserMatchesModel also shows that no task affects the next, although they share the parser and the message.
func TestParserMatchesModel(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		defaults := randomDefaults(r)
		p, got := newParser(proto.CloneOf(defaults), "default"), &rowlockv1.NewTask{}
		for range 100 {
			text := randomTask(r)
			want, wantErr := modelParse(text, defaults)
			if err := p.parse([]byte(text), got); fmt.Sprint(err) != fmt.Sprint(wantErr) || err == nil && !proto.Equal(got, want) {
				t.Fatalf("seed %d: %s over {%v}:\ngot  %v, %v\nwant %v, %v", seed, text, defaults, got, err, want, wantErr)
			}
		}
	}
}

// modelValue returns the object or array at the start of text.
func modelValue(text string, maxBytes int) (string, error) {
	depth, quoted := 1, false
	for i := 1; i < len(text); i++ {
		c, before := text[i], strings.TrimRight(text[:i], " \t\r\n")
		misplaced := c == '{' && !quoted && strings.Contains(text[:i], "\n") && !strings.ContainsAny(before[len(before)-1:], ":,[")
		switch {
		case quoted && c == '\n', misplaced:
			return "", input.ErrCutOff
		case i >= maxBytes:
			return "", fmt.Errorf("the line is longer than %d bytes", maxBytes)
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && (c == '{' || c == '['):
			depth++
		case !quoted && (c == '}' || c == ']'):
			if depth--; depth == 0 {
				return text[:i+1], nil
			}
		}
	}
	return "", input.ErrCutOff
}

// TestSplitterMatchesModel uses a small buffer, so that its end falls within strings and escapes.
func TestSplitterMatchesModel(t *testing.T) {
	for seed := range uint64(20_000) {
		r := rand.New(rand.NewPCG(seed, 0))
		text := "{"
		for range r.IntN(30) {
			text += pick(r, "{", "}", "}", "[", "]", `"`, `"a\"{"`, `"\\"`, `\x`, ":", ",", " ", "\t", " \r\n", "é")
		}
		s := splitter{in: bufio.NewReaderSize(strings.NewReader(text[1:]), 16), line: 1, maxBytes: 1 + r.IntN(60)}
		want, wantErr := modelValue(text, s.maxBytes)
		got, err := s.value('{')
		if string(got) != want || fmt.Sprint(errors.Unwrap(err)) != fmt.Sprint(wantErr) || err == nil && s.line != 1+strings.Count(want, "\n") {
			t.Fatalf("seed %d: %q: got %q, %v on line %d, want %q, %v", seed, text, got, err, s.line, want, wantErr)
		}
	}
}
