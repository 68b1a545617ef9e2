package rpc

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/internal/metrics"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Config configures a Server. Zero fields take the documented defaults.
type Config struct {
	// Node is the member whose API is served. It is required.
	Node node.Node

	// APIAddr is the host:port to listen on for gRPC. Port 0 picks a free port. The default is
	// 127.0.0.1:7300.
	APIAddr string
	// HTTPAddr is the host:port for the JSON gateway, metrics and probes. The default is
	// 127.0.0.1:7302.
	HTTPAddr string

	// Socket is a further listener for gRPC, which an embedded server sets. Run closes it. It may be
	// nil.
	Socket net.Listener

	// Version is the version that GetStatus reports.
	Version string

	// Logger is required.
	Logger *slog.Logger

	// Registerer registers the API's metrics. If it is nil, they are not registered.
	Registerer prometheus.Registerer

	// Gatherer supplies the metrics at /metrics. If it is nil, that path is not served.
	Gatherer prometheus.Gatherer

	// MetricQueues is the number of queues that get their own metric label. The busiest are chosen,
	// and the rest share one label. The same number limits the labels of schedules and of kinds.
	// The default is 100.
	MetricQueues int

	// MemoryLimit is the member's memory in bytes, from which the limits on requests are derived. The
	// default is the Go memory limit.
	MemoryLimit int64

	// RequestMemory is the budget for requests in flight, in bytes. Default: an eighth of
	// MemoryLimit, from 16 to 512 MiB.
	RequestMemory int64

	// AllowedHosts are further names, as HOST or HOST:PORT, that a server without credentials
	// accepts in the Host and Origin headers. "*" turns the check off. If HTTPAddr is not a
	// loopback address, the headers are checked only if AllowedHosts is set.
	AllowedHosts []string

	// Dashboard serves the page at / and its files under /dashboard/. It may be nil.
	Dashboard http.Handler

	// ActivityFile is the path of the activity history. If it is empty, the history is kept only in
	// memory.
	ActivityFile string

	// Pprof serves /debug/pprof/ from http.DefaultServeMux. The program must import net/http/pprof.
	Pprof bool

	// StopTimeout is how long requests in progress have to finish when the server stops. The default
	// is 5 s.
	StopTimeout time.Duration

	// MaxLag is the number of log entries by which a member may lag and still be ready. The default
	// is 10,000.
	MaxLag uint64

	// AdvertiseHost is the host at which clients and other members reach this member. The default is
	// the host of APIAddr or, if that is a wildcard, of the Raft address.
	AdvertiseHost string

	// Security configures TLS between clients and this member. If it is nil, TLS is disabled.
	Security *cert.Security

	// Bootstrap holds this server's bootstrap tokens. If there are any, callers need a bootstrap
	// token or an access token.
	Bootstrap access.Bootstrap

	// Anonymous also admits callers without a token, so that a running cluster can enable tokens
	// gradually.
	Anonymous bool

	// Surroundings returns the parts of the GetSecurity response that the API does not know: the
	// server's ports, files and backups. It may be nil.
	Surroundings func() *pb.GetSecurityResponse

	// Backups returns the state of this member's scheduled backups. It is nil if the member takes
	// none.
	Backups func() BackupStatus

	// Issuers are the OIDC issuers whose tokens are also accepted.
	Issuers access.Issuers

	// AlertCredentials authenticate this member to the webhooks of alerts.
	AlertCredentials alert.Credentials

	// AlertNetwork carries the requests to those webhooks. The default is TCP, with the proxy of the
	// environment.
	AlertNetwork network.Network

	// AlertRefusal, if set, keeps this member from calling webhooks. Every notification fails with
	// this error.
	AlertRefusal error

	// DashboardURL is the address at which people open the dashboard. If it is set, notifications
	// link to it.
	DashboardURL string

	// Reword, if set, rewrites the text of each error that a client receives. Errors name the flags
	// of the rowlock command, which an embedded server does not have, so an embedded server uses
	// Reword to replace those names.
	Reword func(string) string

	// Now is this member's own clock, for measuring durations. The default is time.Now.
	Now func() time.Time

	// AgreedNow is the time on which the voters agree, for anything that is stored or expires. The
	// default is Now.
	AgreedNow func() time.Time

	// Network provides the listeners for APIAddr and HTTPAddr. The default is TCP.
	Network network.Network

	concurrency concurrencyLimits // lowered by tests
}

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if c.APIAddr == "" {
		c.APIAddr = "127.0.0.1:7300"
	}
	if c.HTTPAddr == "" {
		c.HTTPAddr = "127.0.0.1:7302"
	}
	if c.StopTimeout == 0 {
		c.StopTimeout = 5 * time.Second
	}

	if c.MemoryLimit == 0 {
		c.MemoryLimit = debug.SetMemoryLimit(-1) // a negative value only reads the limit
	}
	if c.RequestMemory == 0 {
		c.RequestMemory = intake.DefaultSize(c.MemoryLimit)
	}
	if c.MaxLag == 0 {
		c.MaxLag = 10_000
	}
	if c.MetricQueues == 0 {
		c.MetricQueues = metrics.DefaultLabels
	}

	if c.Now == nil {
		c.Now = time.Now
	}
	if c.AgreedNow == nil {
		c.AgreedNow = c.Now
	}

	if c.concurrency == (concurrencyLimits{}) {
		c.concurrency = defaultConcurrencyLimits().fitToMemory(c.MemoryLimit)
	}
	c.Network = network.Or(c.Network, network.TCP{})
	return c, c.validate()
}

func (c Config) validate() error {
	switch {
	case c.Node == nil:
		return errors.New("api: no node given")
	case c.Logger == nil:
		return errors.New("api: no logger given")
	case c.MetricQueues < 0:
		return errors.New("api: the number of queues in the metrics must not be negative")
	case c.RequestMemory < 0:
		return errors.New("api: the request memory must not be negative")
	case c.StopTimeout < 0:
		return errors.New("api: the stop timeout must not be negative")
	}

	listeners := []struct{ name, addr string }{{"API", c.APIAddr}, {"HTTP", c.HTTPAddr}}
	for _, l := range listeners {
		if _, _, err := net.SplitHostPort(l.addr); err != nil {
			return errors.New("api: the " + l.name + " address must be host:port: " + err.Error())
		}
	}
	return nil
}

// CheckAllowedHosts validates a value for Config.AllowedHosts.
func CheckAllowedHosts(hosts []string) error {
	_, err := httpapi.ParseHosts(hosts)
	return err
}

// concurrencyLimits limits concurrent requests and connections. A request is "long" if the caller
// controls its duration, as with a stream or a long poll. Any other request is "short". A
// restricted caller is one that may use only some queues.
type concurrencyLimits struct {
	streams          int // all requests, per connection
	longPerConn      int // long requests, per connection
	waiting          int // waiting WaitTask requests per member, and as many Lease requests
	short            int // short requests of restricted callers per member; 0 means no limit
	conns            int // client connections per port; 0 means no limit
	longHTTP         int // long HTTP requests, each of which uses a file descriptor
	forwardedPerConn int // forwarded long requests that share a connection
}

// memoryPerCall derives request limits from the memory limit: for every memoryPerCall bytes, a
// member allows one more short request and one more waiting request of each kind. A request needs
// about 16 KiB for its goroutine and stream, which no memory budget counts.
const memoryPerCall = 96 << 10

// fitToMemory lowers the limits so that concurrent requests cannot exhaust a small memory limit.
// For example, 96 MiB allows 1,024 short requests and 1,024 waiting requests of each kind.
func (r concurrencyLimits) fitToMemory(memoryLimit int64) concurrencyLimits {
	r.short = int(min(max(memoryLimit/memoryPerCall, 1), 1<<20))
	r.waiting = min(r.waiting, r.short)

	// Even a request that is refused has a goroutine for a moment, so the HTTP/2 streams of a
	// connection are limited too. A gRPC client queues the requests that exceed the stream limit.
	r.streams = min(r.streams, 2*max(r.short, members.LongLane))

	// Long requests may use only part of a connection's streams. If they used all, short requests
	// would queue behind them, and the server would appear dead.
	r.longPerConn = min(r.longPerConn, r.streams*5/8)
	return r
}

// defaultConcurrencyLimits returns the default limits, lowered to fit the process's limit on open
// files.
func defaultConcurrencyLimits() concurrencyLimits {
	limits := concurrencyLimits{
		streams:          16_384,
		longPerConn:      10_000,
		waiting:          10_000,
		conns:            50_000,
		longHTTP:         20_000,
		forwardedPerConn: members.LongLane,
	}

	// Each long HTTP request occupies a file descriptor, and together they may use half of the
	// limit.
	var files syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	if err == nil && files.Cur/2 < uint64(limits.longHTTP) {
		limits.longHTTP = int(files.Cur / 2)
	}
	// The gRPC port and the HTTP port each get a third of the file descriptors. That leaves a third
	// for the log, the state and the connections to other members.
	if files.Cur > 0 && files.Cur/3 < uint64(limits.conns) {
		limits.conns = int(files.Cur / 3)
	}
	return limits
}
