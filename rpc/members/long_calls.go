package members

import (
	"context"
	"sync"

	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Long requests, whose duration the caller controls, must not block short ones. A connection
// carries a limited number of concurrent requests, and a gRPC client silently queues any more, so
// the server appears dead. LongCalls therefore rejects long requests well below that limit. When a
// member forwards requests, in process or to the leader, Lanes gives the long ones separate
// connections.

// IsLong reports whether the caller controls the duration of a unary request. Streams are always
// long.
func IsLong(method string, req any) bool {
	switch method {
	case pb.WatchService_WaitTask_FullMethodName, pb.StepService_ReadStream_FullMethodName:
		return true
	case pb.WorkerService_Lease_FullMethodName:
		lease, ok := req.(*pb.LeaseRequest)
		return ok && lease.GetWaitSeconds() > 0
	case pb.WorkerService_Exchange_FullMethodName:
		return isLongPoll(req)
	}
	return false
}

// InnerNetwork is the network name of the gateway's in-process connections to the gRPC server.
const InnerNetwork = "bufconn"

// LongCalls limits the long requests on each connection.
type LongCalls struct {
	limit int

	mu    sync.Mutex     // guards calls
	calls map[string]int // by remote address
}

// NewLongCalls returns a LongCalls that allows limit long requests per connection.
func NewLongCalls(limit int) *LongCalls { return &LongCalls{limit: limit, calls: map[string]int{}} }

// Begin admits a long request, or returns an error if its connection is at the limit. The caller
// must call end when the request finishes.
func (l *LongCalls) Begin(ctx context.Context, method string) (end func(), err error) {
	from, ok := peer.FromContext(ctx)
	if !ok || from.Addr.Network() == InnerNetwork { // the gateway's lanes have their own limit
		return func() {}, nil
	}
	address := from.Addr.String()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls[address] >= l.limit {
		if method == pb.WatchService_WaitTask_FullMethodName {
			return nil, fault.ErrWaiters
		}
		return nil, fault.ErrLong
	}
	l.calls[address]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.calls[address]--
		if l.calls[address] == 0 {
			delete(l.calls, address)
		}
	}, nil
}
