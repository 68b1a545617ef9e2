package intake

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
)

// Body is the body of an HTTP request.
type Body struct {
	io.Reader
	Aborter
	// Length is the declared size, or -1. Limit is the largest size that is accepted.
	Length, Limit int
}

// A Decoder fills a message from the text of a body, which it must not retain. It passes limit to
// its fields.Reader.
type Decoder func(text []byte, limit fields.Limit) error

// ReadJSON reads a body, from which decode fills m. It returns io.EOF, without calling decode, if
// the body is blank.
func (r *Request) ReadJSON(ctx context.Context, body Body, m proto.Message, decode Decoder) error {
	schemas := &r.budget.schemas
	return r.readBody(ctx, body, schemas.of(m.ProtoReflect().Descriptor()).policy, func(text []byte) error {
		count := newMeter(len(text))
		err := decode(text, func(fd protoreflect.FieldDescriptor, length int) error {
			return count.add(schemas.of(fd.ContainingMessage()).fields[fd.Number()], 1, length)
		})
		if err != nil {
			return err
		}
		return r.releaseIfWaiting(m, len(text))
	})
}

// ReadText is ReadJSON for routes that have no protobuf message. decode must not retain the text.
func (r *Request) ReadText(ctx context.Context, body Body, authenticated bool, decode func(text []byte) error) error {
	p := policy{class: public, longLived: true}
	if authenticated {
		p.class = general
	}
	return r.readBody(ctx, body, p, decode)
}

func (r *Request) readBody(ctx context.Context, body Body, p policy, decode func([]byte) error) error {
	s := &r.budget.shares[p.class]
	limit := cmp.Or(p.maxSize, body.Limit)
	if body.Length > limit {
		return tooLarge(limit)
	}
	defer r.finishDecoding(p)
	s.startReceiving(r, body.Aborter)
	raw, err := r.readAll(s, body.Reader, body.Length, limit)
	if err := cmp.Or(s.stopReceiving(r), err); err != nil {
		return err
	}
	if err := r.admit(ctx, s, len(raw), estimateWeight(raw)); err != nil {
		return err
	}
	text, err := input.Convert(raw) // input.NewReader would allocate 8 kB for each request
	switch {
	case err != nil:
		return err
	case len(text) > limit:
		return tooLarge(limit)
	case len(bytes.TrimSpace(text)) == 0:
		return io.EOF
	}
	return decode(text)
}

// estimateWeight bounds the weight of a JSON text without parsing it: every message starts with a
// brace, and every further element follows a comma.
func estimateWeight(text []byte) int {
	const perObject, perElement = 512, 64
	return min(perObject*bytes.Count(text, []byte("{"))+perElement*bytes.Count(text, []byte(",")), newMeter(len(text)).limit)
}
