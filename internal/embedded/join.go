//go:build !windows

package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/store"
)

const (
	// probeTimeout bounds one request for the host's status, so that Open notices if the directory
	// becomes free.
	probeTimeout = 2 * time.Second
	// dialRetry is the interval at which a joined process looks for the next host's socket.
	dialRetry = 10 * time.Millisecond
)

// join makes one attempt to start a server, or else to join the one that runs in the directory. It
// returns ErrLocked if the directory is in use by a process that does not serve, for example
// because it is still starting.
func join(ctx context.Context, c settings) (_ *Server, err error) {
	for _, path := range []*string{&c.Dir, &c.BackupDir, &c.CredentialsDir} { // the working directory may change before a takeover
		if *path != "" && !strings.Contains(*path, "://") {
			if *path, err = filepath.Abs(*path); err != nil {
				return nil, err
			}
		}
	}
	socket := store.Dir(c.Dir).Socket()
	if limit := len(syscall.RawSockaddrUnix{}.Path) - 1; len(socket) > limit {
		return nil, fmt.Errorf("the path %s has %d bytes, but a socket's may have %d: set Config.Dir to a shorter path, such as a symbolic link",
			socket, len(socket), limit)
	}
	s, locked := start(ctx, c)
	if !errors.Is(locked, nodeerror.ErrLocked) {
		return s, locked
	}
	j := &joiner{config: c, switching: make(chan struct{}, 1)}
	level, err := j.hostLevel(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w; it cannot be joined: %s", locked, err.Error())
	}
	if supported := int(cmp.Or(c.supportedLevel, server.SupportedLevel)); level > supported { // it could never take over
		return nil, fmt.Errorf("%w: data directory %s is at feature level %d, but this version supports up to %d",
			nodeerror.ErrTooOld, c.Dir, level, supported)
	}
	return j.begin()
}

// joiner uses the server of another process, and takes over when that process releases the directory.
//
// The directory's lock decides which process hosts the server, so there are never two. To its
// client, a takeover is a restart of one server: the client reconnects and retries with the same
// request IDs, and its workers resume their sessions.
type joiner struct {
	config settings
	// switching is held during a takeover and during a dial. The client therefore never reaches its
	// own server through the socket, where its sessions would not be known to end with this
	// process.
	switching chan struct{}
	member    atomic.Pointer[server.Server] // nil until this process has taken over
}

// hostLevel returns the feature level of the server in the directory, or an error unless that
// server accepts tasks.
func (j *joiner) hostLevel(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := client.New(server.Through(client.Config{RetryFor: -1}, j.dialOnce))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	status, err := c.Status(ctx)
	if err != nil {
		return 0, err
	}
	if status.LeaderID == "" {
		return 0, errors.New("its server is not ready")
	}
	return status.FeatureLevel, nil
}

func (j *joiner) begin() (*Server, error) {
	config := server.Through(j.config.Client, j.dial)
	config.CallCredentials = j
	c, err := client.New(config)
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.Background())
	s := &Server{client: c, stop: stop, done: make(chan struct{})}
	s.handler = func(prefix string) http.Handler { return j.dashboard(running, prefix) }
	go func() {
		hosted, err := j.awaitTakeover(running)
		if hosted == nil {
			s.finish(errors.Join(err, c.Close()))
			return
		}
		select {
		case <-running.Done():
		case <-hosted.done:
		}
		err = c.Close() // first, so that no worker outlives the server that lists its session
		s.finish(errors.Join(hosted.Close(), err))
	}()
	return s, nil
}

// awaitTakeover returns the server that this process has started. It returns neither a server nor
// an error if ctx is done first.
func (j *joiner) awaitTakeover(ctx context.Context) (*Server, error) {
	tick := time.NewTicker(lockRetry)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, nil
		case <-tick.C:
		}
		if store.InUse(j.config.Dir) {
			continue
		}
		hosted, err := j.takeOver(ctx)
		switch {
		case err == nil:
			j.config.newLogger().Info("this process has taken over the server", "data_dir", j.config.Dir)
			return hosted, nil
		case ctx.Err() == nil && !errors.Is(err, nodeerror.ErrLocked): // ErrLocked means that another process was faster
			j.config.newLogger().Error("this process cannot take over the server, and has disconnected", "error", err)
			return nil, fmt.Errorf("take over the server: %w", err)
		}
	}
}

func (j *joiner) takeOver(ctx context.Context) (*Server, error) {
	j.switching <- struct{}{}
	defer func() { <-j.switching }()
	if _, exists, err := store.LoadIdentity(j.config.Dir); err == nil && !exists { // a new, empty server would hide the loss
		return nil, fmt.Errorf("data directory %s was moved or deleted", j.config.Dir)
	}
	hosted, member, err := hostMember(ctx, j.config)
	j.member.Store(member)
	return hosted, err
}

// dial connects to the current host. It waits for the next one itself, because gRPC's backoff would
// prolong the takeover.
func (j *joiner) dial(ctx context.Context) (net.Conn, error) {
	for {
		conn, err := j.dialOnce(ctx)
		if err == nil {
			return conn, nil
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(dialRetry):
		}
	}
}

func (j *joiner) dialOnce(ctx context.Context) (net.Conn, error) {
	select {
	case j.switching <- struct{}{}:
		defer func() { <-j.switching }()
	case <-ctx.Done():
		return nil, fmt.Errorf("this process is taking over the server: %w", ctx.Err())
	}
	if member := j.member.Load(); member != nil {
		return member.Dial(ctx)
	}
	return new(net.Dialer).DialContext(ctx, "unix", store.Dir(j.config.Dir).Socket())
}

// GetRequestMetadata implements gRPC's credentials.PerRPCCredentials. The socket needs no token,
// and grants the identity of the host's token.
func (j *joiner) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if member := j.member.Load(); member != nil && member.Token() != "" {
		return map[string]string{"authorization": "Bearer " + member.Token()}, nil
	}
	return map[string]string{unixsocket.JoinedHeader: "1"}, nil
}

// RequireTransportSecurity implements gRPC's credentials.PerRPCCredentials.
func (*joiner) RequireTransportSecurity() bool { return false }

// dashboard returns a handler that forwards requests to the host, until this process takes over. It
// refuses them once running is done.
func (j *joiner) dashboard(running context.Context, prefix string) http.Handler {
	forward := server.ForwardDashboard(running, store.Dir(j.config.Dir), prefix, j.config.newLogger())
	own := sync.OnceValue(func() http.Handler { return j.member.Load().Handler(prefix) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if j.member.Load() == nil {
			forward.ServeHTTP(w, r)
		} else {
			own().ServeHTTP(w, r)
		}
	})
}
