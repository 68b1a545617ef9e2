package cli

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// defaultAPIPort is used when an address has no port.
const defaultAPIPort = "7300"

const maxPort = 65535

// checkAPIAddrs validates the addresses of --addr. There must be at least one.
func checkAPIAddrs(addrs []string) error {
	if len(addrs) == 0 {
		return Usagef("--addr is empty: want host[:port],…")
	}
	return CheckAddrs("addr", slices.DeleteFunc(slices.Clone(addrs), unixsocket.Is))
}

// withPort adds the default port to a host that has none.
func withPort(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err != nil && !unixsocket.Is(addr) {
		return net.JoinHostPort(addr, defaultAPIPort)
	}
	return addr
}

// CheckAddrs validates the API addresses given with a flag, and returns a usage error for the first
// invalid address.
func CheckAddrs(flag string, addrs []string) error {
	for _, addr := range addrs {
		if err := CheckAPIAddr(addr); err != nil {
			return Usagef("--%s %q: %s", flag, addr, err)
		}
	}
	return nil
}

// CheckAPIAddr checks that addr has the form host[:port].
func CheckAPIAddr(addr string) error {
	if _, rest, ok := strings.Cut(addr, "://"); ok {
		return fmt.Errorf("want host[:port] without a scheme, such as %s", strings.TrimRight(rest, "/"))
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
		port = defaultAPIPort
		if strings.Contains(host, ":") && net.ParseIP(host) == nil {
			return errors.New("want host[:port]")
		}
	}
	if (host == "" && err != nil) || strings.ContainsAny(host, " /") {
		return errors.New("want host[:port]")
	}
	return checkPort(port, 1)
}

// CheckListen validates a listen address. Port 0 is allowed, and lets the system choose a port.
func CheckListen(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("want host:port")
	}
	return checkPort(port, 0)
}

func checkPort(port string, least int) error {
	if n, err := strconv.Atoi(port); err != nil || n < least || n > maxPort {
		return fmt.Errorf("want a port from %d to %d", least, maxPort)
	}
	return nil
}
