package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/members"
)

// directMethods serves the gateway's short requests on the HTTP handler's goroutine. They pass the
// same interceptors as gRPC requests, but skip HTTP/2 framing and its goroutine handoffs.
type directMethods map[string]directMethod

// directMethod decodes a request with the given function and handles it.
type directMethod func(ctx context.Context, decode func(any) error) (any, error)

var gatewayPeer = &peer.Peer{Addr: innerAddr{}}

// call handles a request whose context has its incoming metadata. It removes the outgoing metadata,
// so that requests which the handler sends to other members do not carry the caller's credentials
// by accident. The caller must not modify the response.
func (d directMethods) call(ctx context.Context, method string, request proto.Message) (proto.Message, error) {
	ctx = peer.NewContext(metadata.NewOutgoingContext(ctx, nil), gatewayPeer)
	response, err := d[method](grpc.NewContextWithServerTransportStream(ctx, directStream(method)), func(into any) error {
		proto.Merge(into.(proto.Message), request)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return response.(proto.Message), nil
}

type innerAddr struct{}

func (innerAddr) Network() string { return members.InnerNetwork }
func (innerAddr) String() string  { return members.InnerNetwork }

// directStream names the method. It drops response metadata, which the gateway does not pass on.
type directStream string

func (s directStream) Method() string             { return string(s) }
func (directStream) SetHeader(metadata.MD) error  { return nil }
func (directStream) SendHeader(metadata.MD) error { return nil }
func (directStream) SetTrailer(metadata.MD) error { return nil }
