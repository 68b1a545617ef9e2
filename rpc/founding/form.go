package founding

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// probeInterval is how often a server without a cluster probes its join addresses.
	probeInterval = 500 * time.Millisecond
	// warnInterval is how often it logs why it is still waiting.
	warnInterval = 10 * time.Second
)

// Former finds the cluster for a server without state, or bootstraps one with other such servers.
// Meanwhile it serves the API and HTTP ports, so that the servers can discover each other.
//
// Servers with different views of each other must not bootstrap two clusters that share a server.
// The server with the lowest node ID among exactly Expect servers without state therefore
// bootstraps the cluster, and only after each of them has durably promised to belong to that
// cluster and no other.
type Former struct {
	// Join lists the API addresses, as host[:port], of some or all servers. Expect is the number of
	// servers that bootstrap a cluster. If it is 0, this server only joins an existing cluster.
	Join   []string
	Expect int
	// Late means that this server takes no part in bootstrapping, and the others do not count it
	// toward Expect.
	Late bool
	// Rebuilt means that this server's data directory was emptied to be filled by its cluster. It
	// implies Late: a new cluster would have the old one's ID, and none of its data.
	Rebuilt bool
	// APIAddr and HTTPAddr are the addresses to listen on.
	APIAddr, HTTPAddr string
	// Version is the version that GetStatus reports.
	Version string
	Logger  *slog.Logger
	// Security authenticates the servers to each other, so that bootstrapping requires a member
	// certificate. If it is nil, TLS is disabled.
	Security *cert.Security
	// Refuse, if not nil, is the error that Form returns instead of bootstrapping a cluster. The
	// server can still join one.
	Refuse error
	// OnTokensRequired, if set, is called before the server joins a cluster that requires tokens,
	// and keeps it out by returning an error. Form then returns that error, and Announce retries.
	OnTokensRequired func() error
	// Network carries all connections. The default is TCP.
	Network network.Network
}

func (f *Former) network() network.Network { return network.Or(f.Network, network.TCP{}) }

// Form waits until it has found a cluster or agreed on a new one, or until ctx is done.
func (f *Former) Form(ctx context.Context, self raftfsm.Forming) (raftfsm.Founding, error) {
	if f.Rebuilt && len(f.Join) == 0 {
		return raftfsm.Founding{}, fmt.Errorf("this member was rebuilt, and must get its state from "+
			"cluster %s: start it with --join", self.ClusterID)
	}
	alone := f.Expect == 1 && len(f.Join) == 0 && !f.Late
	if alone && f.Refuse != nil {
		return raftfsm.Founding{}, f.Refuse
	}
	if alone {
		id, err := clusterIDOrNew(self.ClusterID)
		return raftfsm.Founding{ClusterID: id, Bootstrap: true}, err
	}
	w := &pendingServer{self: self, security: f.Security, version: f.Version, clusterID: self.ClusterID, role: "forming"}
	if f.Late || f.Rebuilt {
		w.role = joining
	}
	api, stop, err := f.serve(w)
	if err != nil {
		return raftfsm.Founding{}, err
	}
	defer stop()
	f.Logger.Info("looking for a cluster", "join", f.Join, "expect", f.Expect, "api", api)
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	lastWarning := time.Now()
	for {
		found, problems := f.probe(ctx)
		founding, state, err := f.decide(ctx, w, found)
		switch {
		case err != nil || founding != nil:
			if err != nil {
				return raftfsm.Founding{}, err
			}
			return *founding, nil
		}
		w.setWaitReason(state)
		if time.Since(lastWarning) > warnInterval {
			lastWarning = time.Now()
			f.Logger.Warn("no cluster found yet", "because", state, "not_reached", problems)
		}
		select {
		case <-ctx.Done():
			return raftfsm.Founding{}, ctx.Err()
		case <-tick.C:
		}
	}
}

// checkLevel returns an error if a server is too old to share a cluster with this one. Joining it
// would leave a stopped member in its cluster.
func checkLevel(server *pb.GetStatusResponse) error {
	allowed := server.GetSupportedLevel()
	if limit := server.GetMaxFeatureLevel(); limit != 0 {
		allowed = min(allowed, limit)
	}
	allowed = max(allowed, server.GetFeatureLevel())
	return raftfsm.CheckPeerLevel(server.GetNodeId(), server.GetVersion(), allowed)
}

// decide returns the cluster to join or bootstrap, given the servers that responded. If there is
// none yet, it returns the reason for waiting.
func (f *Former) decide(ctx context.Context, w *pendingServer, found []probeResult) (*raftfsm.Founding, string, error) {
	own := w.promised()
	clusters := map[string]string{} // address of a member, by ID of an existing cluster
	level := uint32(0)              // the highest feature level of a cluster
	var peers []probeResult         // the other servers without state
	for _, s := range found {
		if err := checkLevel(s.status); err != nil {
			return nil, "", err
		}
		id := s.status.GetSelf().GetServerId()
		switch {
		case id == w.self.Self.ServerID:
		case s.status.GetFounded():
			clusters[s.status.GetClusterId()] = s.addr
			level = max(level, s.status.GetFeatureLevel())
		case s.status.GetRole() == joining:
		case !slices.ContainsFunc(peers, func(o probeResult) bool { return o.status.GetSelf().GetServerId() == id }):
			peers = append(peers, s)
		}
	}
	switch {
	case len(clusters) > 1:
		return nil, "", differentClusters(found)
	case len(clusters) == 1:
		for id, at := range clusters {
			if own != "" && id != own {
				return nil, "", fmt.Errorf("this server's data directory is reserved for cluster %s, "+
					"but the server at %s belongs to cluster %s: if nothing was stored here, remove the data directory", own, at, id)
			}
			if level > w.self.SupportedLevel {
				return nil, "", fmt.Errorf(
					"%w: the server at %s is at feature level %d, but this version supports up to %d: upgrade this server",
					raftfsm.ErrTooOld, at, level, w.self.SupportedLevel)
			}
			if wait, err := f.checkFounders(ctx, w.self.Self.ServerID, found); wait != "" || err != nil {
				return nil, wait, err
			}
			return &raftfsm.Founding{ClusterID: id}, "", nil
		}
	case f.Rebuilt:
		return nil, fmt.Sprintf("this member was rebuilt, and no member of cluster %s responds", own), nil
	case f.Late:
		return nil, "no cluster exists yet, and this server is not one of those that bootstrap it", nil
	case f.Expect == 0:
		return nil, "no cluster exists, and bootstrapping one requires --bootstrap-expect", nil
	case f.Expect > 1 && len(peers)+1 != f.Expect:
		return nil, fmt.Sprintf("found %d of the %d expected servers, including this one", len(peers)+1, f.Expect), nil
	}
	if f.Refuse != nil {
		return nil, "", f.Refuse
	}
	if f.Expect == 1 { // the other servers join this one's cluster later
		return f.bootstrap(ctx, w, nil)
	}
	names := map[string]bool{w.self.NodeID: true}
	for _, p := range peers {
		name := p.status.GetNodeId()
		if names[name] {
			return nil, "", fmt.Errorf("two servers are named %q: give each its own --node-id", name)
		}
		names[name] = true
		if name < w.self.NodeID { // the lowest node ID bootstraps the cluster
			return nil, fmt.Sprintf("waiting for %s to bootstrap the cluster", name), nil
		}
	}
	return f.bootstrap(ctx, w, peers)
}

// bootstrap asks all peers to promise to join this server's cluster. It returns the cluster if they
// do, and otherwise the reason for waiting.
func (f *Former) bootstrap(ctx context.Context, w *pendingServer, peers []probeResult) (*raftfsm.Founding, string, error) {
	own, err := clusterIDOrNew(w.promised())
	if err != nil {
		return nil, "", err
	}
	if err := w.promise(own); err != nil {
		return nil, "", err
	}
	self := w.member()
	founding := &raftfsm.Founding{ClusterID: own, Bootstrap: true}
	for _, p := range peers {
		var response *pb.FormClusterResponse
		err := f.callAt(ctx, p.addr, func(c *grpc.ClientConn) (err error) {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			response, err = pb.NewPeerServiceClient(c).FormCluster(ctx, &pb.FormClusterRequest{ClusterId: own, Founder: self})
			return err
		})
		if err != nil {
			return nil, fmt.Sprintf("%s refused to form a cluster: %s", p.status.GetNodeId(), fault.Status(err).Message()), nil
		}
		if response.GetSelf().GetServerId() != p.status.GetSelf().GetServerId() {
			return nil, fmt.Sprintf("a server other than %s responded", p.status.GetNodeId()), nil
		}
		founding.Founders = append(founding.Founders, raftfsm.Founder{
			ServerID: response.GetSelf().GetServerId(), Address: response.GetSelf().GetAddress(),
		})
	}
	f.Logger.Info("forming a cluster", "cluster_id", own, "servers", len(peers)+1)
	return founding, "", nil
}

// Wait serves the API and HTTP ports as a Late server does, for a member that cannot start yet. Its
// liveness probe then passes, and its status has the reason that was last passed to report.
func (f *Former) Wait(nodeID string) (report func(reason string), stop func(), err error) {
	refuse := func(string) error { return errForming }
	w := &pendingServer{
		self:     raftfsm.Forming{NodeID: nodeID, Promise: refuse},
		security: f.Security,
		version:  f.Version,
		role:     joining,
	}
	_, stop, err = f.serve(w)
	return w.setWaitReason, stop, err
}

// serve serves the API and HTTP ports until stop is called.
func (f *Former) serve(w *pendingServer) (at string, stop func(), err error) {
	api, err := f.network().Listen(f.APIAddr)
	if err != nil {
		return "", nil, fmt.Errorf("api: listen for gRPC: %w", err)
	}
	probes, err := f.network().Listen(f.HTTPAddr)
	if err != nil {
		return "", nil, errors.Join(fmt.Errorf("api: listen for HTTP: %w", err), api.Close())
	}
	g := grpc.NewServer(grpc.Creds(f.Security.Credentials()), grpc.MaxRecvMsgSize(64<<10), grpc.UnaryInterceptor(rejectUnimplemented), grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return fault.Status(errForming).Err()
	}))
	pb.RegisterClusterServiceServer(g, w)
	pb.RegisterPeerServiceServer(g, w)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok") })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(nodeerror.ReasonHeader, nodeerror.ReasonForming)
		writeText(w, http.StatusServiceUnavailable, errForming.Error())
	})
	h := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(f.Logger.Handler(), slog.LevelDebug)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(api) })                       // returns when stop is called
	serving.Go(func() { _ = h.Serve(f.Security.Listen(probes)) }) // returns when stop is called
	return api.Addr().String(), func() {
		within := time.AfterFunc(probeTimeout, g.Stop)
		g.GracefulStop()
		within.Stop()
		_ = h.Close() // the listener is closed even after an error
		serving.Wait()
	}, nil
}

// clusterIDOrNew returns clusterID, or a new cluster ID if it is empty.
func clusterIDOrNew(clusterID string) (string, error) {
	if clusterID != "" {
		return clusterID, nil
	}
	return identity.NewClusterID()
}

// joining is the role that a Late server reports.
const joining = "joining"

// pendingServer implements the API of a server that has no cluster yet.
type pendingServer struct {
	pb.UnimplementedClusterServiceServer
	pb.UnimplementedPeerServiceServer
	self     raftfsm.Forming
	version  string
	security *cert.Security

	mu         sync.Mutex // guards the fields below
	clusterID  string
	role       string // reported by GetStatus
	waitReason string // why the server is still waiting
}

func (w *pendingServer) setWaitReason(because string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waitReason = because
}

func (w *pendingServer) promised() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clusterID
}

// promise durably commits this server to a cluster.
func (w *pendingServer) promise(clusterID string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.self.Promise(clusterID); err != nil {
		return err
	}
	w.clusterID = clusterID
	return nil
}

func (w *pendingServer) member() *pb.Member {
	return &pb.Member{Id: w.self.NodeID, ServerId: w.self.Self.ServerID, Address: w.self.Self.Address}
}

// GetStatus reports that this server is waiting for a cluster, and why.
func (w *pendingServer) GetStatus(context.Context, *pb.GetStatusRequest) (*pb.GetStatusResponse, error) {
	w.mu.Lock()
	because := w.waitReason
	w.mu.Unlock()
	return &pb.GetStatusResponse{
		Degraded: because, ClusterId: w.promised(), NodeId: w.self.NodeID, Role: w.role, Version: w.version, SupportedLevel: w.self.SupportedLevel, Self: w.member(),
		TimeZoneData: zoneinfo.Version(),
	}, nil
}

// FormCluster commits this server to a cluster, unless it is already committed to another.
func (w *pendingServer) FormCluster(ctx context.Context, req *pb.FormClusterRequest) (*pb.FormClusterResponse, error) {
	if err := w.security.FromMember(ctx); err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	if own := w.promised(); own != "" && own != req.GetClusterId() {
		err := fault.New(codes.FailedPrecondition, "promised", "%s belongs to cluster %s and cannot bootstrap %s with %s",
			w.self.NodeID, own, req.GetClusterId(), req.GetFounder().GetId())
		return nil, fault.Status(err).Err()
	}
	if err := w.promise(req.GetClusterId()); err != nil {
		return nil, fault.Status(err).Err()
	}
	return &pb.FormClusterResponse{Self: w.member()}, nil
}

// errForming makes clients try another member. A server without a cluster has often lost its disk
// and restarted at an address that clients still use.
var errForming = fault.Unavailable(nodeerror.ReasonForming, "this server waits for its cluster")

// rejectUnimplemented returns errForming for the methods that pendingServer does not implement.
func rejectUnimplemented(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	reply, err := handler(ctx, req)
	if status.Code(err) == codes.Unimplemented {
		err = fault.Status(errForming).Err()
	}
	return reply, err
}

func writeText(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = fmt.Fprintln(w, text) // fails only if the client has disconnected
}

// differentClusters returns the error for servers to join that are not all in one cluster.
func differentClusters(found []probeResult) error {
	var servers []string
	for _, s := range found {
		if s.status.GetFounded() {
			servers = append(servers, s.addr+" is in "+s.status.GetClusterId())
		}
	}
	slices.Sort(servers)
	return fmt.Errorf("the servers to join belong to different clusters (%s): list the members of only one cluster in --join",
		strings.Join(servers, ", "))
}
