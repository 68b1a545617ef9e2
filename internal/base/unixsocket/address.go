// Package unixsocket is the Unix socket on which an embedded server accepts the other processes of
// its user. Its address is unix:PATH.
package unixsocket

import (
	"net"
	"net/url"
	"strings"
)

const (
	// Name is the socket's name in a data directory.
	Name = "rowlock.sock"
	// DashboardName is the name of a second socket, which serves HTTP to the processes that have
	// joined the server. It is as long as Name.
	DashboardName = "rowlock.dash"
	// JoinedHeader marks the gRPC requests of a process that has joined the server, and so may host
	// it later.
	JoinedHeader = "rowlock-joined"
	// Scheme precedes the path in an address.
	Scheme = "unix:"
)

// Is reports whether an API address names a socket. In unix:7300, unix is the name of a host.
func Is(addr string) bool {
	path, ok := strings.CutPrefix(addr, Scheme)
	return ok && path != "" && (path[0] < '0' || path[0] > '9')
}

// Split returns the arguments of net.Dial for any API address.
func Split(addr string) (network, address string) {
	if Is(addr) {
		return "unix", addr[len(Scheme):]
	}
	return "tcp", addr
}

// Target returns the gRPC target for any API address.
func Target(addr string) string {
	switch {
	case !Is(addr):
		return "passthrough:///" + addr
	case strings.HasPrefix(addr, Scheme+"/"): // gRPC parses a URL, but a path may contain any character
		return (&url.URL{Scheme: "unix", Path: "/" + strings.TrimLeft(addr[len(Scheme):], "/")}).String()
	}
	return addr
}

// SplitPrefix separates host:port from the path under which a reverse proxy serves the API.
func SplitPrefix(addr string) (target, prefix string) {
	i := strings.IndexByte(addr, '/')
	if i <= 0 || addr[i-1] == ':' || Is(addr) {
		return addr, ""
	}
	return addr[:i], strings.TrimRight(addr[i:], "/")
}

// AllLocal reports whether all addresses are loopback addresses or sockets.
func AllLocal(addrs []string) bool {
	for _, addr := range addrs {
		if Is(addr) {
			continue
		}
		addr, _ = SplitPrefix(addr)
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			host = addr
		}
		if ip := net.ParseIP(strings.Trim(host, "[]")); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return false
		}
	}
	return true
}
