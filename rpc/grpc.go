package rpc

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"

	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/activity"
	"github.com/rowlock/rowlock/rpc/externalscaler"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/internal/metrics"
	"github.com/rowlock/rowlock/rpc/internal/operations"
	"github.com/rowlock/rowlock/rpc/internal/queues"
	"github.com/rowlock/rowlock/rpc/internal/scaler"
	"github.com/rowlock/rowlock/rpc/internal/tasks"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file builds a member's two gRPC servers, one for clients and one for the other members, and
// has the interceptor through which their requests pass. Both servers have the services that
// clients call, because members forward requests to the leader.
//
// A request is "long" if the caller controls its duration, as with a stream or a long poll. Any
// other request is "short". The two are limited separately, so that long requests cannot block
// short ones. The "gateway" is the JSON API on the HTTP port, which calls the clients' server
// within the process.

// gatewayBufferBytes is the buffer size of the gateway's in-process connections.
const gatewayBufferBytes = 256 << 10

// newGRPC returns the gRPC server for clients.
func (s *Server) newGRPC() *grpc.Server {
	interceptor := s.newInterceptor(access.Clients)

	// The API port also accepts enqueue connections, which carry Enqueue requests without gRPC.
	// They share the port's credentials and the interceptor, so they are set up before the server.
	s.enqueues = s.newEnqueueConns(interceptor)
	credentials := s.enqueues.Credentials(s.cfg.Security.Credentials())
	server := s.newBaseGRPC(interceptor, grpc.Creds(credentials))

	// The gateway calls the handlers of short requests directly, without a connection.
	s.direct = server.direct

	s.health = health.NewServer()
	healthpb.RegisterHealthServer(server, s.health)
	reflection.Register(server)
	s.callMetrics.Prepare(server.Server)
	return server.Server
}

// newPeerGRPC returns the gRPC server for the other members.
func (s *Server) newPeerGRPC() *grpc.Server {
	// A connection keeps its read buffer while it is idle. Members have few connections, but clients
	// have thousands, so theirs keep gRPC's smaller default.
	server := s.newBaseGRPC(s.newInterceptor(access.Members), grpc.ReadBufferSize(members.Buffer))
	service := members.NewService(s.cfg.Node, s.cfg.Version, s.advertisedAPI())
	pb.RegisterPeerServiceServer(server, peerService{service, s.activity, s.guard})
	return server.Server
}

// peerService adds the activity history and the uses of tokens, which the API keeps, to the methods
// that the node serves.
type peerService struct {
	*members.Service
	activity *activity.Recorder
	guard    *access.Guard
}

func (p peerService) ReadTokenUses(context.Context, *pb.ReadTokenUsesRequest) (*pb.ReadTokenUsesResponse, error) {
	return &pb.ReadTokenUsesResponse{UsedAt: p.guard.OwnUses()}, nil
}

func (p peerService) ReadActivity(
	ctx context.Context,
	req *pb.ReadActivityRequest,
) (*pb.ReadActivityResponse, error) {
	return p.activity.ReadActivity(ctx, req)
}

// advertisedAPI returns the address at which clients reach this member's API.
func (s *Server) advertisedAPI() string { return s.advertisedAddr(s.APIAddr()) }

// advertisedHTTP returns the address at which clients reach this member's HTTP port.
func (s *Server) advertisedHTTP() string { return s.advertisedAddr(s.HTTPAddr()) }

// advertisedAddr returns the address that others should dial to reach a listener at addr. The host
// is AdvertiseHost if that is set. Otherwise a wildcard host such as 0.0.0.0, which others cannot
// dial and no certificate lists, is replaced by the host of this member's Raft address, if it has
// one.
func (s *Server) advertisedAddr(addr string) string {
	listening, port, err := net.SplitHostPort(addr)
	host := s.cfg.AdvertiseHost
	if host == "" && net.ParseIP(listening).IsUnspecified() {
		if raft := s.cfg.Node.Status().Address; raft != inprocess.Addr {
			host, _, err = net.SplitHostPort(raft)
		}
	}
	if err != nil || host == "" {
		return addr
	}
	return net.JoinHostPort(host, port)
}

// callWorkers is the number of pooled goroutines that handle requests, which avoids growing a new
// stack each time. A stream occupies one until it ends. If none is free, a request gets a new
// goroutine.
const callWorkers = 64

func (s *Server) newInterceptor(port access.Port) *interceptor {
	return &interceptor{
		metrics:      s.callMetrics,
		log:          s.cfg.Logger,
		now:          s.cfg.Now,
		leaderAPI:    s.cfg.Node.LeaderAPI,
		forward:      s.forward,
		timeline:     s.cfg.Node.Timeline,
		longCalls:    members.NewLongCalls(s.cfg.concurrency.longPerConn),
		shortCalls:   s.shortCalls,
		guard:        s.guard,
		port:         port,
		budget:       s.budget,
		reword:       s.cfg.Reword,
		checkCluster: s.checkCluster,
	}
}

// newBaseGRPC returns a gRPC server with the services that clients call, directly or through a
// forwarding member.
func (s *Server) newBaseGRPC(interceptor *interceptor, more ...grpc.ServerOption) registrar {
	options := append(more,
		grpc.ForceServerCodecV2(newResponseCodec()),
		grpc.UnaryInterceptor(interceptor.unary),
		grpc.StreamInterceptor(interceptor.stream),
		grpc.MaxRecvMsgSize(message.MaxMessage),
		grpc.MaxConcurrentStreams(uint32(s.cfg.concurrency.streams)),
		grpc.NumStreamWorkers(callWorkers),
		grpc.StaticStreamWindowSize(members.Window),
		grpc.StaticConnWindowSize(2*members.Window),
		grpc.WriteBufferSize(members.Buffer),
		grpc.ConnectionTimeout(10*time.Second),
		grpc.MaxHeaderListSize(httpapi.MaxHeader),

		// Detect dead peers, and disconnect peers that ping too often.
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:    20 * time.Second,
			Timeout: 10 * time.Second,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             5 * time.Second,
			PermitWithoutStream: true,
		}),
	)

	server := registrar{grpc.NewServer(options...), interceptor, directMethods{}}
	s.registerServices(server)
	return server
}

// registerServices registers the services that clients call.
func (s *Server) registerServices(server registrar) {
	cfg := &s.cfg
	pb.RegisterTaskServiceServer(server, s.tasks)
	pb.RegisterWorkflowServiceServer(server, tasks.NewWorkflowService(cfg.Node))
	pb.RegisterQueueServiceServer(server, queues.New(cfg.Node, cfg.AgreedNow))
	pb.RegisterScheduleServiceServer(server, s.schedules)
	pb.RegisterBatchServiceServer(server, tasks.NewBatchService(cfg.Node))
	pb.RegisterClusterServiceServer(server, &clusterService{
		node:      cfg.Node,
		version:   cfg.Version,
		api:       s.advertisedAPI(),
		http:      s.advertisedHTTP(),
		now:       cfg.Now,
		agreedNow: cfg.AgreedNow,
		backups:   cfg.Backups,
		peers:     s.peers,
	})
	pb.RegisterWorkerServiceServer(server, s.workers)
	pb.RegisterStepServiceServer(server, tasks.NewStepService(cfg.Node, s.workers, s.streams, cfg.AgreedNow))
	pb.RegisterOperationServiceServer(server, operations.New(cfg.Node, cfg.AgreedNow))
	pb.RegisterBackupServiceServer(server, s.backups)
	pb.RegisterWatchServiceServer(server, s.watch)
	pb.RegisterArchiveServiceServer(server, &archiveService{node: cfg.Node, version: cfg.Version})
	pb.RegisterRestoreServiceServer(server, &restoreService{node: cfg.Node})
	pb.RegisterAccessServiceServer(server, &accessService{
		node:       cfg.Node,
		guard:      s.guard,
		now:        cfg.AgreedNow,
		sessionTTL: cfg.Issuers.Life(),
	})
	pb.RegisterAlertServiceServer(server, &alertService{
		node:   cfg.Node,
		keeper: s.alerts,
		now:    cfg.AgreedNow,
	})
	pb.RegisterQuotaServiceServer(server, queues.NewQuotaService(cfg.Node))
	pb.RegisterActivityServiceServer(server, s.activity)
	scalerService := scaler.New(cfg.Node, s.guard, s.watch.Within)
	externalscaler.RegisterExternalScalerServer(server, scalerService)
	pb.RegisterOutputServiceServer(server, s.output)
	pb.RegisterMaintenanceServiceServer(server, &maintenanceService{
		node:  cfg.Node,
		guard: s.guard,
		cfg:   cfg,
	})
}

// setHealth sets the health status of the server and of each service.
func (s *Server) setHealth(serving bool) {
	status := healthpb.HealthCheckResponse_NOT_SERVING
	if serving {
		status = healthpb.HealthCheckResponse_SERVING
	}

	names := []string{
		"", // the server as a whole
		pb.TaskService_ServiceDesc.ServiceName,
		pb.QueueService_ServiceDesc.ServiceName,
		pb.WorkerService_ServiceDesc.ServiceName,
		pb.ClusterService_ServiceDesc.ServiceName,
		pb.ScheduleService_ServiceDesc.ServiceName,
		pb.OperationService_ServiceDesc.ServiceName,
		pb.WatchService_ServiceDesc.ServiceName,
		pb.ActivityService_ServiceDesc.ServiceName,
		pb.OutputService_ServiceDesc.ServiceName,
		pb.WorkflowService_ServiceDesc.ServiceName,
		pb.BatchService_ServiceDesc.ServiceName,
		pb.BackupService_ServiceDesc.ServiceName,
		pb.MaintenanceService_ServiceDesc.ServiceName,
		pb.RestoreService_ServiceDesc.ServiceName,
		pb.ArchiveService_ServiceDesc.ServiceName,
		pb.StepService_ServiceDesc.ServiceName,
		pb.QuotaService_ServiceDesc.ServiceName,
		pb.AccessService_ServiceDesc.ServiceName,
		pb.AlertService_ServiceDesc.ServiceName,
		externalscaler.ExternalScaler_ServiceDesc.ServiceName,
	}
	for _, name := range names {
		s.health.SetServingStatus(name, status)
	}
}

// interceptor wraps every handler, for both gRPC and HTTP requests. It records metrics, applies
// authorization and forwarding, converts errors to statuses, and recovers from panics so that they
// do not crash the member.
type interceptor struct {
	metrics *metrics.Calls
	log     *slog.Logger
	now     func() time.Time

	leaderAPI  func() string      // returns the leader's API address
	forward    *members.Forwarder // forwards requests to the leader
	timeline   func() uint64      // returns this member's current timeline
	longCalls  *members.LongCalls // limits the long requests of each connection
	shortCalls *teamCalls         // limits the short requests of callers with only some queues
	guard      *access.Guard      // authenticates and authorizes callers
	port       access.Port        // whether this server is for clients or for members
	budget     *intake.Budget     // limits the memory of requests
	reword     rewording          // applies Config.Reword

	// checkCluster refuses most methods if this server may have started a second cluster by
	// accident.
	checkCluster func(method string) error

	authenticating atomic.Int32 // requests that wait for authentication
	reflecting     atomic.Int32 // open streams of the reflection service
}

// unary intercepts a unary request.
func (i *interceptor) unary(
	ctx context.Context,
	req any,
	info *grpc.UnaryServerInfo,
	handler grpc.UnaryHandler,
) (reply any, err error) {
	begin := i.now()
	i.metrics.CountStarted(info.FullMethod)

	// The request is bound to the current timeline (the cluster's history since the last restore)
	// before it reads any state.
	ctx = node.BeginCall(access.ArrivedOn(ctx, i.port), i.timeline())

	// A panic is recovered within this function, so that it is counted like any other error.
	func() {
		defer i.recover(&err)

		// This check precedes authorization. An accidental second cluster knows none of the
		// clients' tokens, and a client that is denied does not try another member.
		if err = i.checkCluster(info.FullMethod); err != nil {
			return
		}

		if members.IsLong(info.FullMethod, req) {
			var end func()
			if end, err = i.longCalls.Begin(ctx, info.FullMethod); err != nil {
				return
			}
			defer end()
		} else {
			handler = i.shortCalls.limited(info.FullMethod, handler)
		}

		// The forwarder either sends the request to the leader or calls guarded on this member. The
		// guard runs before deduplicated, which needs the caller's identity to scope request IDs.
		guarded := i.guard.Unary(i.port, info.FullMethod, deduplicated(handler))
		reply, err = i.forward.Unary(ctx, req, info, guarded)
	}()

	// Denied counts and logs the error only if this member denied access.
	i.guard.Denied(ctx, i.port, info.FullMethod, err)
	err = i.finish(info.FullMethod, false /* stream */, begin, err, func(hint metadata.MD) error {
		return grpc.SetTrailer(ctx, hint)
	})
	if err != nil {
		return nil, err
	}
	i.reword.response(reply)
	return reply, nil
}

// stream intercepts a streaming request, in the same way as unary. Every stream counts as a long
// request.
func (i *interceptor) stream(
	srv any,
	stream grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handler grpc.StreamHandler,
) (err error) {
	begin := i.now()
	i.metrics.CountStarted(info.FullMethod)

	func() {
		defer i.recover(&err)

		var limited grpc.ServerStream
		var release func()
		if limited, release, err = i.openStream(stream, info); err != nil {
			return
		}
		defer release()

		// A stream may have been opened before the server found that it may be a second cluster, so
		// the check is repeated for each message.
		limited = checkedStream{limited, info.FullMethod, i.checkCluster}

		var end func()
		if end, err = i.longCalls.Begin(stream.Context(), info.FullMethod); err != nil {
			return
		}
		defer end()

		guarded := i.guard.Stream(i.port, info.FullMethod, handler)
		err = i.forward.Stream(srv, limited, info, guarded)
	}()

	i.guard.Denied(stream.Context(), i.port, info.FullMethod, err)
	return i.finish(info.FullMethod, true /* stream */, begin, err, func(hint metadata.MD) error {
		stream.SetTrailer(hint)
		return nil
	})
}

// finish records a request's metrics and converts its error to a status. If the error names the
// leader, it also sets the trailer.
func (i *interceptor) finish(
	method string,
	stream bool,
	begin time.Time,
	err error,
	trailer func(metadata.MD) error,
) error {
	err = fault.WithLeader(err, i.leaderAPI)
	status := fault.Status(err)
	i.metrics.CountFinished(method, stream, i.now().Sub(begin), status.Code())
	if err == nil {
		return nil
	}

	fault.Log(i.log, method, err, status)
	if hint := fault.LeaderTrailer(err); hint != nil {
		if err := trailer(hint); err != nil {
			i.log.Debug("the leader's address was not sent", "method", method, "error", err)
		}
	}
	return i.reword.status(status).Err()
}

// recover converts a panic to an error. It works only if it is deferred directly.
func (i *interceptor) recover(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("panic: %v", r)
		i.log.Error("handler panicked", "panic", r, "stack", string(debug.Stack()))
	}
}
