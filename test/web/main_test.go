package web

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// prebuilt names a server to use instead of building one. nginx then serves web/dist, because that server embeds another dashboard.
var prebuilt = os.Getenv("ROWLOCK_TEST_BINARY")

var binary = prebuilt

func TestMain(m *testing.M) {
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if binary != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "rowlock-web-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary, err = build(dir, "./cmd/rowlock"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// build builds a program of the main module into dir, and returns its path.
func build(dir, source string) (string, error) {
	program := filepath.Join(dir, filepath.Base(source))
	cmd := exec.Command("go", "build", "-o", program, source)
	cmd.Dir = filepath.Join("..", "..")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", source, err, out)
	}
	return program, nil
}

func serve(t *testing.T, args ...string) *clienttest.Server {
	t.Helper()
	server, err := clienttest.Start(binary, args...)
	must(t, err)
	t.Cleanup(func() { must(t, server.Stop()) })
	return server
}

// site is an empty server behind nginx, with a client and a browser that shows the overview.
type site struct {
	*browser
	server *clienttest.Server
	client *client.Client
	url    string // of the dashboard; ends with a slash
}

func newSite(t *testing.T, args ...string) *site {
	t.Helper()
	return siteOf(t, serve(t, args...))
}

func siteOf(t *testing.T, server *clienttest.Server) *site {
	t.Helper()
	s := &site{server: server}
	var err error
	s.client, err = client.New(client.Config{Addrs: []string{s.server.Addr}, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { _ = s.client.Close() })
	s.url = proxy(t, s.server.HTTPAddr)
	s.browser = open(t)
	s.do(t, chromedp.Navigate(s.url))
	s.ready(t)
	return s
}

// cli runs a rowlock command against the server and returns its output.
func (s *site) cli(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "ROWLOCK_ADDR="+s.server.Addr)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("rowlock %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// newCluster allocates three members named n1 to n3, as in the guides. It starts none of them.
func newCluster(t *testing.T, flags ...string) *cluster.Cluster {
	t.Helper()
	c := cluster.ForTest(t, binary, 3, flags...)
	c.Timeout = waitTimeout
	for i, m := range c.Members {
		m.ID = fmt.Sprintf("n%d", i+1)
	}
	return c
}

func awaitHealthy(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	_, err := c.AwaitVoters(t.Context(), c.AddrList(), len(c.Members))
	must(t, err)
}

// inspect checks the page's width and accessibility in each window size and color scheme, and takes screenshots.
func (b *browser) inspect(t *testing.T, name string) {
	t.Helper()
	for _, l := range looks {
		b.as(t, l)
		b.fits(t, l)
		b.accessible(t)
		b.picture(t, name+"-"+l.name)
	}
	b.as(t, looks[0])
}
