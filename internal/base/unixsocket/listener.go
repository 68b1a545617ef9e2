package unixsocket

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Network is the network of both addresses of an accepted connection. No other listener reports it,
// so it proves that the peer was allowed to open the socket.
const Network = "rowlock-socket"

// Listen creates a socket at path that only this user can open, and replaces a file of that name.
// Closing the listener removes the socket.
//
// A socket accepts connections before its mode can be set, and changing the umask would affect the
// whole process. Listen therefore creates the socket in the directory private, sets its mode, and
// moves it to path. That directory must be on the same file system, and accessible only to this
// user.
func Listen(path, private string) (net.Listener, error) {
	// The first name is at least as long as the final one, so that a path that is too long for
	// clients fails here.
	first := filepath.Join(private, strings.Repeat("s", max(1, len(path)-len(private)-1)))
	inner, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: first})
	if err != nil {
		return nil, err
	}

	file, err := os.Lstat(first)
	if err == nil {
		err = os.Chmod(first, 0o600)
	}
	if err == nil {
		err = os.Rename(first, path)
	}
	if err != nil {
		return nil, errors.Join(err, inner.Close())
	}

	inner.SetUnlinkOnClose(false)
	closeOnce := sync.OnceValue(func() error {
		// After a failure, the next server may have replaced the socket with its own.
		if current, err := os.Lstat(path); err == nil && os.SameFile(file, current) {
			_ = os.Remove(path)
		}
		return inner.Close()
	})
	return &listener{Listener: inner, close: closeOnce}, nil
}

// IsUnfinished reports whether an entry of the private directory is a socket that Listen left there
// when its process was killed.
func IsUnfinished(entry fs.DirEntry) bool {
	return entry.Type() == fs.ModeSocket && strings.Trim(entry.Name(), "s") == ""
}

// listener gives each accepted connection an address, and removes the socket when it is closed.
type listener struct {
	net.Listener
	close    func() error
	accepted atomic.Uint64
}

func (l *listener) Close() error { return l.close() }

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	number := l.accepted.Add(1)
	return conn{Conn: c, addr: address(number)}, nil
}

// conn has an address of its own, because the API tells connections apart by address, and the peers
// of a Unix socket have none.
type conn struct {
	net.Conn
	addr address
}

func (c conn) LocalAddr() net.Addr  { return c.addr }
func (c conn) RemoteAddr() net.Addr { return c.addr }

// address is the number of a connection, in the order of acceptance.
type address uint64

func (address) Network() string  { return Network }
func (a address) String() string { return "socket:" + strconv.FormatUint(uint64(a), 10) }
