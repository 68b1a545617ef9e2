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

// Network is the network name in the local and remote addresses of the connections that a listener
// from Listen accepts. No other listener reports this name, so a server that sees it knows that the
// peer had permission to open the socket file.
const Network = "rowlock-socket"

// Listen creates a socket at path that only this user can open, and replaces a file of that name.
// Closing the listener removes the socket.
//
// A socket accepts connections before its mode can be set, and changing the umask would affect the
// whole process. Listen therefore creates the socket in the directory private, sets its mode, and
// moves it to path. That directory must be on the same file system, and accessible only to this
// user.
func Listen(path, private string) (net.Listener, error) {
	// The length of a socket's path is limited when the socket is created or dialed, but not when it
	// is renamed. The temporary path is padded with "s" to at least the length of path, so that a
	// path that is too long for clients fails here.
	tempPath := filepath.Join(private, strings.Repeat("s", max(1, len(path)-len(private)-1)))
	inner, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: tempPath})
	if err != nil {
		return nil, err
	}

	created, err := os.Lstat(tempPath)
	if err == nil {
		err = os.Chmod(tempPath, 0o600)
	}
	if err == nil {
		err = os.Rename(tempPath, path)
	}
	if err != nil {
		return nil, errors.Join(err, inner.Close())
	}

	// The inner listener would remove the temporary path, where the socket no longer is.
	inner.SetUnlinkOnClose(false)
	closeOnce := sync.OnceValue(func() error {
		// Remove the file only if it is still this socket. If this server has failed, its successor
		// may already have put its own socket at path.
		if current, err := os.Lstat(path); err == nil && os.SameFile(created, current) {
			_ = os.Remove(path)
		}
		return inner.Close()
	})
	return &listener{Listener: inner, close: closeOnce}, nil
}

// IsUnfinished reports whether an entry of the private directory is a temporary socket of Listen.
// Such a socket is left behind if the process is killed before Listen has moved it.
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

// conn is an accepted connection with a unique address. The API server tells connections apart by
// their addresses, and the clients of a Unix socket would otherwise have none.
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
