package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// helloTime is how long a reachable server has to respond to a Hello. The limit doubles after each timeout, up to maxHelloTime.
	// Otherwise all workers of a busy server would keep restarting their handshakes.
	helloTime      = 5 * time.Second
	maxHelloTime   = 40 * time.Second
	firstReconnect = 20 * time.Millisecond
	// A cluster elects a new leader within seconds, and a long pause would prolong the outage. Pauses are therefore capped at soonReconnect
	// for the first soonAttempts attempts, about eight seconds in total, and at maxReconnect afterwards.
	soonReconnect = 250 * time.Millisecond
	soonAttempts  = 45
	maxReconnect  = 2 * time.Second
	// reasonMoved is the reason in the error with which the client ends a stream in order to connect to the leader.
	reasonMoved = "moved_to_leader"
)

// link keeps the worker connected. It opens one stream at a time, and resumes the session if the servers still have it.
type link struct {
	config   Config
	service  rowlockv1.WorkerServiceClient
	info     *rowlockv1.WorkerInfo
	table    *leaseTable
	deadline *sessionDeadline
	wake     <-chan struct{}      // signalled when there is something to send
	welcome  func(session uint64) // called after each Welcome message
	leave    <-chan struct{}      // closed when the link should say goodbye
	drain    func()               // called, possibly repeatedly, when an operator drains the worker

	session       uint64
	helloTimeouts int // the number of consecutive Hellos that timed out
}

// errNoResponse is the cause with which an unresponsive stream is cancelled. It makes the client try the next address.
var errNoResponse = fmt.Errorf("%w: no response to a heartbeat", client.ErrUnavailable)

// run connects and reconnects until ctx is done or the worker has said goodbye. It returns an error if the client is closed, or if the
// servers reject the worker before its first session.
func (k *link) run(ctx context.Context) error {
	for attempt := 0; ; attempt++ {
		welcomed, err := k.connect(ctx)
		switch {
		case ctx.Err() != nil || k.leaving():
			return nil //nolint:nilerr // the stream was ended deliberately
		case errors.Is(err, client.ErrClosed), k.session == 0 && isFinal(err):
			return fmt.Errorf("worker: %w", err)
		}
		if welcomed {
			attempt = 0
		}
		if e := (*client.Error)(nil); welcomed && errors.As(err, &e) && e.Reason == reasonMoved {
			continue
		}
		pause := max(reconnectPause(attempt), requestedPause(err))
		if shouldLogAttempt(attempt) {
			k.config.Logger.Warn("no connection to the servers", "lost", welcomed, "attempt", attempt+1, "error", err, "retry_ms", pause.Milliseconds())
		}
		select {
		case <-time.After(pause):
		case <-k.leave:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// shouldLogAttempt reports whether a failed connection attempt is logged. The worker retries several times a second to keep failovers
// short, so it logs the first attempts, then every power of two, and finally every 64th.
func shouldLogAttempt(attempt int) bool {
	const seldom = 64
	return attempt%seldom == 0 || attempt < seldom && attempt&(attempt-1) == 0
}

func (k *link) leaving() bool {
	select {
	case <-k.leave:
		return true
	default:
		return false
	}
}

// isFinal reports whether err means that the servers will never accept this worker.
func isFinal(err error) bool {
	return errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrDenied)
}

// reconnectPause returns an exponential backoff. Its upper half is random, so that workers that were disconnected together do not reconnect
// together.
func reconnectPause(attempt int) time.Duration {
	limit := soonReconnect
	if attempt >= soonAttempts {
		limit = maxReconnect
	}
	d := min(firstReconnect<<min(attempt, 20), limit)
	return d/2 + rand.N(d/2+1)
}

// requestedPause returns the delay that a server requested when it rejected the worker, plus jitter.
func requestedPause(err error) time.Duration {
	var e *client.Error
	if !errors.As(err, &e) || e.RetryAfter <= 0 {
		return 0
	}
	return e.RetryAfter + rand.N(e.RetryAfter)
}

// guarded calls f and converts a panic to an error. Interceptors and credentials are the program's code, but run on the worker's
// goroutines.
func guarded(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return f()
}

// connect opens a stream and serves it until it ends.
func (k *link) connect(ctx context.Context) (welcomed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		stream rowlockv1.WorkerService_WorkClient
		resp   *rowlockv1.WorkResponse
	)
	err = guarded(func() (err error) {
		if stream, err = k.service.Work(ctx); err == nil {
			resp, err = k.hello(stream, cancel)
		}
		return err
	})
	if err != nil {
		if errors.Is(context.Cause(ctx), errNoResponse) {
			k.helloTimeouts++
		}
		return false, err
	}
	if err := moved(stream); err != nil {
		return true, err
	}
	sender := make(chan struct{})
	go func() {
		defer close(sender)
		if err := guarded(func() error { k.send(stream); return nil }); err != nil {
			cancel(err)
		}
	}()
	watcher := make(chan struct{})
	go func() {
		defer close(watcher)
		k.watch(ctx, cancel)
	}()
	for err == nil {
		k.handleResponse(resp)
		err = guarded(func() (err error) { resp, err = stream.Recv(); return err })
	}
	cancel(nil)
	<-sender
	<-watcher
	var panicked *PanicError
	if cause := context.Cause(ctx); errors.Is(cause, errNoResponse) || errors.As(cause, &panicked) {
		err = cause
	}
	return true, err
}

// moved returns the error with which the client ended a new stream in order to connect to the leader, which dispatches the tasks. It
// returns nil if the stream continues.
func moved(stream rowlockv1.WorkerService_WorkClient) error {
	var e *client.Error
	if errors.As(context.Cause(stream.Context()), &e) && e.Reason == reasonMoved {
		return e
	}
	return nil
}

// hello opens or resumes the session.
func (k *link) hello(stream rowlockv1.WorkerService_WorkClient, cancel context.CancelCauseFunc) (*rowlockv1.WorkResponse, error) {
	guard := time.AfterFunc(min(helloTime<<min(k.helloTimeouts, 3), maxHelloTime), func() { cancel(errNoResponse) })
	defer guard.Stop()
	hello := &rowlockv1.Hello{Worker: k.info, SessionId: k.session}
	if k.session != 0 {
		_, hello.Held = k.table.list()
	}
	sent := k.deadline.now()
	if err := stream.Send(&rowlockv1.WorkRequest{Hello: hello}); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	resp, err := stream.Recv() // also returns the cause of a failed Send
	if err != nil {
		return nil, err
	}
	welcome := resp.GetWelcome()
	if welcome == nil || welcome.GetTtlSeconds() <= 0 {
		return nil, errors.New("worker: the server did not send a welcome message")
	}
	k.helloTimeouts = 0
	fresh := welcome.GetFresh() || welcome.GetSessionId() != k.session
	k.config.Logger.Info("connected", "session", welcome.GetSessionId(), "node", welcome.GetNodeId(), "fresh", fresh)
	k.session = welcome.GetSessionId()
	k.deadline.welcome(sent, time.Duration(welcome.GetTtlSeconds()*float64(time.Second)))
	k.table.reattach(fresh)
	k.table.connected()
	k.welcome(k.session)
	return resp, nil
}

// handleResponse processes a message from the server.
func (k *link) handleResponse(m *rowlockv1.WorkResponse) {
	k.deadline.received(k.deadline.now())
	k.table.acknowledge(m.GetAcked())
	k.table.refuse(m.GetRefused())
	k.table.revoke(m.GetRevoked())
	k.table.receive(m.GetTasks(), time.Now())
	k.table.stop(m.GetStopping()) // after receive, because a request may refer to a task in this message
	k.table.requestCancellations(m.GetCancelling())
	if m.GetDrain() {
		k.drain()
	}
	if b := m.GetBeat(); b != nil {
		k.deadline.acknowledge(b.GetSequence(), b.GetWantList())
		k.table.confirmed(b.GetSequence())
		if b.GetWantList() {
			k.table.wakeSender()
		}
	}
}

// send sends outcomes, progress and heartbeats until the stream ends. Items that become ready during a Send are batched into the next
// message.
func (k *link) send(stream rowlockv1.WorkerService_WorkClient) {
	var m rowlockv1.WorkRequest
	for {
		select {
		case <-k.wake:
		case <-k.leave:
			m.Reset()
			m.Goodbye = !k.table.hasUnreportedDeath()
			if stream.Send(&m) == nil {
				_ = stream.CloseSend() // Recv reports any error
			}
			return
		case <-stream.Context().Done():
			return
		}
		runtime.Gosched() // handlers that are about to finish join this message
		some := k.table.fill(&m)
		m.Beat = k.beat()
		if !some && m.Beat == nil {
			continue
		}
		if stream.Send(&m) != nil {
			return // Recv reports the error
		}
	}
}

// beat returns the heartbeat to send now, or nil.
func (k *link) beat() *rowlockv1.Beat {
	sequence, list, due := k.deadline.due(k.deadline.now())
	if k.table.needsBeat() {
		if !due {
			sequence, due = k.deadline.extra(k.deadline.now()), true
		}
		k.table.confirmWith(sequence)
	}
	if !due {
		return nil
	}
	b := &rowlockv1.Beat{Sequence: sequence, HasList: list}
	if list {
		b.Digest, b.Held = k.table.list()
	} else {
		b.Digest = k.table.sum()
	}
	return b
}
