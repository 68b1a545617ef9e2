package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
)

// directMethods serves the gateway's short requests on the HTTP handler's goroutine. They pass the same interceptors as gRPC requests,
// but skip HTTP/2 framing and its goroutine handoffs.
type directMethods map[string]directMethod

// directMethod decodes a request with the given function and handles it.
type directMethod func(ctx context.Context, decode func(any) error) (any, error)

var gatewayPeer = &peer.Peer{Addr: innerAddr{}}

// intercept is a grpc.UnaryClientInterceptor. Messages are still encoded, so that the two sides share no memory and strings are validated.
func (d directMethods) intercept(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	handler := d[method]
	in, isRequest := req.(proto.Message)
	out, isReply := reply.(proto.Message)
	if handler == nil || !isRequest || !isReply || members.IsLong(method, req) {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	data, err := proto.Marshal(in)
	if err != nil || len(data) > message.MaxMessage { // gRPC produces the error
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	response, err := handler(incoming(ctx, method), func(into any) error {
		return proto.Unmarshal(data, into.(proto.Message))
	})
	if err != nil {
		return err
	}
	if data, err = marshalResponse(response.(proto.Message)); err == nil {
		err = proto.Unmarshal(data, out)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "cannot encode the response: %v", err)
	}
	return nil
}

// incoming turns a client's context into a server's. It has no outgoing metadata, so that requests which a handler sends to other members
// do not carry the caller's credentials by accident.
func incoming(ctx context.Context, method string) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	ctx = metadata.NewIncomingContext(metadata.NewOutgoingContext(ctx, nil), md)
	return grpc.NewContextWithServerTransportStream(peer.NewContext(ctx, gatewayPeer), directStream(method))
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
