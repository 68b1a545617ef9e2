package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// MarshalJSON writes the task in the format that 'rowlock enqueue --from-file' and 'rowlock outbox'
// read. No Codec is applied to the payload.
func (t NewTask) MarshalJSON() ([]byte, error) {
	if t.Args == nil {
		return nil, refuse("a task without Args")
	}
	task, err := build(t.Args, t.Options)
	if err != nil {
		return nil, err
	}
	if n := proto.Size(task); n > maxTaskBytes {
		return nil, tooLarge(n)
	}
	payload := task.GetPayload()
	task.Payload = nil
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(task)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	var fields map[protoreflect.Name]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, err
	}
	switch {
	case len(payload) == 0:
	case staysJSON(t.Args, payload):
		fields["payload"] = payload
	default:
		if fields["payload_base64"], err = json.Marshal(payload); err != nil {
			return nil, err
		}
	}
	return json.Marshal(fields)
}

// staysJSON reports whether a payload keeps its meaning after databases and programs have
// re-encoded it as JSON. Raw bytes might be signed, null cannot be distinguished from no payload,
// PostgreSQL rejects NUL characters and writes large floats as integers, and a large payload might
// outgrow the servers' limit.
func staysJSON(args Args, payload []byte) bool {
	_, isRaw := args.(raw)
	return !isRaw && !bytes.Equal(payload, []byte("null")) && !bytes.Contains(payload, []byte(`\u0000`)) &&
		!largeFloat.Match(payload) && reencodedSize(payload) <= 1<<20
}

var largeFloat = regexp.MustCompile(`e\+\d+([,}\]]|$)`)

// reencodedSize returns an upper bound for the size of JSON in PostgreSQL, which adds spaces and
// writes out the exponents of numbers.
func reencodedSize(text []byte) int {
	count := func(s string) int { return bytes.Count(text, []byte(s)) }
	return len(text) + count(",") + count(":") + 324*count("e-")
}
