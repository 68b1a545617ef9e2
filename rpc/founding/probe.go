package founding

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// defaultAPIPort is used for a join address without a port.
	defaultAPIPort = "7300"
	// probeTimeout is how long a server has to respond.
	probeTimeout = 2 * time.Second
	// maxProbeTargets limits the addresses that are probed.
	maxProbeTargets = 64
)

// probeResult is the status of a server that responded to a probe.
type probeResult struct {
	addr   string
	status *pb.GetStatusResponse
}

// Members returns the status of each server in f.Join that responds and belongs to a cluster.
func (f *Former) Members(ctx context.Context) (members []*pb.GetStatusResponse) {
	found, _ := f.probe(ctx)
	for _, server := range found {
		if server.status.GetFounded() {
			members = append(members, server.status)
		}
	}
	return members
}

// probe requests the status of the servers in f.Join. It probes every IP address that a host name
// currently resolves to.
func (f *Former) probe(ctx context.Context) (found []probeResult, problems []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	targets, problems := resolve(ctx, f.Join)
	for _, addr := range targets {
		wg.Go(func() {
			var st *pb.GetStatusResponse
			err := f.callAt(ctx, addr, func(c *grpc.ClientConn) (err error) {
				st, err = pb.NewClusterServiceClient(c).GetStatus(ctx, &pb.GetStatusRequest{})
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				problem := fault.Status(err).Message()
				if fault.WrongPort(problem) {
					problem = "this is not the API port, which is " + defaultAPIPort + " by default, or only one of the servers uses TLS"
				}
				problems = append(problems, addr+": "+problem)
				return
			}
			found = append(found, probeResult{addr, st})
		})
	}
	wg.Wait()
	slices.SortFunc(found, func(a, b probeResult) int { return strings.Compare(a.addr, b.addr) })
	slices.Sort(problems)
	return found, problems
}

// resolve returns an ip:port target for each IP address of each host, and the lookup errors.
func resolve(ctx context.Context, addrs []string) (targets, problems []string) {
	for _, addr := range addrs {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			host = strings.Trim(addr, "[]")
			port = defaultAPIPort
		}
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		for _, ip := range ips {
			if t := net.JoinHostPort(ip, port); !slices.Contains(targets, t) && len(targets) < maxProbeTargets {
				targets = append(targets, t)
			}
		}
	}
	return targets, problems
}

// callAt calls fn with a temporary connection to addr. While the server is unavailable, it tries
// each of the member's transport credentials in turn.
func (f *Former) callAt(ctx context.Context, addr string, fn func(*grpc.ClientConn) error) error {
	err := ctx.Err()
	for _, credentials := range f.Security.Peer() {
		if ctx.Err() != nil {
			return err
		}
		var c *grpc.ClientConn
		// Members connect to each other directly; HTTPS_PROXY is for external services.
		if c, err = grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials), grpc.WithDisableServiceConfig(),
			grpc.WithContextDialer(f.network().Dial)); err != nil {
			return err
		}
		err = fn(c)
		_ = c.Close() // the request has finished
		if status.Code(err) != codes.Unavailable {
			return err
		}
	}
	return err
}
