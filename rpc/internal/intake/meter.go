package intake

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rowlock/rowlock/rpc/fault"
)

var (
	errTooDense  = fault.Invalid("the request has too many list and map elements in total: split it into smaller requests")
	errTooDeep   = fault.Invalid("the request is nested more than %d messages deep: send the JSON value as bytes", maxDepth)
	errMalformed = fault.Invalid("the request is not a valid protobuf message")
)

// meter counts the elements of one request, in either encoding.
type meter struct {
	weight, limit int // bytes
}

func newMeter(size int) meter { return meter{limit: baseWeight + weightPerByte*size} }

// add counts n more elements of a field, which then has the given length.
func (m *meter) add(f *field, n, length int) error {
	if length > f.limit {
		return fault.Invalid("%s has too many elements (limit %d in one list or map): %s", f.name, f.limit, fault.SplitRequest)
	}
	m.weight += n * f.weight
	if m.weight > m.limit {
		return errTooDense
	}
	return nil
}

// scan counts the elements of a message in protobuf's wire format without decoding it.
func (m *meter) scan(s *schema, data []byte, depth int) error {
	if len(s.fields) == 0 {
		return nil
	}
	if depth > maxDepth {
		return errTooDeep
	}
	lengths := make([]int, 24) // on the stack
	if len(s.fields) > len(lengths) {
		lengths = make([]int, len(s.fields))
	}
	for len(data) > 0 {
		number, kind, tag := protowire.ConsumeTag(data)
		if tag < 0 {
			return errMalformed
		}
		size := protowire.ConsumeFieldValue(number, kind, data[tag:])
		if size < 0 {
			return errMalformed
		}
		value := data[tag : tag+size]
		data = data[tag+size:]
		f := s.fields[number]
		if f == nil {
			continue
		}
		n := 1
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
			n = countElements(f.element, value)
		}
		lengths[f.index] += n
		if err := m.add(f, n, lengths[f.index]); err != nil {
			return err
		}
		if f.message != nil && kind == protowire.BytesType {
			if err := m.scan(f.message, value, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// countElements returns the number of elements in a length-delimited value, which is a packed list
// if the elements are numbers.
func countElements(element protowire.Type, value []byte) int {
	switch element {
	case protowire.Fixed64Type:
		return len(value) / 8
	case protowire.Fixed32Type:
		return len(value) / 4
	case protowire.VarintType:
		n := 0
		for _, b := range value {
			if b < 0x80 {
				n++
			}
		}
		return n
	}
	return 1
}
