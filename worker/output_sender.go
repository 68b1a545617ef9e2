package worker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// gatherOutput is how long output is collected before it is sent. It is short enough for live
	// viewing and long enough to save calls.
	gatherOutput = 200 * time.Millisecond
	// hurriedOutput replaces gatherOutput when an attempt has ended.
	hurriedOutput = 10 * time.Millisecond
	// outputBatchBytes is the approximate size of one call. It is small, so that heartbeats on the
	// same connection are not delayed.
	outputBatchBytes  = 256 << 10
	outputBatchChunks = 500
	// outputSendTimeout limits one call. outputRetryWindow is how long undelivered output is retried.
	outputSendTimeout = 5 * time.Second
	outputRetryWindow = time.Minute
	// disabledTime is how long sending is suspended if the servers do not store output, for example
	// because they are too old.
	disabledTime = time.Minute
	// maxPendingOutputs limits the number of attempts whose output is buffered while no server
	// responds.
	maxPendingOutputs = 10_000
)

// outputSender sends the output of all attempts, one call at a time. Slow or unreachable servers
// never block a handler.
type outputSender struct {
	service rowlockv1.OutputServiceClient
	logger  *slog.Logger
	keep    int           // the buffer limit of each attempt, in bytes
	wake    chan struct{} // signalled when output is pending
	hurry   chan struct{} // signalled when an attempt ends, because a user may be waiting for its output

	batch         outputBatch // the batch that has not been delivered yet
	disabledUntil time.Time   // nothing is sent before this time

	mu      sync.Mutex // guards pending
	pending []*output
}

// outputBatch holds the chunks of one call.
type outputBatch struct {
	chunks []*rowlockv1.OutputChunk
	from   []*output // the source of each chunk
	at     time.Time // when the batch was built
}

// newOutputSender returns the worker's output sender, or nil if Config.NoOutput is set.
func newOutputSender(config Config, service rowlockv1.OutputServiceClient) *outputSender {
	if config.NoOutput {
		return nil
	}
	return &outputSender{
		service: service, logger: config.Logger, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1),
		keep: max(min(burstOutput, allOutput/config.Concurrency), 4<<10),
	}
}

// signal notifies the receiver of c without blocking. If the receiver is not waiting, c's buffer
// keeps the notification.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// list adds outputs to the pending list. It returns false if the list is full.
func (m *outputSender) list(outputs ...*output) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.pending)+len(outputs) > maxPendingOutputs {
		return false
	}
	m.pending = append(m.pending, outputs...)
	if len(m.pending) > 0 {
		signal(m.wake)
	}
	return true
}

// run sends output until ctx is done, and then flushes the remainder.
func (m *outputSender) run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-m.wake:
			m.gather(ctx)
			m.send(ctx)
		case <-ctx.Done():
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTime)
	defer cancel()
	m.send(last)
}

// gather waits briefly for more output to accumulate.
func (m *outputSender) gather(ctx context.Context) {
	pause := time.NewTimer(gatherOutput)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-ctx.Done():
	case <-m.hurry:
		pause.Reset(hurriedOutput)
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
	}
}

// send sends all pending output that the rate limits allow.
func (m *outputSender) send(ctx context.Context) {
	for len(m.batch.chunks) > 0 || m.fill(time.Now()) {
		if time.Now().Before(m.disabledUntil) {
			m.discard()
			continue
		}
		call, cancel := context.WithTimeout(ctx, outputSendTimeout)
		err := guarded(func() error {
			// Ignore refusals in the response: a refused lease has no further output to deliver.
			_, err := m.service.WriteOutput(call, &rowlockv1.WriteOutputRequest{Chunks: m.batch.chunks})
			return err
		})
		cancel()
		switch {
		case err == nil:
			m.batch = outputBatch{}
		case isTransient(err) && time.Since(m.batch.at) < outputRetryWindow:
			signal(m.wake)
			return
		case isTransient(err):
			m.discard()
		default:
			m.disabledUntil = time.Now().Add(disabledTime)
			m.logger.Debug("the servers are not storing task output", "error", err)
			m.discard()
		}
	}
}

// isTransient reports whether the same call may succeed later.
func isTransient(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded || e.Code == codes.ResourceExhausted || e.Code == codes.Canceled
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnknownOutcome)
}

// discard drops the current batch. Readers will see how many bytes are missing.
func (m *outputSender) discard() {
	for i, c := range m.batch.chunks {
		m.batch.from[i].lose(uint64(len(c.GetData())) + c.GetDroppedBytes())
	}
	m.batch = outputBatch{}
}

// fill builds a batch from the pending outputs, and reports whether it contains any chunks.
func (m *outputSender) fill(now time.Time) bool {
	m.mu.Lock()
	pending := m.pending
	m.pending = nil
	m.mu.Unlock()
	m.batch = outputBatch{at: now}
	var later []*output
	for size := 0; len(pending) > 0 && size < outputBatchBytes && len(m.batch.chunks) < outputBatchChunks; pending = pending[1:] {
		chunks, again := pending[0].take(now)
		if again {
			later = append(later, pending[0])
		}
		for _, c := range chunks {
			size += len(c.GetData())
			m.batch.chunks = append(m.batch.chunks, c)
			m.batch.from = append(m.batch.from, pending[0])
		}
	}
	m.list(append(later, pending...)...)
	return len(m.batch.chunks) > 0
}
