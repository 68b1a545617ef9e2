package rpc

import (
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/message"
)

// responseCodec is gRPC's protobuf codec, except that one stored string with invalid UTF-8 does not
// fail the whole response.
type responseCodec struct{ encoding.CodecV2 }

func newResponseCodec() responseCodec { return responseCodec{encoding.GetCodecV2(grpcproto.Name)} }

func (c responseCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	if m, ok := v.(proto.Message); err != nil && ok {
		return c.CodecV2.Marshal(message.WithValidUTF8(m))
	}
	return data, err
}
