package members

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// ForwardedHeader marks a call that another member has forwarded: it isn't forwarded again.
	ForwardedHeader = "rowlock-forwarded"
	// LeaderPatience is how long a call waits for somebody to lead.
	LeaderPatience = 3 * time.Second
	// reignGrace is how long a leader of before may take to say what became of the calls that it has.
	reignGrace = time.Second
	// LeaderPoll is how often it looks meanwhile.
	LeaderPoll = 20 * time.Millisecond
)

// Forwarder sends what only the leader can answer to the leader, with the caller's metadata and deadline, so that any
// member takes any call.
type Forwarder struct {
	node    node.Locator
	peers   *Peers
	methods map[string]method
	caller  func(context.Context, metadata.MD) // adds who calls
	stopped chan struct{}                      // closed when the server stops
	times   time.Duration                      // how often LeaderPatience and reignGrace

	mu  sync.Mutex // guards led
	led reign
}

// reign is the time in which another member leads, as this one sees it. Calls that it is to answer end with it: a leader
// that hangs would keep them otherwise.
type reign struct {
	address string
	ctx     context.Context // ends with the reign
	end     context.CancelFunc
}

// errReignEnded is why a call ended that had been forwarded to a leader of before.
var errReignEnded = fault.Unavailable("unknown_outcome", "the leader changed, and the outcome of the request is unknown")

// method is what is to be known of one: the types of its messages.
type method struct{ input, output protoreflect.MessageType }

// NewForwarder knows all methods of the API, except those that each member answers for itself. caller completes the metadata of a call
// that is passed on with what this member knows of who makes it. times is how often it has the usual patience: 1, but for tests.
func NewForwarder(n node.Locator, p *Peers, caller func(context.Context, metadata.MD), times int) (*Forwarder, error) {
	f := &Forwarder{node: n, peers: p, caller: caller, methods: map[string]method{}, stopped: make(chan struct{}), times: time.Duration(times)}
	for _, file := range []protoreflect.FileDescriptor{
		pb.File_rpc_rowlockv1_task_proto, pb.File_rpc_rowlockv1_queue_proto, pb.File_rpc_rowlockv1_worker_proto, pb.File_rpc_rowlockv1_cluster_proto,
		pb.File_rpc_rowlockv1_schedule_proto,
		pb.File_rpc_rowlockv1_operation_proto,
		pb.File_rpc_rowlockv1_watch_proto,
		pb.File_rpc_rowlockv1_workflow_proto,
		pb.File_rpc_rowlockv1_batch_proto,
		pb.File_rpc_rowlockv1_step_proto,
		pb.File_rpc_rowlockv1_archive_proto,
		pb.File_rpc_rowlockv1_restore_proto,
		pb.File_rpc_rowlockv1_access_proto,
		pb.File_rpc_rowlockv1_output_proto,
		pb.File_rpc_rowlockv1_alert_proto,
	} {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for k := range service.Methods().Len() {
				m := service.Methods().Get(k)
				input, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
				if err != nil {
					return nil, err
				}
				output, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
				if err != nil {
					return nil, err
				}
				f.methods["/"+string(service.FullName())+"/"+string(m.Name())] = method{input, output}
			}
		}
	}
	delete(f.methods, pb.ClusterService_GetStatus_FullMethodName)
	delete(f.methods, pb.WatchService_Watch_FullMethodName)
	delete(f.methods, pb.OutputService_WriteOutput_FullMethodName)
	for name := range pb.PeerService_ServiceDesc.Streams {
		delete(f.methods, "/"+pb.PeerService_ServiceDesc.ServiceName+"/"+pb.PeerService_ServiceDesc.Streams[name].StreamName)
	}
	for name := range pb.PeerService_ServiceDesc.Methods {
		delete(f.methods, "/"+pb.PeerService_ServiceDesc.ServiceName+"/"+pb.PeerService_ServiceDesc.Methods[name].MethodName)
	}
	return f, nil
}

// Unary answers a call here, or has the leader answer it.
func (f *Forwarder) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
	handler := func(ctx context.Context, req any) (any, error) {
		reply, err := answer(ctx, req)
		return reply, node.Whole(ctx, err)
	}
	m, ok := f.methods[info.FullMethod]
	if stale, can := req.(interface{ GetStale() bool }); !ok || forwarded(ctx) || (can && stale.GetStale()) {
		return handler(ctx, req)
	}
	if f.node.Serving() {
		reply, err := handler(ctx, req)
		if !isNotLeader(err) || waits(req) {
			return reply, err
		}
		// Another leads since, and nothing was done here.
	}
	wait, cancel := context.WithTimeout(ctx, f.times*LeaderPatience)
	defer cancel()
	for {
		conn, during, err := f.leader(wait)
		if err != nil {
			return nil, f.patience(ctx, err)
		}
		if conn == nil {
			reply, err := handler(ctx, req)
			if !isNotLeader(err) || waits(req) || pause(wait, LeaderPoll) != nil {
				return reply, err
			}
			continue
		}
		reply := m.output.New().Interface()
		call, done := within(f.outgoing(ctx), during)
		var to peer.Peer
		begun := time.Now()
		err = conn.Invoke(call, info.FullMethod, req, reply, grpc.Peer(&to))
		ended := errors.Is(context.Cause(call), errReignEnded)
		done()
		switch {
		case err == nil:
			_ = grpc.SetHeader(ctx, f.hint()) // who calls within this process has no use for it
			return reply, nil
		case to.Addr == nil && status.Code(err) == codes.Unavailable: // it never left
		case ended:
			return nil, errReignEnded
		case fault.Reason(status.Convert(err)) != "not_leader", waits(req) && time.Since(begun) > LeaderPoll:
			return nil, unreachable(err)
		}
		if pause(wait, LeaderPoll) != nil {
			return nil, unreachable(err)
		}
	}
}

// Stream serves a stream here, or passes its messages on to the leader and back.
func (f *Forwarder) Stream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx := in.Context()
	m, ok := f.methods[info.FullMethod]
	if !ok || f.node.Serving() || forwarded(ctx) {
		return handler(srv, in)
	}
	wait, cancel := context.WithTimeout(ctx, f.times*LeaderPatience)
	defer cancel()
	for {
		conn, during, err := f.leader(wait)
		if err != nil {
			return f.patience(ctx, err)
		}
		if conn == nil {
			return handler(srv, in)
		}
		ctx, cancel := within(f.outgoing(ctx), during)
		out, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, info.FullMethod)
		if err == nil {
			defer cancel()
			if err := in.SetHeader(f.hint()); err != nil {
				return err
			}
			return f.proxy(ctx, cancel, in, out, m)
		}
		cancel()
		if pause(wait, LeaderPoll) != nil { // nothing has left yet
			return unreachable(err)
		}
	}
}

// hint is the header that names the leader to whoever asked another member: the next call can go there at once.
func (f *Forwarder) hint() metadata.MD {
	if api := f.node.LeaderAPI(); api != "" {
		return metadata.Pairs(fault.LeaderHeader, api)
	}
	return nil
}

// proxy passes messages both ways until the leader's stream ends, or its reign, or this server stops.
func (f *Forwarder) proxy(ctx context.Context, cancel context.CancelFunc, in grpc.ServerStream, out grpc.ClientStream, m method) error {
	go func() { // ends with the caller's stream, which ends when this handler returns
		if errors.Is(pass(in, out, m.input), io.EOF) {
			_ = out.CloseSend() // its error is that of the stream, which is received below
			return
		}
		cancel()
	}()
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-f.stopped:
			cancel()
		case <-stop:
		}
	}()
	err := pass(out, in, m.output)
	select {
	case <-f.stopped:
		return fault.ErrStopping
	default:
	}
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case errors.Is(context.Cause(ctx), errReignEnded):
		return errReignEnded
	}
	return unreachable(err)
}

// messages is one end of a stream.
type messages interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// pass passes messages on until one side fails; io.EOF: from has said all.
func pass(from, to messages, kind protoreflect.MessageType) error {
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

// isNotLeader reports whether this member did nothing, as it doesn't lead any more.
func isNotLeader(err error) bool {
	_, moved := errors.AsType[*raftfsm.NotLeaderError](err)
	return moved || err != nil && fault.Reason(status.Convert(err)) == "not_leader"
}

// waits reports whether a call may wait for long at a leader. When that one leads no longer, the caller makes it again, for the time that is left.
func waits(req any) bool {
	if exchange, ok := req.(*pb.ExchangeRequest); ok {
		return message.ExchangeWait(exchange) > 0
	}
	w, can := req.(interface{ GetWaitSeconds() float64 })
	return can && w.GetWaitSeconds() > 0
}

// leader returns the connections to the leader and a context that ends with its reign; or nil if this member leads. It
// waits for somebody to lead.
func (f *Forwarder) leader(ctx context.Context) (*Lanes, context.Context, error) {
	for {
		if f.node.Serving() {
			return nil, nil, nil
		}
		if address, during := f.look(); address != "" {
			conn, err := f.peers.Conn(address)
			return conn, during, err
		}
		if err := pause(ctx, LeaderPoll); err != nil {
			return nil, nil, err
		}
	}
}

// look sees who leads, and ends the reign of whoever doesn't any more.
func (f *Forwarder) look() (string, context.Context) {
	address := f.node.OtherLeader()
	f.mu.Lock()
	defer f.mu.Unlock()
	if address != f.led.address {
		if f.led.end != nil {
			time.AfterFunc(f.times*reignGrace, f.led.end)
		}
		f.led = reign{address: address}
		f.led.ctx, f.led.end = context.WithCancel(context.Background())
	}
	return address, f.led.ctx
}

// Stop ends the streams that are passed on.
func (f *Forwarder) Stop() { close(f.stopped) }

// Run looks who leads until ctx is done.
func (f *Forwarder) Run(ctx context.Context) {
	tick := time.NewTicker(LeaderPoll)
	defer tick.Stop()
	for {
		f.look()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// within is ctx as long as the reign lasts.
func within(ctx, during context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(during, func() { cancel(errReignEnded) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// patience is the error of a call that waited in vain.
func (f *Forwarder) patience(ctx context.Context, err error) error {
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return &raftfsm.NotLeaderError{}
	}
	return err
}

// unreachable tells a caller that it was the leader who couldn't be reached. What the leader itself said stays as it is.
func unreachable(err error) error {
	s := status.Convert(err)
	if s.Code() == codes.Unavailable && fault.Reason(s) == "" {
		return fault.Unavailable("unknown_outcome", "the leader is unreachable, and the outcome of the request is unknown: %s", s.Message())
	}
	return err
}

func forwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, ForwardedHeader)) > 0
}

// outgoing passes the caller's metadata on.
func (f *Forwarder) outgoing(ctx context.Context) context.Context {
	in, _ := metadata.FromIncomingContext(ctx)
	out := in.Copy()
	if out == nil {
		out = metadata.MD{}
	}
	for _, name := range []string{":authority", "content-type", "user-agent", "grpc-accept-encoding"} {
		out.Delete(name)
	}
	f.caller(ctx, out)
	out.Set(ForwardedHeader, "1")
	return metadata.NewOutgoingContext(ctx, out)
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
