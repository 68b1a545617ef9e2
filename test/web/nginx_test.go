package web

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// prefix is the path under which nginx serves the dashboard.
const prefix = "/ops/rowlock/"

// One process without workers runs as the test's user and leaves nothing behind when it is killed.
const nginxConfig = `
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	types { text/html html; text/javascript js; text/css css; image/svg+xml svg; }
	server {
		listen %s;
		location %s {
			proxy_pass http://%s/;
			proxy_set_header Host $http_host;
		}
		%s
	}
}`

// proxy puts nginx in front of a server's HTTP address and returns the dashboard's URL.
func proxy(t *testing.T, upstream string) string {
	t.Helper()
	return "http://" + startNginx(t, upstream) + prefix
}

func findNginx(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"nginx", "/usr/sbin/nginx"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	if os.Getenv("CI") != "" {
		t.Fatal("nginx is missing: make web-test installs it")
	}
	t.Skip("nginx is missing (Debian: apt-get install nginx)")
	return ""
}

// freeAddrs returns different loopback addresses that were free a moment ago.
func freeAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for range n {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		defer listener.Close()
		addrs = append(addrs, listener.Addr().String())
	}
	return addrs
}

// startNginx returns the address of a new nginx. It cannot listen on port 0, so it tries again if another process takes its port first.
func startNginx(t *testing.T, upstream string) string {
	t.Helper()
	static := ""
	if prebuilt != "" {
		dist, err := filepath.Abs("../../web/dist")
		must(t, err)
		static = fmt.Sprintf("location = %[1]s { root %[2]s; try_files /index.html =404; }\nlocation %[1]sdashboard/ { alias %[2]s/dashboard/; }",
			prefix, dist)
	}
	var log bytes.Buffer
	for range 3 {
		dir, addr := t.TempDir(), freeAddrs(t, 1)[0]
		must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, addr, prefix, upstream, static), 0o600))
		cmd := exec.Command(findNginx(t), "-p", dir, "-c", "nginx.conf", "-e", "stderr")
		cmd.Stderr = &log
		must(t, cmd.Start())
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			_ = cmd.Wait() // the log explains a failure
		}()
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			<-exited
		})
		if awaitFile(filepath.Join(dir, "nginx.pid"), exited) { // written after it listens
			return addr
		}
	}
	t.Fatalf("nginx did not start:\n%s", &log)
	return ""
}

func awaitFile(path string, cancel <-chan struct{}) bool {
	for {
		if _, err := os.Stat(path); err == nil {
			return true
		}
		select {
		case <-cancel:
			return false
		case <-time.After(10 * time.Millisecond):
		}
	}
}
