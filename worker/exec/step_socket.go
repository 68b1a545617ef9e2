package exec

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/base/stepsocket"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/steps"
)

const (
	// maxConnectionBytes bounds what one command sends: a value in base64, or the names of all children.
	maxConnectionBytes = 16 << 20
	// maxTempDir keeps the socket's path within the 104 bytes that every system accepts.
	maxTempDir  = 64
	acceptPause = 50 * time.Millisecond
)

// stepSocket serves the 'rowlock step' commands of one attempt. Only the worker's user can reach it.
type stepSocket struct {
	path     string
	listener net.Listener
	script   *script
	kill     func()          // kills the script's process group
	closed   context.Context // done when the script has exited
	stop     context.CancelFunc
	serving  sync.WaitGroup
}

func listenForSteps(ctx context.Context, kill func()) (*stepSocket, error) {
	parent := os.TempDir()
	if len(parent) > maxTempDir || !filepath.IsAbs(parent) {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(parent, "rowlock-steps-") // mode 0700
	if err != nil {
		return nil, err
	}
	s := &stepSocket{path: filepath.Join(dir, "socket"), script: &script{}, kill: kill}
	if s.listener, err = net.Listen("unix", s.path); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	s.closed, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.serving.Go(func() { s.accept(ctx) })
	return s, nil
}

// close removes the socket, and waits for the commands in progress. s may be nil.
func (s *stepSocket) close() {
	if s == nil {
		return
	}
	s.stop()
	s.listener.Close()
	s.serving.Wait()
	os.RemoveAll(filepath.Dir(s.path))
}

func (s *stepSocket) accept(ctx context.Context) {
	for {
		conn, err := s.listener.Accept()
		if err == nil {
			s.serving.Go(func() { s.serve(ctx, conn) })
			continue
		}
		select { // for example, the worker has too many open files
		case <-s.closed.Done():
			return
		case <-time.After(acceptPause):
		}
	}
}

func (s *stepSocket) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(s.closed, func() { conn.Close() })()
	in, out := json.NewDecoder(io.LimitReader(conn, maxConnectionBytes)), json.NewEncoder(conn)
	var req stepsocket.Request
	if err := in.Decode(&req); err != nil {
		_ = out.Encode(stepsocket.Response{Code: stepsocket.ExitError, Error: "the worker cannot read the request: " + err.Error()})
		return
	}
	output, err := s.script.do(ctx, req, func(key string) (outcome stepsocket.Outcome, err error) {
		if err = out.Encode(stepsocket.Response{Run: true, Key: key}); err == nil {
			err = in.Decode(&outcome)
		}
		return outcome, err
	})
	if errors.Is(err, steps.ErrSuspended) {
		// The command stays blocked until it is killed, so that the script cannot continue after it.
		journal.From(ctx).Drain()
		s.kill()
		<-s.closed.Done()
		return
	}
	_ = out.Encode(s.script.response(output, err)) // fails if the command was killed
}
