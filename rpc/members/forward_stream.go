package members

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/rpc/fault"
)

// This file proxies streams, such as those of workers, from a follower to the leader. Stream finds
// the leader as Unary does (forward.go) and opens a stream to it, and proxy copies the messages.
//
// Only the opening is retried. After that, the leader may have applied a message, so any failure
// ends the caller's stream. So does the end of the leader's tenure, the period in which this member
// sees it as the leader (tenure.go).

// Stream is an interceptor that serves a stream locally or proxies it to the leader.
func (f *Forwarder) Stream(
	srv any,
	in grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handler grpc.StreamHandler,
) error {
	ctx := in.Context()
	types, needsLeader := f.methods[info.FullMethod]
	if !needsLeader || f.node.Serving() || isForwarded(ctx) {
		return handler(srv, in)
	}

	patience, cancel := context.WithTimeout(ctx, LeaderPatience)
	defer cancel()
	for {
		conn, tenure, err := f.leader(patience)
		if err != nil {
			return f.noLeaderError(ctx, err)
		}
		if conn == nil { // this member has become the leader
			return handler(srv, in)
		}
		if err := f.requireLevelOf(patience, nil); err != nil {
			return err
		}

		call, endCall := withTenure(f.outgoingContext(ctx), tenure)
		bidirectional := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
		out, err := conn.NewStream(call, bidirectional, info.FullMethod)
		if err == nil {
			return f.proxy(call, endCall, in, out, types)
		}
		endCall()

		// No message has been sent, so a retry is safe.
		if expired := sleep.For(patience, LeaderPoll); expired != nil {
			return explainTransportError(err)
		}
	}
}

// proxy copies messages between the caller's stream, in, and the stream to the leader, out. It
// returns when the leader's stream ends, the leader changes, or this server stops. ctx is the
// context of out, and proxy ends that stream by calling cancel.
func (f *Forwarder) proxy(
	ctx context.Context,
	cancel context.CancelFunc,
	in grpc.ServerStream,
	out grpc.ClientStream,
	types method,
) error {
	defer cancel()
	if err := in.SetHeader(f.leaderHeader()); err != nil {
		return err
	}

	// Copy the requests. The goroutine ends with the caller's stream, which ends when this
	// handler returns.
	go func() {
		err := copyMessages(in, out, types.input)
		if errors.Is(err, io.EOF) {
			_ = out.CloseSend() // any error is also returned by the receive below
			return
		}
		cancel()
	}()

	// Interrupt the copying if the server stops.
	returned := make(chan struct{})
	defer close(returned)
	go func() {
		select {
		case <-f.stopped:
			cancel()
		case <-returned:
		}
	}()

	// Copy the responses, and then find out why they ended.
	err := copyMessages(out, in, types.output)
	select {
	case <-f.stopped:
		return fault.ErrStopping
	default:
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err := tenureError(ctx); err != nil {
		return err
	}
	return explainTransportError(err)
}

// messageStream is a client or server stream.
type messageStream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// copyMessages copies messages until either stream fails. It returns io.EOF when from has no
// more messages.
func copyMessages(from, to messageStream, kind protoreflect.MessageType) error {
	for {
		m := kind.New().Interface()
		if err := from.RecvMsg(m); err != nil {
			return err
		}
		if err := to.SendMsg(m); err != nil {
			return err
		}
	}
}
