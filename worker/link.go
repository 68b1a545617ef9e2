package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file is the worker's side of the Work stream, the bidirectional gRPC stream on which it
// receives tasks and reports their outcomes.
//
// Tasks are leased to a session: the worker's registration with the servers, which lasts until its
// heartbeats stop for a TTL. A session outlives its streams, so handlers keep running while the
// worker reconnects. Each stream has three phases:
//
//  1. Handshake (hello). The worker sends a Hello, with its session and leases if it has any. The
//     server responds with a Welcome, which resumes that session or opens a fresh one.
//  2. Exchange (serve). One goroutine applies the server's messages to the lease table
//     (handleResponse). A second sends outcomes and heartbeats (send). A third cancels the stream
//     if heartbeats get no response (watch, in session_deadline.go).
//  3. End. A worker that shuts down sends a goodbye message, which closes the session. If the
//     stream fails instead, run opens another after a pause (link_backoff.go).

const (
	// helloTime is how long a reachable server has to respond to a Hello. The limit doubles
	// after each timeout, up to 40 seconds. Otherwise all workers of a busy server would keep
	// restarting their handshakes.
	helloTime         = 5 * time.Second
	maxHelloDoublings = 3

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
	info     *rowlockv1.WorkerInfo // describes the worker in each Hello
	table    *leaseTable           // the worker's leases; shared with the handler goroutines
	deadline *sessionDeadline      // when heartbeats are due, and when the session expires

	// Signals from the Worker.
	wake  <-chan struct{} // signalled when there is something to send
	leave <-chan struct{} // closed to request the goodbye message

	// Callbacks to the Worker, on the goroutine that calls run.
	onWelcome func(session uint64) // called after each Welcome message
	onDrain   func()               // called when an operator drains the worker; may repeat

	// Owned by the goroutine that calls run.
	session       uint64 // 0 until the first Welcome
	helloTimeouts int    // the number of consecutive Hellos that timed out
}

// errNoResponse is the cause with which an unresponsive stream is cancelled. It makes the
// client try the next address.
var errNoResponse = fmt.Errorf("%w: no response to a heartbeat", client.ErrUnavailable)

// run connects and reconnects until ctx is done or the worker is leaving. It returns an
// error if the client is closed, or if the servers reject the worker before its first session.
func (k *link) run(ctx context.Context) error {
	for attempt := 0; ; attempt++ {
		welcomed, err := k.connect(ctx)
		if ctx.Err() != nil || k.leaving() {
			return nil //nolint:nilerr // the stream was ended deliberately
		}
		rejected := k.session == 0 && isPermanentRejection(err)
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

// leaving reports whether the Worker has asked the link to close the session.
func (k *link) leaving() bool {
	select {
	case <-k.leave:
		return true
	default:
		return false
	}
}

// isPermanentRejection reports whether err means that the servers will never accept this worker.
func isPermanentRejection(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == protocol.ReasonOldCluster {
		return true
	}
	return errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrDenied)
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

	// The client may already have ended this stream in order to connect to the leader.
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

	// If one of the goroutines cancelled the stream, its cause is more specific than Recv's error.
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

// hello opens or resumes the session, and returns the server's first response. It calls cancel
// if that response does not arrive in time.
func (k *link) hello(
	stream rowlockv1.WorkerService_WorkClient, cancel context.CancelCauseFunc,
) (*rowlockv1.WorkResponse, error) {
	timeout := helloTime << min(k.helloTimeouts, maxHelloDoublings)
	timer := time.AfterFunc(timeout, func() { cancel(errNoResponse) })
	defer timer.Stop()

	hello := &rowlockv1.Hello{Worker: k.info, SessionId: k.session}
	if k.session != 0 {
		_, hello.Held = k.table.heldLeases()
	}
	sent := k.deadline.now() // counting from here, the TTL expires before it does on the servers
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
	fresh := welcome.GetFresh() || session != k.session // no earlier session was resumed
	ttl := time.Duration(welcome.GetTtlSeconds() * float64(time.Second))
	k.config.Logger.Info("connected",
		"session", session, "node", welcome.GetNodeId(), "fresh", fresh)

	k.helloTimeouts = 0
	k.session = session
	k.deadline.welcome(sent, ttl)
	k.table.reattach(fresh)
	k.table.countConnect()
	k.onWelcome(session)
	return resp, nil
}

// handleResponse applies a message from the server. One message can carry any combination of
// responses to outcomes, revoked leases, new tasks, requests to stop and a heartbeat response.
func (k *link) handleResponse(resp *rowlockv1.WorkResponse) {
	k.deadline.received(k.deadline.now())

	k.table.acknowledge(resp.GetAcked())
	k.table.handleRefusals(resp.GetRefused())
	k.table.revoke(resp.GetRevoked())
	k.table.receive(resp.GetTasks(), time.Now())

	// These come after receive, because they may refer to a task in this message.
	k.table.stop(resp.GetStopping())
	k.table.requestCancellations(resp.GetCancelling())

	if resp.GetDrain() {
		k.onDrain()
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
	steps := stepReporter{table: k.table}
	for {
		select {
		case <-k.wake:
		case <-k.leave:
			// A goodbye releases the remaining tasks to other workers. If one of them must not run
			// again (lost_contact.go), leave the session to expire instead.
			req.Reset()
			req.Goodbye = !k.table.hasUnreportedDeath()
			if err := stream.Send(&req); err == nil {
				_ = stream.CloseSend() // Recv reports any error
			}
			return
		case <-stream.Context().Done():
			return
		}

		runtime.Gosched() // let finishing handlers add their outcomes to this message
		hasItems := k.table.fill(&req)
		req.Beat = k.nextHeartbeat(&steps)
		if !hasItems && req.Beat == nil {
			continue
		}
		if err := stream.Send(&req); err != nil {
			return // Recv reports the error
		}
	}
}

// nextHeartbeat returns the heartbeat to send now and records it as sent, or returns nil if none is
// needed. It must be called after leaseTable.fill, for the same message.
//
// A heartbeat carries a digest of the worker's leases. If the leader's digest differs, it asks for
// the full list, which the next scheduled heartbeat includes.
func (k *link) nextHeartbeat(steps *stepReporter) *rowlockv1.Beat {
	sequence, withList, due := k.deadline.due(k.deadline.now())

	// Scheduled heartbeats are too rare to show when a step starts or ends (running_steps.go).
	running, stepsChanged := steps.changes(time.Now())
	if stepsChanged && !due {
		sequence = k.deadline.extra(k.deadline.now())
		due = true
	}

	// Some handlers wait until the leader knows that their task has started (confirm.go). The
	// response to a heartbeat proves that, so add one to this message even if none is due.
	if k.table.needsBeat() {
		if !due {
			sequence = k.deadline.extra(k.deadline.now())
			due = true
		}
		needsList := k.table.confirmWith(sequence)
		withList = withList || needsList
	}
	if !due {
		return nil
	}

	beat := &rowlockv1.Beat{
		Sequence:        sequence,
		HasList:         withList,
		RunningSteps:    running,
		HasRunningSteps: stepsChanged,
	}
	if withList {
		beat.Digest, beat.Held = k.table.heldLeases()
	} else {
		beat.Digest = k.table.heldDigest()
	}
	return beat
}
