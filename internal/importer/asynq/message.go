package asynq

import (
	"errors"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Message contains the fields of asynq's task message that the import uses.
type Message struct {
	Kind         string
	Payload      []byte
	Headers      map[string]string
	Retry        int // maximum number of retries
	Retried      int // number of retries so far
	Error        string
	LastFailedAt time.Time     // zero if the task has never failed
	Timeout      time.Duration // 0 if there is no timeout
	Deadline     time.Time     // zero if there is no deadline
}

var errMessage = errors.New("not a valid asynq message")

// decode parses asynq's protobuf task message. It ignores unknown and unused fields.
func decode(data []byte) (*Message, error) {
	m := &Message{Headers: map[string]string{}}
	err := forEachField(data, func(number protowire.Number, text []byte, n uint64) error {
		switch number {
		case 1:
			m.Kind = string(text)
		case 2:
			m.Payload = text
		case 5:
			m.Retry = int(int32(n))
		case 6:
			m.Retried = int(int32(n))
		case 7:
			m.Error = string(text)
		case 8:
			m.Timeout = time.Duration(n) * time.Second
		case 9:
			m.Deadline = unixTime(n)
		case 11:
			m.LastFailedAt = unixTime(n)
		case 15:
			var pair [3]string
			if err := forEachField(text, func(number protowire.Number, text []byte, _ uint64) error {
				if number < 3 {
					pair[number] = string(text)
				}
				return nil
			}); err != nil {
				return err
			}
			m.Headers[pair[1]] = pair[2]
		}
		return nil
	})
	return m, err
}

// unixTime converts Unix seconds to a time. It returns the zero time for 0.
func unixTime(n uint64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(int64(n), 0)
}

// forEachField calls fn for each field of a protobuf message. text is set for length-delimited
// fields, and n for varints.
func forEachField(data []byte, fn func(number protowire.Number, text []byte, n uint64) error) error {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeTag(data)
		if size < 0 {
			return errMessage
		}
		data = data[size:]
		var text []byte
		var n uint64
		switch kind {
		case protowire.BytesType:
			text, size = protowire.ConsumeBytes(data)
		case protowire.VarintType:
			n, size = protowire.ConsumeVarint(data)
		default:
			size = protowire.ConsumeFieldValue(number, kind, data)
		}
		if size < 0 {
			return errMessage
		}
		if err := fn(number, text, n); err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}
