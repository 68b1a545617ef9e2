package httpapi

import (
	"bytes"
	"strconv"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// verbatim embeds JSON payloads and results in a response exactly as they were sent. A protobuf Value would lose the key order and the
// precision of long numbers. Each value is therefore replaced by a placeholder, which is substituted after the response has been encoded.
type verbatim struct {
	mark   string // the prefix of placeholders; random and secret, so that no other text contains it
	values [][]byte
}

// fill sets the JSON payload and result fields of a response to placeholders.
func (v *verbatim) fill(response any) {
	switch a := response.(type) {
	case *pb.LeaseResponse:
		for _, t := range a.GetTasks() {
			t.PayloadJson = v.placeholder(t.GetPayload())
			for _, p := range t.GetRelated().GetParents() {
				p.ResultJson = v.placeholder(p.GetResult())
			}
		}
	case *pb.GetTaskResponse:
		a.PayloadJson, a.ResultJson = v.placeholder(a.GetTask().GetPayload()), v.placeholder(a.GetTask().GetResult())
	case *pb.WaitTaskResponse:
		a.PayloadJson, a.ResultJson = v.placeholder(a.GetTask().GetPayload()), v.placeholder(a.GetTask().GetResult())
	}
}

// placeholder returns the placeholder for a value, or nil if the value cannot be embedded as JSON.
func (v *verbatim) placeholder(data []byte) *structpb.Value {
	if !message.IsPortableJSON(data) {
		return nil
	}
	v.values = append(v.values, data)
	return structpb.NewStringValue(v.mark + strconv.Itoa(len(v.values)-1))
}

// substitute replaces the placeholders in text with their values.
func (v *verbatim) substitute(text []byte) []byte {
	if len(v.values) == 0 {
		return text
	}
	size := len(text)
	for _, value := range v.values {
		size += len(value)
	}
	out, quoted := make([]byte, 0, size), []byte(`"`+v.mark)
	for {
		before, rest, found := bytes.Cut(text, quoted)
		out = append(out, before...)
		if !found {
			return out
		}
		number, after, _ := bytes.Cut(rest, []byte(`"`))
		i, err := strconv.Atoi(string(number))
		if err != nil || i >= len(v.values) {
			panic("a response contains an unknown placeholder: " + string(number))
		}
		out, text = append(out, v.values[i]...), after
	}
}
