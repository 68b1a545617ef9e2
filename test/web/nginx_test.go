package web

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// prefix is the path under which nginx serves the dashboard.
const prefix = "/ops/rowlock/"

// nginxConfig is a format string whose arguments are the top-level directives and the contents of the http block. It runs nginx as a single
// process under the test's user, so that killing it leaves no worker processes behind.
const nginxConfig = `
daemon off;
master_process off;
pid nginx.pid;
error_log stderr warn;
%s
events {}
http {
	access_log off;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	%s
}`

const dashboardConfig = `
types { text/html html; text/javascript js; text/css css; image/svg+xml svg; }
server {
	listen %s;
	location %s {
		proxy_pass http://%s/;
		proxy_set_header Host $http_host;
	}
	%s
}`

// proxy puts nginx in front of a server's HTTP address and returns the dashboard's URL.
func proxy(t *testing.T, upstream string) string {
	t.Helper()
	return "http://" + startNginx(t, upstream) + prefix
}

// missing skips the test, or fails it in CI, because a Debian package is not installed.
func missing(t *testing.T, name string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("%s is missing: make web-test installs it", name)
	}
	t.Skipf("%[1]s is missing (Debian: apt-get install %[1]s)", name)
}

func findProxy(t *testing.T, name string) string {
	t.Helper()
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	missing(t, name)
	return ""
}

// reserve returns loopback addresses that no other test takes until this test ends.
func reserve(t *testing.T, n int) []string {
	t.Helper()
	ports, err := process.Reserve(n)
	must(t, err)
	t.Cleanup(ports.Release)
	return ports.Addrs
}

// startNginx returns the address of a new nginx that serves the dashboard.
func startNginx(t *testing.T, upstream string) string {
	t.Helper()
	static := ""
	if prebuilt != "" {
		dist, err := filepath.Abs("../../web/dist")
		must(t, err)
		static = fmt.Sprintf("location = %[1]s { root %[2]s; try_files /index.html =404; }\nlocation %[1]sdashboard/ { alias %[2]s/dashboard/; }",
			prefix, dist)
	}
	addr := reserve(t, 1)[0]
	runNginx(t, addr, "", fmt.Sprintf(dashboardConfig, addr, prefix, upstream, static))
	return addr
}

func runNginx(t *testing.T, addr, topLevel, httpBlock string) *process.Process {
	t.Helper()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, topLevel, httpBlock), 0o600))
	return runProxy(t, addr, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
}

// runProxy runs a proxy until the test ends, and returns once it listens on addr.
func runProxy(t *testing.T, addr, name string, args ...string) *process.Process {
	t.Helper()
	p, err := process.Start(findProxy(t, name), process.Options{Args: args})
	must(t, err)
	t.Cleanup(func() { must(t, p.Kill()) })
	awaitListening(t, p, addr)
	return p
}

func awaitListening(t *testing.T, p *process.Process, addr string) {
	t.Helper()
	eventually.Within(t, waitTimeout, "a process listens on "+addr, func() bool {
		if exited(p) {
			t.Fatalf("the process for %s did not start:\n%s", addr, p.Stderr)
		}
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
}

func exited(p *process.Process) bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}
