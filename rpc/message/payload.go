package message

import (
	"bytes"
	"encoding/json"
	"math"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// The state machine stores payloads and results as opaque bytes. JSON requests carry bytes in
// base64, so the API also accepts each as a JSON value, in payload_json or result_json. This file
// converts either form to the bytes that are stored.

// Payload returns a task's payload, given as either bytes or a JSON value, and checks its size.
// A JSON value is encoded compactly.
func Payload(payload []byte, value *structpb.Value) ([]byte, error) {
	return bytesOrJSON("payload", payload, value, MaxValueBytes)
}

// SetResult validates the result of a completion and its types, and sets them in out.
func SetResult(out *task.Outcome, result []byte, value *structpb.Value, types []byte) (err error) {
	if result, err = bytesOrJSON("result", result, value, MaxValueBytes); err != nil {
		return err
	}
	out.Data, out.TypesLen, err = withTypes("result", result, types)
	return err
}

// bytesOrJSON returns data, or the encoding of value if that is set instead. The result has at
// most limit bytes. field is the name of the bytes field, for error messages.
func bytesOrJSON(field string, data []byte, value *structpb.Value, limit int) ([]byte, error) {
	if value != nil {
		if len(data) > 0 {
			return nil, fault.Invalid("%s and %s_json are mutually exclusive", field, field)
		}
		var err error
		data, err = encodeJSON(field, value)
		if err != nil {
			return nil, err
		}
	}

	if len(data) > limit {
		return nil, fault.OverLimit(field, len(data), "bytes", limit, fault.StoreElsewhere)
	}
	return data, nil
}

// encodeJSON encodes a value without whitespace and with sorted keys, so that equal values have
// equal bytes. protojson does not guarantee that.
func encodeJSON(field string, v *structpb.Value) ([]byte, error) {
	if !isJSON(v) {
		return nil, fault.Invalid("%s_json is not valid JSON", field)
	}

	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v.AsInterface()); err != nil {
		return nil, fault.Invalid("%s_json is not valid JSON: %v", field, err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil // Encode appends a newline
}

// isJSON reports whether v can be represented in JSON, which has no NaN, infinity or value
// without a kind.
func isJSON(v *structpb.Value) bool {
	switch k := v.GetKind().(type) {
	case nil:
		return false
	case *structpb.Value_NumberValue:
		return !math.IsNaN(k.NumberValue) && !math.IsInf(k.NumberValue, 0)
	case *structpb.Value_ListValue:
		for _, e := range k.ListValue.GetValues() {
			if !isJSON(e) {
				return false
			}
		}
	case *structpb.Value_StructValue:
		for _, e := range k.StructValue.GetFields() {
			if !isJSON(e) {
				return false
			}
		}
	}
	return true
}
