package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A producer that enqueues often sends its small requests on a stream, which costs both sides much less than unary requests. The stream
// is opened in the background and used only once the server has responded on it. Older servers, and proxies that refuse or buffer
// streams, therefore delay no request.

const (
	// maxStreamedBytes is the size of the largest request on a stream. Beyond it, the saving is negligible.
	maxStreamedBytes = 64 << 10
	// streamBytes is how much one stream carries. nginx applies client_max_body_size, 1 MiB by default, to a whole stream.
	streamBytes = 768 << 10
	// streamOverhead bounds the bytes of a request besides its tasks.
	streamOverhead = 128
	// streamIdle is how long an unused stream stays open, well below the idle timeouts of proxies.
	streamIdle = 5 * time.Second
	// After a stream has been refused or broken, requests stay unary for a pause that doubles until a stream works again.
	firstStreamPause, longestStreamPause = time.Second, time.Minute
)

var (
	// errStreamEnded means that the stream ended before the server received the request.
	errStreamEnded = &Error{Code: codes.Unavailable, Message: "the stream has ended"}
	// errStreamBroken means that the stream ended without a status from a server, which may have received the request.
	errStreamBroken = &Error{Code: codes.Unavailable, Message: "the stream was interrupted"}
)

// enqueueStreams opens, lends and closes a producer's stream.
type enqueueStreams struct {
	ctx     context.Context
	pool    *pool
	enabled bool
	token   *TokenCredentials // nil without credentials
	opening sync.WaitGroup

	mu       sync.Mutex     // guards the fields below
	free     *enqueueStream // nil if there is none, or it is lent
	exists   bool           // a stream is opening, free or lent
	used     time.Time      // when the last small request ended
	avoided  *endpoint      // where a stream has failed
	avoidEnd time.Time
	pause    time.Duration // after the last failure; zero once a stream has worked
}

func newEnqueueStreams(ctx context.Context, p *pool) *enqueueStreams {
	// The program's interceptors and its own credentials must see every request.
	token, isToken := p.config.CallCredentials.(*TokenCredentials)
	enabled := !p.config.OneShot && len(p.config.DialOptions) == 0 && (isToken || p.config.CallCredentials == nil)
	return &enqueueStreams{ctx: ctx, pool: p, enabled: enabled, token: token}
}

// close waits for a stream that is being opened. The context must have been cancelled.
func (s *enqueueStreams) close() { s.opening.Wait() }

// consider notes a successful unary request, and opens a stream if small requests are frequent.
func (s *enqueueStreams) consider(ep *endpoint, size int) {
	if !s.enabled || size > maxStreamedBytes {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	frequent := now.Sub(s.used) < streamIdle
	s.used = now
	if frequent && !s.exists && (ep != s.avoided || now.After(s.avoidEnd)) {
		s.exists = true
		s.opening.Go(func() { s.put(s.open(ep)) })
	}
}

// open opens a stream and waits for the server's first response.
func (s *enqueueStreams) open(ep *endpoint) (*enqueueStream, *Error) {
	stream := &enqueueStream{pool: s.pool, endpoint: ep, wait: ep.life.wait(s.ctx)}
	stream.wait.pause()
	stream.timer = time.AfterFunc(hanging, func() { stream.wait.cancel(errStreamTimeout) })
	err := guarded(func() (err error) {
		// If the token changes before gRPC reads it again, take sees the difference and closes the stream.
		if stream.token, err = s.currentToken(); err != nil {
			return err
		}
		if stream.grpc, err = rowlockv1.NewProducerServiceClient(ep.conn).Produce(stream.wait.ctx); err != nil {
			return err
		}
		_, err = stream.roundTrip(nil)
		return err
	})
	if err != nil {
		return stream, errStreamBroken
	}
	return stream, nil
}

func (s *enqueueStreams) currentToken() (token string, err error) {
	if s.token != nil {
		err = guarded(func() (err error) {
			token, err = s.token.token()
			return err
		})
	}
	return token, err
}

// take lends the stream for a request of the given size, or returns nil. The caller must call put.
func (s *enqueueStreams) take(ep *endpoint, size int) *enqueueStream {
	if !s.enabled || size > maxStreamedBytes {
		return nil
	}
	s.mu.Lock()
	stream := s.free
	s.free = nil
	s.mu.Unlock()
	if stream == nil {
		return nil
	}
	stream.bytes += size + streamOverhead
	token, err := s.currentToken()
	if err != nil || token != stream.token || stream.endpoint != ep || stream.bytes > streamBytes || stream.expired() {
		s.put(stream, errStreamEnded)
		return nil
	}
	return stream
}

// put takes a stream back, and closes it if its last request failed.
func (s *enqueueStreams) put(stream *enqueueStream, e *Error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if e == nil {
		stream.timer.Reset(streamIdle)
		s.free, s.used, s.pause = stream, now, 0
		return
	}
	stream.timer.Stop()
	stream.wait.end()
	s.exists = false
	if e == errStreamBroken {
		s.pause = min(max(firstStreamPause, 2*s.pause), longestStreamPause)
		s.avoided, s.avoidEnd = stream.endpoint, now.Add(s.pause)
	}
}

var errStreamTimeout = errors.New("the stream timed out")

// enqueueStream is an open stream. It carries one request at a time.
type enqueueStream struct {
	pool     *pool
	endpoint *endpoint
	wait     *patience // its context is the stream's
	grpc     grpc.BidiStreamingClient[rowlockv1.ProduceRequest, rowlockv1.ProduceResponse]
	timer    *time.Timer // ends the stream when a request takes too long, or none comes
	token    string      // that it was opened with
	bytes    int         // sent so far
}

// expired stops the idle timer, and reports whether that was too late.
func (s *enqueueStream) expired() bool { return !s.timer.Stop() || s.wait.ctx.Err() != nil }

// enqueue makes one attempt of a request, and chooses the endpoint for the next.
func (s *enqueueStream) enqueue(req *rowlockv1.EnqueueRequest, deadline time.Time) (*rowlockv1.EnqueueResponse, *Error) {
	s.timer.Reset(time.Until(deadline))
	s.wait.begin()
	resp, err := s.roundTrip(req)
	s.wait.pause()
	if err != nil {
		return nil, s.failed(err)
	}
	if leader := resp.GetLeader(); leader != "" {
		s.pool.moveOn(s.endpoint, leader)
	}
	return resp.GetEnqueue(), nil
}

// roundTrip returns io.EOF if the server has not received the request.
func (s *enqueueStream) roundTrip(req *rowlockv1.EnqueueRequest) (*rowlockv1.ProduceResponse, error) {
	if err := s.grpc.Send(&rowlockv1.ProduceRequest{Enqueue: req}); err != nil {
		return nil, err
	}
	return s.grpc.Recv()
}

func (s *enqueueStream) failed(err error) *Error {
	e := s.pool.errorOf(err)
	switch cause := context.Cause(s.wait.ctx); {
	case errors.Is(err, io.EOF):
		return errStreamEnded
	case errors.Is(cause, ErrUnavailable):
		e = silent(s.endpoint)
	case errors.Is(cause, errStreamTimeout):
		s.pool.failed(s.endpoint, silent(s.endpoint))
		return fromError(context.DeadlineExceeded)
	case cause != nil: // the client is closed
		return e
	case e.Reason == "":
		return errStreamBroken
	}
	s.pool.failed(s.endpoint, e)
	return e
}
