package embedded

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
)

// lockRetry is the interval at which a locked directory is tried again.
const lockRetry = 50 * time.Millisecond

// Server is a server that this process hosts or has joined. It is safe for concurrent use.
type Server struct {
	client  *client.Client
	handler func(prefix string) http.Handler
	stop    context.CancelFunc

	finishing sync.Once
	done      chan struct{} // closed when err is set
	err       error
}

// Open starts or joins a server, and returns when it accepts tasks.
func Open(ctx context.Context, c Config) (*Server, error) { return open(ctx, settings{Config: c}) }

// OpenTest starts a server in dir that has no socket, and numbers its tasks from 1.
func OpenTest(dir string) (*Server, error) {
	return open(context.Background(), settings{Config: Config{Dir: dir}, forTest: true})
}

// open tries again while the directory is locked, if ctx has a deadline or c.Join is set.
func open(ctx context.Context, c settings) (*Server, error) {
	attempt := start
	_, waits := ctx.Deadline()
	if c.Join {
		attempt = join
		waits = true
	}
	s, err := attempt(ctx, c)
	for waits && errors.Is(err, nodeerror.ErrLocked) {
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("rowlock: %w: %w", withFieldNames(err), ctx.Err())
		case <-time.After(lockRetry):
		}
		locked := err
		s, err = attempt(ctx, c)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, nodeerror.ErrLocked) { // the wait ended during the attempt
			err = locked
		}
	}
	if err != nil {
		return nil, fmt.Errorf("rowlock: %w", withFieldNames(err))
	}
	return s, nil
}

// Client returns the program's client.
func (s *Server) Client() *client.Client { return s.client }

// Dashboard returns a handler for the dashboard, the HTTP API and the metrics under a path prefix.
func (s *Server) Dashboard(prefix string) http.Handler { return s.handler(prefix) }

// Done returns a channel that is closed when the server has stopped.
func (s *Server) Done() <-chan struct{} { return s.done }

// Close stops the server, and returns the fatal error if one stopped it earlier.
func (s *Server) Close() error {
	s.stop()
	<-s.done
	return s.err
}

// finish records that the server has stopped, and why. Only the first call counts.
func (s *Server) finish(err error) {
	s.finishing.Do(func() {
		s.stop()
		s.err = withFieldNames(err)
		close(s.done)
	})
}
