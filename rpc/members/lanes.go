package members

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/slots"
	"github.com/rowlock/rowlock/task"
)

// LongLane is the number of forwarded long requests that share a connection.
const LongLane = 1000

// Lanes is a pool of connections for forwarding requests to one server. Short requests share one
// connection. Long requests use additional connections, called lanes, which are opened as needed.
type Lanes struct {
	dial    func() (*grpc.ClientConn, error)
	short   *grpc.ClientConn
	perLane int         // limit on long requests per lane
	slots   *slots.Pool // the long requests in all lanes
	teamOf  func(context.Context) task.Team

	mu     sync.Mutex // guards the fields below
	long   []*lane
	closed bool
}

type lane struct {
	conn  *grpc.ClientConn
	calls int // guarded by Lanes.mu
}

var _ grpc.ClientConnInterface = (*Lanes)(nil)

// NewLanes returns a pool that opens connections with dial. It allows perLane long requests on each
// connection and total in all. A total of 0 means no limit.
func NewLanes(perLane, total int, dial func() (*grpc.ClientConn, error)) (*Lanes, error) {
	short, err := dial()
	if err != nil {
		return nil, err
	}
	l := &Lanes{dial: dial, perLane: perLane, slots: slots.New(cmp.Or(total, math.MaxInt32/2)), short: short}
	l.ShareBy(func(context.Context) task.Team { return "" })
	return l, nil
}

// ShareBy shares the total between the teams that teamOf returns for the contexts of long requests.
// It must precede the first request.
func (l *Lanes) ShareBy(teamOf func(context.Context) task.Team) { l.teamOf = teamOf }

// Invoke sends a unary request.
func (l *Lanes) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if !IsLong(method, args) {
		return l.short.Invoke(ctx, method, args, reply, opts...)
	}
	team := l.teamOf(ctx)
	at, err := l.acquire(team)
	if err != nil {
		return err
	}
	defer l.release(at, team)
	return at.conn.Invoke(ctx, method, args, reply, opts...)
}

// NewStream opens a stream, which counts as a long request until it ends.
func (l *Lanes) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	team := l.teamOf(ctx)
	at, err := l.acquire(team)
	if err != nil {
		return nil, err
	}
	return at.conn.NewStream(ctx, desc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(func(error) { l.release(at, team) }))...)
}

// acquire reserves a slot in a lane, and opens a new lane if all are full. It picks the first lane
// with a free slot, so that later lanes become idle.
func (l *Lanes) acquire(team task.Team) (*lane, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, fault.Status(fault.ErrStopping).Err()
	case !l.slots.Take(team, 1):
		return nil, fault.Status(fault.ErrLong).Err()
	}
	i := slices.IndexFunc(l.long, func(at *lane) bool { return at.calls < l.perLane })
	if i < 0 {
		conn, err := l.dial()
		if err != nil {
			l.slots.Release(team, 1)
			return nil, err
		}
		i = len(l.long)
		l.long = append(l.long, &lane{conn: conn})
	}
	l.long[i].calls++
	return l.long[i], nil
}

func (l *Lanes) release(at *lane, team task.Team) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slots.Release(team, 1)
	at.calls--
}

// Close closes all connections, which ends their requests.
func (l *Lanes) Close() error {
	l.mu.Lock()
	long := l.long
	l.long = nil
	l.closed = true
	l.mu.Unlock()
	err := l.short.Close()
	for _, at := range long { // without mu, because each ending request calls release
		err = errors.Join(err, at.conn.Close())
	}
	return err
}
