package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	size = 3 // the number of members

	// recoveryTimeout limits the wait for a member to start or for the cluster to recover. It is long because the machine may be overloaded.
	recoveryTimeout = 2 * time.Minute
	queryPause      = 100 * time.Millisecond
	queryTimeout    = 5 * time.Second
)

// Cluster is three members, named n0 to n2, that a run disrupts. They are processes, or simulated by test/sim.
type Cluster interface {
	// Addrs returns the API addresses, and Dial connects a client to one of them. Faults of links do not affect clients.
	Addrs() []string
	Dial(ctx context.Context, addr string) (net.Conn, error)

	// Start starts the given members, or all if none is given, and waits until they are ready.
	Start(ctx context.Context, members ...int) error
	// Kill ends a member as SIGKILL does, and Stop as SIGTERM does. Both fail if it had exited by itself.
	Kill(i int) error
	Stop(ctx context.Context, i int) error
	// Wipe deletes the data of a member that is not running.
	Wipe(i int) error
	// Close kills all members. It fails if one had exited by itself.
	Close() error

	// SetCut starts or stops dropping the packets from one member to another.
	SetCut(ctx context.Context, from, to int, cut bool) error
	// SetRate limits the links between a member and the others, in bits per second. 0 removes the limit.
	SetRate(ctx context.Context, i int, rate uint64) error
	// SetRoundTrip delays the packets between all members. 0 removes the delay.
	SetRoundTrip(ctx context.Context, d time.Duration) error
	// SetClock sets a member's wall clock to the right time plus offset.
	SetClock(i int, offset time.Duration) error
	// SetDiskDelay delays each of a member's fsyncs, and DelayedWrites counts the delayed ones of all members.
	SetDiskDelay(i int, d time.Duration)
	DelayedWrites() int64

	// Restore restores the archived state as of a time into a second cluster, which it does not start.
	Restore(ctx context.Context, at time.Time) (Cluster, error)
}

// connected is a Cluster with a connection to each member, for calls without retries.
type connected struct {
	Cluster
	conns    []*grpc.ClientConn
	recovery time.Duration // limits the wait for the cluster to recover
}

func (r *run) connect(c Cluster) (*connected, error) {
	all := &connected{Cluster: c, recovery: r.scaled(recoveryTimeout)}
	for _, addr := range c.Addrs() {
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.Dial),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: queryPause, Multiplier: 1.5, Jitter: 0.2, MaxDelay: r.scaled(3 * queryPause)},
				MinConnectTimeout: time.Second,
			}))
		if err != nil {
			all.disconnect()
			return nil, err
		}
		all.conns = append(all.conns, conn)
	}
	return all, nil
}

func (c *connected) disconnect() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

// addrsFrom returns the API addresses, rotated to begin with member first.
func (c *connected) addrsFrom(first int) []string {
	addrs := c.Addrs()
	return slices.Concat(addrs[first%size:], addrs[:first%size])
}

// awaitHealthy waits until all members are healthy voters, one of them leads, and there are no other members.
func (c *connected) awaitHealthy(ctx context.Context) error {
	asked := 0
	err := retry(ctx, c.recovery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		asked++
		reply, err := rowlockv1.NewClusterServiceClient(c.conns[asked%size]).ListMembers(ctx, &rowlockv1.ListMembersRequest{})
		members := reply.GetMembers()
		leaders := slices.DeleteFunc(slices.Clone(members), func(m *rowlockv1.MemberState) bool { return !m.GetMember().GetLeader() })
		if err == nil && (len(members) != size || len(leaders) != 1 || slices.ContainsFunc(members, unhealthy)) {
			err = fmt.Errorf("got the members %v", members)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("wait for %d healthy voters: %w", size, err)
	}
	return nil
}

func unhealthy(m *rowlockv1.MemberState) bool {
	return m.GetMember().GetRole() != "voter" || !m.GetHealthy() || !m.GetCondition().GetFollows()
}

func name(i int) string { return fmt.Sprintf("n%d", i) }

// retry calls do until it succeeds. After the timeout, it returns cluster.ErrTimeout with the last error.
func retry(ctx context.Context, timeout time.Duration, do func(context.Context) error) error {
	return cluster.Until(ctx, timeout, func(ctx context.Context) (bool, error) {
		err := do(ctx)
		if err != nil {
			pause(ctx, queryPause)
		}
		return err == nil, err
	})
}

// until is like retry for a condition that reports no error.
func until(ctx context.Context, timeout time.Duration, cond func(context.Context) bool) error {
	return retry(ctx, timeout, func(ctx context.Context) error {
		if !cond(ctx) {
			return errors.New("the condition does not hold")
		}
		return nil
	})
}

// pause waits for d. It returns false if ctx is done first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
