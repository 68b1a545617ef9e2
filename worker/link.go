package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// helloTime is how long a reachable server has to respond to a Hello. The limit doubles
	// after each timeout, up to 40 seconds. Otherwise all workers of a busy server would keep
	// restarting their handshakes.
	helloTime         = 5 * time.Second
	maxHelloDoublings = 3

	// The pause between connection attempts doubles from firstReconnect. A cluster elects a new
	// leader within seconds, and a long pause would prolong the outage. Pauses are therefore
	// capped at soonReconnect for the first soonAttempts attempts, and at maxReconnect
	// afterwards. With jitter, the first phase lasts about 45 × 250 ms × 3/4, or eight seconds.
	firstReconnect = 20 * time.Millisecond
	soonReconnect  = 250 * time.Millisecond
	soonAttempts   = 45
	maxReconnect   = 2 * time.Second

	// reasonMoved is the reason in the error with which the client ends a stream in order to
	// connect to the leader.
	reasonMoved = "moved_to_leader"
)

// link keeps the worker connected, and resumes the session if the servers still have it.
//
// Invariant: there is at most one stream. Its goroutines have returned before the next one opens.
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

	// Owned by the goroutine that calls run.
	session       uint64 // 0 until the first Welcome
	helloTimeouts int    // the number of consecutive Hellos that timed out
}

// errNoResponse is the cause with which an unresponsive stream is cancelled. It makes the
// client try the next address.
var errNoResponse = fmt.Errorf("%w: no response to a heartbeat", client.ErrUnavailable)

// run connects and reconnects until ctx is done or the worker has said goodbye. It returns an
// error if the client is closed, or if the servers reject the worker before its first session.
func (k *link) run(ctx context.Context) error {
	for attempt := 0; ; attempt++ {
		welcomed, err := k.connect(ctx)
		if ctx.Err() != nil || k.leaving() {
			return nil //nolint:nilerr // the stream was ended deliberately
		}
		rejected := k.session == 0 && isFinal(err)
		if rejected || errors.Is(err, client.ErrClosed) {
			return fmt.Errorf("worker: %w", err)
		}

		if welcomed {
			attempt = 0
			if asMoved(err) != nil {
				continue // the leader is known, so there is nothing to wait for
			}
		}

		pause := max(reconnectPause(attempt), requestedPause(err))
		if shouldLogAttempt(attempt) {
			k.config.Logger.Warn("no connection to the servers",
				"lost", welcomed,
				"attempt", attempt+1,
				"error", err,
				"retry_ms", pause.Milliseconds())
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

// shouldLogAttempt reports whether a failed connection attempt is logged. The worker retries
// several times a second to keep failovers short, so it logs the first attempts, then every
// power of two, and finally every 64th.
func shouldLogAttempt(attempt int) bool {
	const seldom = 64
	if attempt >= seldom {
		return attempt%seldom == 0
	}
	return attempt&(attempt-1) == 0 // zero or a power of two
}

// leaving reports whether the link has been told to say goodbye.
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

// reconnectPause returns an exponential backoff. Its upper half is random, so that workers that
// were disconnected together do not reconnect together.
func reconnectPause(attempt int) time.Duration {
	limit := soonReconnect
	if attempt >= soonAttempts {
		limit = maxReconnect
	}
	doublings := min(attempt, 20) // far beyond either limit, but without overflow
	pause := min(firstReconnect<<doublings, limit)
	return pause/2 + rand.N(pause/2+1)
}

// requestedPause returns the delay that a server requested when it rejected the worker, plus
// jitter.
func requestedPause(err error) time.Duration {
	var e *client.Error
	if !errors.As(err, &e) || e.RetryAfter <= 0 {
		return 0
	}
	return e.RetryAfter + rand.N(e.RetryAfter)
}

// guarded calls f and converts a panic to an error. Interceptors and credentials are the
// program's code, but run on the worker's goroutines.
func guarded(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return f()
}

// connect opens a stream and serves it until it ends. It reports whether a server welcomed the
// worker.
func (k *link) connect(ctx context.Context) (welcomed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var stream rowlockv1.WorkerService_WorkClient
	var first *rowlockv1.WorkResponse
	err = guarded(func() (err error) {
		stream, err = k.service.Work(ctx)
		if err != nil {
			return err
		}
		first, err = k.hello(stream, cancel)
		return err
	})
	if err != nil {
		if errors.Is(context.Cause(ctx), errNoResponse) {
			k.helloTimeouts++
		}
		return false, err
	}

	if err := asMoved(context.Cause(stream.Context())); err != nil {
		return true, err
	}
	return true, k.serve(ctx, cancel, stream, first)
}

// serve handles resp and all later responses, while one goroutine sends and another watches for
// a silent server. It returns the reason that the stream ended.
func (k *link) serve(
	ctx context.Context,
	cancel context.CancelCauseFunc,
	stream rowlockv1.WorkerService_WorkClient,
	resp *rowlockv1.WorkResponse,
) error {
	var background sync.WaitGroup
	background.Go(func() {
		err := guarded(func() error {
			k.send(stream)
			return nil
		})
		if err != nil {
			cancel(err)
		}
	})
	background.Go(func() { k.watch(ctx, cancel) })

	var err error
	for err == nil {
		k.handleResponse(resp)
		err = guarded(func() (err error) {
			resp, err = stream.Recv()
			return err
		})
	}
	cancel(nil)
	background.Wait()

	// If one of the goroutines cancelled the stream, its reason says more than Recv's error.
	cause := context.Cause(ctx)
	_, panicked := errors.AsType[*PanicError](cause)
	if panicked || errors.Is(cause, errNoResponse) {
		return cause
	}
	return err
}

// asMoved returns the error in err's chain with which the client ended a stream in order to
// connect to the leader, or nil if there is none.
func asMoved(err error) error {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == reasonMoved {
		return e
	}
	return nil
}

// hello opens or resumes the session, and returns the server's first response.
func (k *link) hello(
	stream rowlockv1.WorkerService_WorkClient, cancel context.CancelCauseFunc,
) (*rowlockv1.WorkResponse, error) {
	timeout := helloTime << min(k.helloTimeouts, maxHelloDoublings)
	timer := time.AfterFunc(timeout, func() { cancel(errNoResponse) })
	defer timer.Stop()

	hello := &rowlockv1.Hello{Worker: k.info, SessionId: k.session}
	if k.session != 0 {
		_, hello.Held = k.table.list()
	}
	sent := k.deadline.now()
	err := stream.Send(&rowlockv1.WorkRequest{Hello: hello})
	if err != nil && !errors.Is(err, io.EOF) {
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

	session := welcome.GetSessionId()
	fresh := welcome.GetFresh() || session != k.session
	ttl := time.Duration(welcome.GetTtlSeconds() * float64(time.Second))
	k.config.Logger.Info("connected",
		"session", session, "node", welcome.GetNodeId(), "fresh", fresh)

	k.helloTimeouts = 0
	k.session = session
	k.deadline.welcome(sent, ttl)
	k.table.reattach(fresh)
	k.table.connected()
	k.welcome(session)
	return resp, nil
}

// handleResponse processes a message from the server.
func (k *link) handleResponse(resp *rowlockv1.WorkResponse) {
	k.deadline.received(k.deadline.now())

	k.table.acknowledge(resp.GetAcked())
	k.table.refuse(resp.GetRefused())
	k.table.revoke(resp.GetRevoked())
	k.table.receive(resp.GetTasks(), time.Now())

	// These come after receive, because they may refer to a task in this message.
	k.table.stop(resp.GetStopping())
	k.table.requestCancellations(resp.GetCancelling())

	if resp.GetDrain() {
		k.drain()
	}
	if beat := resp.GetBeat(); beat != nil {
		k.deadline.acknowledge(beat.GetSequence(), beat.GetWantList())
		k.table.confirmed(beat.GetSequence())
		if beat.GetWantList() {
			k.table.wakeSender()
		}
	}
}

// send sends outcomes, progress and heartbeats until the stream ends. Items that become ready
// during a Send are batched into the next message.
func (k *link) send(stream rowlockv1.WorkerService_WorkClient) {
	var req rowlockv1.WorkRequest // reused for every message
	for {
		select {
		case <-k.wake:
		case <-k.leave:
			req.Reset()
			req.Goodbye = !k.table.hasUnreportedDeath()
			if err := stream.Send(&req); err == nil {
				_ = stream.CloseSend() // Recv reports any error
			}
			return
		case <-stream.Context().Done():
			return
		}

		runtime.Gosched() // handlers that are about to finish join this message
		hasItems := k.table.fill(&req)
		req.Beat = k.beat()
		if !hasItems && req.Beat == nil {
			continue
		}
		if err := stream.Send(&req); err != nil {
			return // Recv reports the error
		}
	}
}

// beat returns the heartbeat to send now, or nil.
func (k *link) beat() *rowlockv1.Beat {
	sequence, withList, due := k.deadline.due(k.deadline.now())

	// The response to a heartbeat confirms the starts that were sent up to then. A handler that
	// waits for that gets an extra heartbeat.
	if k.table.needsBeat() {
		if !due {
			sequence = k.deadline.extra(k.deadline.now())
			due = true
		}
		k.table.confirmWith(sequence)
	}
	if !due {
		return nil
	}

	beat := &rowlockv1.Beat{Sequence: sequence, HasList: withList}
	if withList {
		beat.Digest, beat.Held = k.table.list()
	} else {
		beat.Digest = k.table.sum()
	}
	return beat
}
