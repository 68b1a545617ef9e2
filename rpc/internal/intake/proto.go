package intake

import (
	"cmp"
	"context"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
)

// ReadSized decodes a message that consists of the remaining bytes of body.
func (r *Request) ReadSized(ctx context.Context, body *io.LimitedReader, abort Aborter, m proto.Message) error {
	return r.receiveProto(ctx, abort, m, func(s *share, limit int) ([]byte, error) {
		data, err := r.readAll(s, body, max(int(body.N), 1), limit)
		if err == nil && body.N > 0 {
			return nil, errTruncated
		}
		return data, err
	})
}

// receiveProto receives, admits and decodes the message that read returns.
func (r *Request) receiveProto(ctx context.Context, abort Aborter, m proto.Message, read func(s *share, limit int) ([]byte, error)) error {
	schema := r.budget.schemas.of(m.ProtoReflect().Descriptor())
	s := &r.budget.shares[schema.policy.class]
	defer r.finishDecoding(schema.policy)
	s.startReceiving(r, abort)
	data, err := read(s, cmp.Or(schema.policy.maxSize, message.MaxMessage))
	if err := cmp.Or(s.stopReceiving(r), err); err != nil {
		return err
	}
	count := newMeter(len(data))
	if err := count.scan(schema, data, 0); err != nil {
		return err
	}
	if err := r.admit(ctx, s, len(data), count.weight); err != nil {
		return err
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return fault.Invalid("%v: %v", errMalformed, err)
	}
	return r.releaseIfWaiting(m, len(data))
}
