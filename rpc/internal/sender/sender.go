package sender

import (
	"context"
	"time"
)

// Sender sends the messages of one stream from its own goroutine. The goroutine exits after Close,
// at the latest when the handler has returned and gRPC has closed the stream.
type Sender[M any] struct {
	messages chan M
	sent     chan error
	timeout  time.Duration
	slow     error
}

// New returns a Sender that fails with slow if a call of send takes longer than timeout. Close must
// be called.
func New[M any](send func(M) error, timeout time.Duration, slow error) *Sender[M] {
	s := &Sender[M]{messages: make(chan M), sent: make(chan error, 1), timeout: timeout, slow: slow}
	go func() {
		for m := range s.messages {
			s.sent <- send(m)
		}
	}()
	return s
}

// Send returns when the stream's flow control has accepted the message. It must not be called again
// after an error.
func (s *Sender[M]) Send(ctx context.Context, m M) error {
	timer := time.NewTimer(s.timeout)
	defer timer.Stop()
	s.messages <- m // the goroutine is idle
	select {
	case err := <-s.sent:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C:
		return s.slow
	}
}

// Close stops the goroutine.
func (s *Sender[M]) Close() { close(s.messages) }
