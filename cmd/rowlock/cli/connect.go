package cli

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A command that talks to the servers registers ClientFlags, and does its work inside
// ClientFlags.Run. The connection is the SDK's client, adapted to interactive use: it fails at once
// if no server is listening (checkReachable), and its errors name the flags that can fix them
// (interceptUnary).

// ClientFlags configure the connection to the servers.
type ClientFlags struct {
	p *Program

	addrs []string

	// addrFlag is the --addr flag. If the user has not set it, and a worker runs this program,
	// inheritAddrs takes the worker's addresses. addrFlag is nil once the addresses are final.
	addrFlag *pflag.Flag

	tokenFile      string
	tls            tlsFlags
	credentialsDir CredentialsDir

	callTimeout     time.Duration
	callTimeoutFlag *pflag.Flag
	reason          string

	payloadKeys     PayloadKeys // registered only by commands that handle payloads
	warnedEncrypted bool        // the warning about a filter on encrypted payloads was printed

	requestID      string // the --request-id that the user gave
	warnedReplayed bool   // the warning that this request ID was already used was printed
}

// ClientFlags registers the connection flags.
func (p *Program) ClientFlags(flags *pflag.FlagSet) *ClientFlags {
	f := &ClientFlags{p: p}
	flags.StringSliceVar(&f.addrs, "addr", []string{client.DefaultAddr},
		"API addresses of some or all members, host[:port],…, or unix:PATH for an embedded server")
	flags.StringVar(&f.tokenFile, "token-file", "",
		"file containing the API token; alternatively, set ROWLOCK_TOKEN")
	flags.DurationVar(&f.callTimeout, "call-timeout", 15*time.Second, "timeout for each request")
	flags.StringVar(&f.reason, "reason", "", "reason to record in the audit log")
	f.tls.add(flags)
	f.credentialsDir.Add(flags, "directory with default credentials: "+
		CredentialCA+" and "+CredentialToken+" for --tls-ca and --token-file, and "+
		CredentialCert+" and "+CredentialKey+" for --tls-cert and --tls-key")

	f.addrFlag = flags.Lookup("addr")
	f.callTimeoutFlag = flags.Lookup("call-timeout")
	Settings(flags, "addr", "token-file", "call-timeout")
	return f
}

// Connection is a client with the stubs of all services.
type Connection struct {
	*client.Client
	// OneAddr reports whether the user gave only one address.
	OneAddr bool
	// Flags are the flags that made the connection.
	Flags *ClientFlags

	TaskAPI     rowlockv1.TaskServiceClient
	WorkerAPI   rowlockv1.WorkerServiceClient
	QueueAPI    rowlockv1.QueueServiceClient
	BatchAPI    rowlockv1.BatchServiceClient
	WorkflowAPI rowlockv1.WorkflowServiceClient
	ClusterAPI  rowlockv1.ClusterServiceClient

	ScheduleAPI rowlockv1.ScheduleServiceClient
	ArchiveAPI  rowlockv1.ArchiveServiceClient
	AccessAPI   rowlockv1.AccessServiceClient
	AlertAPI    rowlockv1.AlertServiceClient
	StepAPI     rowlockv1.StepServiceClient
	QuotaAPI    rowlockv1.QuotaServiceClient
}

// Command makes cmd connect to the servers and call body with its arguments. It returns cmd.
func (f *ClientFlags) Command(
	cmd *cobra.Command, body func(ctx context.Context, c *Connection, args []string) error,
) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.Run(cmd, func(ctx context.Context, c *Connection) error {
			return body(ctx, c, args)
		})
	}
	return cmd
}

// Run connects to the servers, calls body, and closes the connection.
func (f *ClientFlags) Run(
	cmd *cobra.Command, body func(ctx context.Context, c *Connection) error,
) (err error) {
	ctx := cmd.Context()
	if id := cmd.Flags().Lookup("request-id"); id != nil && id.Changed {
		f.requestID = id.Value.String()
	}

	config, err := f.Config()
	if err != nil {
		return err
	}
	if err := f.checkReachable(ctx); err != nil {
		return err
	}
	c, err := client.New(config)
	if err != nil {
		return Usagef("%s", strings.TrimPrefix(err.Error(), "client: "))
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	if f.reason != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, access.ReasonHeader, f.reason)
	}
	conn := c.Conn()
	return body(ctx, &Connection{
		Client:  c,
		OneAddr: len(config.Addrs) == 1,
		Flags:   f,

		TaskAPI:     rowlockv1.NewTaskServiceClient(conn),
		WorkerAPI:   rowlockv1.NewWorkerServiceClient(conn),
		QueueAPI:    rowlockv1.NewQueueServiceClient(conn),
		ClusterAPI:  rowlockv1.NewClusterServiceClient(conn),
		ScheduleAPI: rowlockv1.NewScheduleServiceClient(conn),
		BatchAPI:    rowlockv1.NewBatchServiceClient(conn),
		WorkflowAPI: rowlockv1.NewWorkflowServiceClient(conn),
		ArchiveAPI:  rowlockv1.NewArchiveServiceClient(conn),
		AccessAPI:   rowlockv1.NewAccessServiceClient(conn),
		AlertAPI:    rowlockv1.NewAlertServiceClient(conn),
		StepAPI:     rowlockv1.NewStepServiceClient(conn),
		QuotaAPI:    rowlockv1.NewQuotaServiceClient(conn),
	})
}

// Ask runs body with a client that is configured from cmd's flags and settings. It serves shell
// completion, where cmd itself is not run.
func (p *Program) Ask(
	ctx context.Context, cmd *cobra.Command, body func(ctx context.Context, c *Connection) error,
) error {
	if err := p.ResolveSettings(cmd); err != nil {
		return err
	}

	// Run needs a ClientFlags, but the one that cmd registered is not accessible from cmd. So
	// register the same flags on a stand-in command, and copy the values that the user gave.
	standIn := &cobra.Command{}
	standIn.SetContext(ctx)
	connect := p.ClientFlags(standIn.Flags())

	var problem error
	standIn.Flags().VisitAll(func(flag *pflag.Flag) {
		given := cmd.Flags().Lookup(flag.Name)
		if problem != nil || given == nil || !given.Changed {
			return
		}

		// A list's String method adds brackets, which Set would not accept as list syntax.
		if list, ok := given.Value.(pflag.SliceValue); ok {
			problem = flag.Value.Set(strings.Join(list.GetSlice(), ","))
		} else {
			problem = flag.Value.Set(given.Value.String())
		}
	})
	if problem != nil {
		return problem
	}

	return connect.Run(standIn, body)
}

// Addrs returns the addresses in --addr. It is valid after Config or Run.
func (f *ClientFlags) Addrs() []string { return f.addrs }

// Only connects to the server at addr instead of the servers in --addr, with the same credentials.
func (f *ClientFlags) Only(ctx context.Context, addr string) (*client.Client, error) {
	one := *f
	one.addrs = []string{addr}
	one.addrFlag = nil

	config, err := one.Config()
	if err != nil {
		return nil, err
	}

	if err := one.checkReachable(ctx); err != nil {
		return nil, err
	}
	return client.New(config)
}

// Config returns the SDK configuration that the flags describe.
func (f *ClientFlags) Config() (client.Config, error) {
	f.inheritAddrs()
	config := client.Config{
		Addrs:    f.addrs,
		OneShot:  true,
		RetryFor: f.callTimeout,
		Logger:   slog.New(slog.DiscardHandler),
	}
	if f.callTimeout <= 0 {
		return config, Usagef("--call-timeout %s: want more than 0", f.callTimeout)
	}
	if err := checkAPIAddrs(f.addrs); err != nil {
		return config, err
	}

	config.DialOptions = append(config.DialOptions, grpc.WithUnaryInterceptor(f.interceptUnary))
	if err := f.credentials(&config); err != nil {
		return config, err
	}

	var err error
	config.Codec, err = f.payloadKeys.Codec()
	return config, err
}

// isNoResponse reports whether a connection error means that the peer sent nothing, as opposed to
// responding in a protocol other than HTTP/2.
func isNoResponse(message string) bool {
	return strings.Contains(message, "i/o timeout") ||
		strings.Contains(message, "deadline exceeded") ||
		strings.Contains(message, "use of closed network connection")
}

// maxWaitTaskDuration is the longest time for which the server holds a WaitTask request.
const maxWaitTaskDuration = time.Minute

// interceptUnary is the gRPC interceptor for every unary request. It applies --call-timeout, prints
// warnings about the request and its response, and rewrites transport errors to name the flags that
// can fix them.
func (f *ClientFlags) interceptUnary(
	ctx context.Context, method string, request, reply any,
	cc *grpc.ClientConn, invoker grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	f.warnEncryptedFilter(request)

	// If a worker runs this program for a task, identify that task in requests that add work.
	f.p.addLease(request)

	timeout := f.callTimeout

	// The server holds a WaitTask request open while it waits, which must not count against the
	// timeout.
	if method == rowlockv1.WatchService_WaitTask_FullMethodName {
		timeout += maxWaitTaskDuration
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := invoker(bounded, method, request, reply, cc, opts...)
	f.warnReplayed(reply)

	// Blame --call-timeout only if it was that deadline that expired, and not the caller's.
	timedOut := status.Convert(err).Code() == codes.DeadlineExceeded
	if timedOut && ctx.Err() == nil && bounded.Err() != nil {
		return status.Errorf(codes.DeadlineExceeded,
			"no response within %s (--call-timeout)", f.callTimeout)
	}
	return f.explainTransportError(ctx, cc, err)
}

// explainTransportError replaces an error of the transport with one that names its likely cause. It
// returns any other error, including nil, unchanged.
func (f *ClientFlags) explainTransportError(
	ctx context.Context, cc *grpc.ClientConn, err error,
) error {
	// wrongPort means that the message suggests a peer that does not serve the API, although a
	// stalled server can cause the same messages. An error with details was sent by a server, so it
	// is not an error of the transport.
	result := status.Convert(err)
	wrongPort := fault.WrongPort(result.Message())
	looksLikeTransport := result.Code() == codes.Unavailable || wrongPort
	fromTransport := looksLikeTransport && len(result.Details()) == 0
	if !fromTransport {
		return err
	}

	// Look for a mismatch in the use of TLS. diagnose connects again to see whether the server
	// requires TLS or a client certificate. These errors get the code Unauthenticated, because the
	// client would keep retrying Unavailable, and a retry cannot succeed.
	addr := strings.TrimPrefix(cc.Target(), "passthrough:///")
	if !wrongPort || !f.tls.used() {
		if missing := f.tls.diagnose(ctx, addr); missing != "" {
			return status.Error(codes.Unauthenticated, missing)
		}
	}
	// matches text: gRPC keeps only the text of a TLS error.
	if strings.Contains(result.Message(), "first record does not look like a TLS handshake") {
		return status.Errorf(codes.Unauthenticated,
			"the server at %s does not use TLS: omit --tls-ca and --tls-cert", addr)
	}

	if !wrongPort {
		return err
	}
	if isNoResponse(result.Message()) {
		return status.Errorf(codes.Unavailable,
			"%s accepts connections but does not respond: the server may be stalled or overloaded; try another with --addr",
			addr)
	}
	return status.Errorf(codes.Unavailable,
		"%s does not serve the Rowlock API: check the port (default %s)", addr, defaultAPIPort)
}

// probeTimeout limits a connection attempt that only tests an address.
const probeTimeout = 3 * time.Second

// checkReachable fails at once if none of the addresses accepts a connection. The SDK would keep
// retrying, which suits a service but not an interactive command.
func (f *ClientFlags) checkReachable(ctx context.Context) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	var problem error
	for _, addr := range f.addrs {
		network, address := unixsocket.Split(withPort(addr))
		conn, err := dialer.DialContext(ctx, network, address)
		if err == nil {
			return conn.Close()
		}
		problem = err
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}
	return Exitf(ExitUnavailable,
		"no server at %s (%s): start one with 'rowlock dev', or set --addr or ROWLOCK_ADDR",
		strings.Join(f.addrs, ", "), Cause(problem))
}

// Cause returns the text of the innermost error that err wraps, which is usually the operating
// system's message.
func Cause(err error) string {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			break
		}
		err = next
	}
	if err == nil {
		return "no address"
	}
	return err.Error()
}
