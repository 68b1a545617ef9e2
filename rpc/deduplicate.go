package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/node"
)

// replayedField is in the response to every request that has a request_id.
const replayedField = "replayed"

// deduplicated wraps the handler of an authenticated request. It scopes request IDs and producers
// to the caller, and marks a response that was replayed.
func deduplicated(handler grpc.UnaryHandler) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		if p := access.From(ctx); p.Name != "" && (p.Name != "anonymous" || p.TokenID != "") {
			node.SetCaller(ctx, requestOwner{p})
		}
		reply, err := handler(ctx, req)
		if m, ok := reply.(proto.Message); ok && err == nil && node.Replayed(ctx) {
			if field := m.ProtoReflect().Descriptor().Fields().ByName(replayedField); field != nil {
				m.ProtoReflect().Set(field, protoreflect.ValueOfBool(true))
			}
		}
		return reply, err
	}
}

// requestOwner implements node.Caller. All tokens and sign-in sessions of a name are one caller.
type requestOwner struct{ principal *access.Principal }

func (o requestOwner) Owner() string                { return o.principal.Name }
func (o requestOwner) MayEnqueue(queue string) bool { return o.principal.On(access.Enqueue, queue) }
