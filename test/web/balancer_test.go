package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

const streamModule = "/usr/lib/nginx/modules/ngx_stream_module.so"

// excluded matches the log lines in which a balancer has no member left, or nginx excludes a member for a fixed time. The latter does not
// depend on how quickly the members restart.
var excluded = regexp.MustCompile(`.*(no server available|no live upstreams|upstream server temporarily disabled).*`)

// TestLoadBalancers runs the configurations of the load balancer guide in front of three members with TLS and tokens. It checks the
// producers' progress and the balancers' logs, and only reports durations. It is not parallel, so browsers do not delay health checks.
func TestLoadBalancers(t *testing.T) {
	if _, err := os.Stat(streamModule); err != nil {
		missing(t, "libnginx-mod-stream")
	}
	c := startTLSCluster(t)

	t.Run("rolling restart", func(t *testing.T) {
		balancers := []*balancer{c.haproxy(t), c.nginxTCP(t), c.nginxGRPC(t)}
		load := c.produce(t, balancers...)
		for i := range c.Members {
			member := c.Node(i)
			must(t, member.Signal(syscall.SIGTERM))
			eventually.Within(t, waitTimeout, "the member exits", func() bool { return exited(member.Process) })
			for _, b := range balancers {
				c.connect(t, b) // a TCP balancer tries the stopped member only for a new connection
			}
			load.advance(t)
			must(t, c.Start(t.Context(), i))
			awaitHealthy(t, c.Cluster)
		}
		load.advance(t)
		for _, b := range balancers {
			if lines := excluded.FindAllString(b.Stderr.String(), -1); lines != nil {
				t.Errorf("%s excluded members:\n%s", b.name, strings.Join(lines[:min(len(lines), 5)], "\n"))
			}
		}
	})

	for _, role := range []string{"follower", "leader"} {
		t.Run("frozen "+role, func(t *testing.T) {
			i := c.find(t, role)
			haproxy := c.haproxy(t) // a new HAProxy considers all members up, so each member gets a producer
			load := c.produce(t, haproxy)
			must(t, c.Node(i).Signal(syscall.SIGSTOP))
			defer func() { must(t, c.Node(i).Signal(syscall.SIGCONT)) }()
			closed := regexp.MustCompile(fmt.Sprintf(`rowlock/n%d \S+ \d+ D`, i+1)) // termination state D: the server was marked down
			eventually.Within(t, waitTimeout, "HAProxy closes the frozen member's connections", func() bool { return closed.MatchString(haproxy.Stderr.String()) })
			load.advance(t)
		})
	}
}

// guideBlocks returns the guide's code blocks in one language.
func guideBlocks(t *testing.T, language string, want int) (blocks []string) {
	t.Helper()
	guide, err := os.ReadFile("../../docs/guides/load-balancer.md")
	must(t, err)
	for _, match := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(string(guide), -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		t.Fatalf("the guide has %d %s blocks, want %d", len(blocks), language, want)
	}
	return blocks
}

// tlsCluster is three members with the certificates that the guide describes.
type tlsCluster struct {
	*cluster.Cluster
	dir string // holds the certificates and the token
}

func startTLSCluster(t *testing.T) *tlsCluster {
	t.Helper()
	c := &tlsCluster{dir: t.TempDir()}
	setup := "rowlock cert init --dir ca\nrowlock cert issue --ca ca --member --name server --host n1.example.com\n" +
		"rowlock token new --out bootstrap.token\n" + strings.Join(guideBlocks(t, "sh", 2), "")
	for line := range strings.Lines(setup) {
		code, stdout, stderr, err := process.Run(t.Context(), binary, process.Options{Args: strings.Fields(line)[1:], Dir: c.dir})
		if err != nil || code != 0 {
			t.Fatalf("%sexit code %d, error %v: %s%s", line, code, err, stdout, stderr)
		}
	}
	c.Cluster = newCluster(t, "--bootstrap-token-file", c.path("bootstrap.token"),
		"--tls-cert", c.path("server.pem"), "--tls-key", c.path("server.key"), "--tls-ca", c.path("ca/ca.pem"))
	c.ClientFlags = []string{"--tls-ca", c.path("ca/ca.pem"), "--token-file", c.path("bootstrap.token")}
	must(t, c.Start(t.Context()))
	awaitHealthy(t, c.Cluster)
	return c
}

func (c *tlsCluster) path(name string) string { return filepath.Join(c.dir, name) }

// find returns the index of the leader or of a follower.
func (c *tlsCluster) find(t *testing.T, role string) int {
	t.Helper()
	awaitHealthy(t, c.Cluster)
	leader, err := c.Leader(t.Context(), c.AddrList())
	must(t, err)
	if role == "leader" {
		return leader
	}
	return (leader + 1) % len(c.Members)
}

// balancer is a running proxy.
type balancer struct {
	*process.Process
	name, addr string
	ca         string // the file that its clients trust
}

// localize replaces the addresses and paths in a configuration from the guide.
func (c *tlsCluster) localize(t *testing.T, config, addr string) string {
	t.Helper()
	pairs := []string{
		"bind :7300", "bind " + addr, "listen 7300", "listen " + addr,
		"/etc/haproxy/rowlock-ca.pem", c.path("ca/ca.pem"), "/etc/nginx/ca.pem", c.path("ca/ca.pem"), "/etc/nginx", c.dir,
	}
	for i, member := range c.Members {
		_, port, err := net.SplitHostPort(member.HTTP)
		must(t, err)
		example := fmt.Sprintf("n%d.example.com:7300", i+1)
		pairs = append(pairs, example+" check port 7302", member.API+" check port "+port, example, member.API)
	}
	config = strings.NewReplacer(pairs...).Replace(config)
	if !strings.Contains(config, addr) || regexp.MustCompile(`[ :]730\d\b`).MatchString(config) {
		t.Fatalf("the configuration has an address that the test cannot move to loopback:\n%s", config)
	}
	return config
}

func (c *tlsCluster) haproxy(t *testing.T) *balancer {
	t.Helper()
	addr, file := reserve(t, 1)[0], filepath.Join(t.TempDir(), "haproxy.cfg")
	const global = "global\n    log stderr local0\n    maxconn 200\ndefaults\n    option log-health-checks\n"
	must(t, os.WriteFile(file, []byte(global+c.localize(t, guideBlocks(t, "haproxy", 1)[0], addr)), 0o600))
	p := runProxy(t, addr, "haproxy", "-db", "-f", file)
	for i := range c.Members { // until its first successful check, a single failure marks a member down
		passed := fmt.Sprintf("rowlock/n%d succeeded", i+1)
		eventually.Within(t, waitTimeout, "the health check of "+passed, func() bool { return strings.Contains(p.Stderr.String(), passed) })
	}
	return &balancer{p, "HAProxy", addr, "ca/ca.pem"}
}

func (c *tlsCluster) nginxTCP(t *testing.T) *balancer {
	t.Helper()
	addr := reserve(t, 1)[0]
	config := "load_module " + streamModule + ";\n" + c.localize(t, guideBlocks(t, "nginx", 2)[0], addr)
	return &balancer{runNginx(t, addr, config, ""), "nginx TCP", addr, "ca/ca.pem"}
}

func (c *tlsCluster) nginxGRPC(t *testing.T) *balancer {
	t.Helper()
	addr := reserve(t, 1)[0]
	return &balancer{runNginx(t, addr, "", c.localize(t, guideBlocks(t, "nginx", 2)[1], addr)), "nginx gRPC", addr, "proxy-ca/ca.pem"}
}

// firewall lets a client connect only to the balancer, so that it cannot move to the leader's address. It verifies the balancer's
// certificate against the host name that the guide uses.
type firewall struct {
	credentials.TransportCredentials
	allowed string
}

func (f firewall) ClientHandshake(ctx context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if conn.RemoteAddr().String() != f.allowed {
		return nil, nil, errors.Join(errors.New("blocked by the test's firewall"), conn.Close())
	}
	return f.TransportCredentials.ClientHandshake(ctx, "rowlock.example.com:7300", conn)
}

func (f firewall) Clone() credentials.TransportCredentials {
	return firewall{f.TransportCredentials.Clone(), f.allowed}
}

type ping struct{}

func (ping) Kind() string { return "ping" }

// connect returns as many clients as there are members. They connect in turn, so round robin sends one to each member.
func (c *tlsCluster) connect(t *testing.T, b *balancer) (clients []*client.Client) {
	t.Helper()
	files, err := cert.Open(cert.Config{CA: c.path(b.ca)})
	must(t, err)
	token, err := os.ReadFile(c.path("bootstrap.token"))
	must(t, err)
	for range c.Members {
		producer, err := client.New(client.Config{
			Addrs: []string{b.addr}, Logger: slog.New(slog.DiscardHandler), TransportCredentials: firewall{files.Credentials(), b.addr},
			CallCredentials: client.Token(func() (string, error) { return strings.TrimSpace(string(token)), nil }, false),
		})
		must(t, err)
		t.Cleanup(func() { _ = producer.Close() })
		if _, err := producer.Enqueue(t.Context(), ping{}); err != nil {
			t.Fatalf("enqueue through %s: %v\n%s", b.name, err, b.Stderr)
		}
		clients = append(clients, producer)
	}
	return clients
}

// producers has the number of tasks that each producer has enqueued.
type producers []*atomic.Int64

// produce enqueues through the balancers until the test ends. An enqueue that exhausts the SDK's retries fails the test.
func (c *tlsCluster) produce(t *testing.T, balancers ...*balancer) (load producers) {
	t.Helper()
	for _, b := range balancers {
		clients := c.connect(t, b)
		longest := make([]time.Duration, len(clients))
		var running sync.WaitGroup
		t.Cleanup(func() {
			running.Wait()
			t.Logf("%s: longest enqueue of each producer: %v", b.name, longest)
			if t.Failed() {
				t.Logf("%s log:\n%.4000s", b.name, b.Stderr)
			}
		})
		for i, producer := range clients {
			count := new(atomic.Int64)
			load = append(load, count)
			running.Go(func() {
				for ctx := t.Context(); ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
					start := time.Now()
					if _, err := producer.Enqueue(ctx, ping{}); err != nil && ctx.Err() == nil {
						t.Errorf("enqueue through %s: %v", b.name, err)
					}
					longest[i] = max(longest[i], time.Since(start).Round(time.Millisecond))
					count.Add(1)
				}
			})
		}
	}
	load.advance(t)
	return load
}

// advance waits until every producer has enqueued ten more tasks.
func (load producers) advance(t *testing.T) {
	t.Helper()
	goals := make([]int64, len(load))
	for i, count := range load {
		goals[i] = count.Load() + 10
	}
	for i, count := range load {
		eventually.Within(t, waitTimeout, "every producer makes progress", func() bool { return count.Load() >= goals[i] })
	}
}
