package unixsocket

import (
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestAddresses(t *testing.T) {
	for addr, want := range map[string]string{
		"unix:/run/api.sock": "unix:///run/api.sock", "unix:///run/api.sock": "unix:///run/api.sock", "unix:jobs/api.sock": "unix:jobs/api.sock",
		"unix:7300": "passthrough:///unix:7300", "n1:7300": "passthrough:///n1:7300",
	} {
		if got := Target(addr); got != want {
			t.Errorf("Target(%q) = %q, want %q", addr, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		path := "/d" + rapid.String().Draw(t, "name")
		target, err := url.Parse(Target(Scheme + path))
		if _, dialed := Split(Scheme + path); err != nil || target.Path != path || dialed != path {
			t.Fatalf("%q became %v and %q: %v", path, target, dialed, err)
		}
	})
}

func shortDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "s") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// TestListensOnlyWhereClientsCanConnect crosses the limit on the length of a path.
func TestListensOnlyWhereClientsCanConnect(t *testing.T) {
	dir, listened := shortDir(t), map[bool]bool{}
	for length := 100; length < 112; length++ {
		path := filepath.Join(dir, strings.Repeat("n", length-len(dir)-1))
		l, err := Listen(path, dir)
		if listened[err == nil] = true; err == nil {
			c, err := net.Dial("unix", path)
			if err != nil {
				t.Fatalf("a path of %d bytes: %v", length, err)
			}
			c.Close()
			l.Close()
		}
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 || len(listened) != 2 {
		t.Errorf("got the files %v and the outcomes %v, want no files and both outcomes", left, listened)
	}
}

func TestCloseLeavesTheNextServersSocket(t *testing.T) {
	path := filepath.Join(shortDir(t), Name)
	old, err := Listen(path, shortDir(t))
	if err != nil {
		t.Fatal(err)
	}
	next, err := Listen(path, shortDir(t))
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	old.Close()
	peers := map[string]bool{}
	for range 2 {
		c, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		accepted, err := next.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		peers[accepted.RemoteAddr().String()] = true
	}
	if len(peers) != 2 {
		t.Errorf("two connections have the addresses %v", peers)
	}
}
