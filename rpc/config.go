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
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Config is all that a Server needs to know. Zero fields take the defaults of their comments.
type Config struct {
	// Node is the member that answers. Required.
	Node node.Node
	// APIAddr is host:port to listen on for gRPC; port 0 picks one. Default 127.0.0.1:7300.
	APIAddr string
	// HTTPAddr is the same for HTTP: the JSON gateway, metrics and probes. Default 127.0.0.1:7302.
	HTTPAddr string
	// Version is what GetStatus tells.
	Version string
	// Logger is required.
	Logger *slog.Logger
	// Registerer takes the API's metrics; nil: none. Gatherer is what /metrics shows; nil: there is no /metrics.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
	// MetricQueues is how many queues have a label of their own in the metrics, the busiest; the others share one. Default 100.
	MetricQueues int
	// Limits bound what one call may carry.
	Limits message.Limits
	// RequestMemory is the budget for requests in flight, in bytes. Default: an eighth of the Go memory limit, from 16 to 512 MiB.
	RequestMemory int64
	// AllowedHosts are further names, as HOST or HOST:PORT, that a server without credentials accepts in the Host and Origin headers.
	// "*" turns the check off. If HTTPAddr is not a loopback address, the headers are checked only if this is set.
	AllowedHosts []string
	// Dashboard serves the page at / and its files below /dashboard/; nil: there is none.
	Dashboard http.Handler
	// ActivityFile is the path at which the activity history is stored; empty: it is kept in memory only.
	ActivityFile string
	// Pprof serves /debug/pprof/ too.
	Pprof bool
	// StopTimeout is how long calls in progress may take to end when the server stops. Default 5 s.
	StopTimeout time.Duration
	// MaxLag is the number of log entries by which a member that is ready may lag. Default 10,000.
	MaxLag uint64
	// AdvertiseHost is the host under which clients and other members reach this one; empty: the one of APIAddr.
	AdvertiseHost string
	// Security is how clients and this member know each other; nil: nothing is encrypted.
	Security *cert.Security
	// Bootstrap are this server's own tokens. With any, callers need a token: one of these, or one that the state knows.
	Bootstrap access.Bootstrap
	// Anonymous serves callers without a token as well, while a cluster that runs turns tokens on.
	Anonymous bool
	// Surroundings tells what GetSecurity is to say of this server's ports, files and copies, which the API doesn't know; nil: nothing.
	Surroundings func() *pb.GetSecurityResponse
	// Issuers issue tokens that are good here too.
	Issuers access.Issuers
	// Now is the clock. Default time.Now.
	Now func() time.Time

	room room // tests make it tiny
	// alerts is how often the leader looks whether an alert fires. Only tests have another.
	alerts time.Duration
	// patience is how often the usual time calls wait for somebody to lead. Default 1. Tests of what must not fail have more.
	patience int
}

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
	if c.RequestMemory == 0 {
		c.RequestMemory = intake.DefaultSize(debug.SetMemoryLimit(-1))
	}
	if c.MaxLag == 0 {
		c.MaxLag = 10_000
	}
	if c.MetricQueues == 0 {
		c.MetricQueues = defaultMetricQueues
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.patience == 0 {
		c.patience = 1
	}
	if c.alerts == 0 {
		c.alerts = alert.LookEvery
	}
	if c.room == (room{}) {
		c.room = standardRoom()
	}
	c.Limits = c.Limits.WithDefaults()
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
	for _, a := range []struct{ name, addr string }{{"API", c.APIAddr}, {"HTTP", c.HTTPAddr}} {
		if _, _, err := net.SplitHostPort(a.addr); err != nil {
			return errors.New("api: the " + a.name + " address must be host:port: " + err.Error())
		}
	}
	return c.Limits.Validate()
}

// CheckAllowedHosts validates a value for Config.AllowedHosts.
func CheckAllowedHosts(hosts []string) error {
	_, err := httpapi.ParseHosts(hosts)
	return err
}

// room is how many calls there may be at a time.
type room struct {
	streams int // of one connection, all in all
	long    int // of one connection, long ones
	waiting int // calls of WaitTask that wait at a member, and again so many of Lease
	conns   int // connections of clients, to each port; 0: any number
	http    int // long ones over HTTP, each of which takes a connection and so a file of the process
	lane    int // long calls that share a connection on which they are passed on
}

func standardRoom() room {
	r := room{streams: 16_384, long: 10_000, waiting: 10_000, conns: 50_000, http: 20_000, lane: members.LongLane}
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil && files.Cur/2 < uint64(r.http) {
		r.http = int(files.Cur / 2)
	}
	if files.Cur > 0 && files.Cur/3 < uint64(r.conns) { // a third stays for the log, the state and the other members
		r.conns = int(files.Cur / 3)
	}
	return r
}
