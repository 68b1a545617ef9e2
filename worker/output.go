package worker

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// An attempt may write burstOutput bytes at once. After that, steadyOutput bytes per second are
	// kept.
	burstOutput  = 1 << 20
	steadyOutput = 16 << 10
	// Each attempt buffers the remainder of its burst, but at least its latest lastOutput bytes.
	// allOutput limits the buffers of all concurrent attempts together. When a buffer is full, new
	// output replaces the oldest.
	lastOutput = 64 << 10
	allOutput  = 32 << 20
	// chunkOutput is the maximum size of a chunk. The servers accept twice as much, to allow for
	// encryption overhead.
	chunkOutput = 64 << 10
)

// Output returns a writer for the attempt's log output, which 'rowlock task logs' shows during and
// after the attempt. Writes never block or fail, and are safe for concurrent use. After the first 1
// MiB of an attempt, 16 KiB per second is kept, with a note of how much was dropped.
func (t *RawTask) Output() io.Writer {
	if t.output == nil {
		return io.Discard
	}
	return t.output
}

// SetOutput redirects Output and Logger to w, for tests and middleware.
func (t *RawTask) SetOutput(w io.Writer) { t.output = w }

// Logger returns a logger that writes text lines to Output and to the worker's log. For other
// formats or levels, create your own, as in slog.New(slog.NewJSONHandler(t.Output(), nil)).
func (t *RawTask) Logger() *slog.Logger {
	handlers := []slog.Handler{slog.NewTextHandler(t.Output(), nil)}
	if t.log != nil {
		handlers = append(handlers, t.log.With("task", t.ID, "kind", t.Kind, "attempt", t.Attempt).Handler())
	}
	return slog.New(slog.NewMultiHandler(handlers...))
}

// output buffers the output of one attempt until it is sent.
//
// Lock order: outputSender.mu is never acquired while output.mu is held.
type output struct {
	outputSender *outputSender
	given        *rowlockv1.LeasedTask
	begun        time.Time

	mu       sync.Mutex // guards what follows
	waiting  []byte
	since    time.Time // when the first byte of waiting was written
	dropped  uint64    // the number of bytes that were discarded before waiting
	sequence uint32
	sent     int
	listed   bool // the output is in the sender's pending list
	ended    bool // the handler has returned
}

// Write always accepts all of p. If the buffer is full, it drops the oldest output.
func (o *output) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	o.mu.Lock()
	if o.ended {
		o.mu.Unlock()
		return len(p), nil
	}
	if len(o.waiting) == 0 {
		o.since = time.Now()
	}
	most := min(max(lastOutput, burstOutput-o.sent), o.outputSender.keep)
	kept := p[max(0, len(p)-most):]
	o.dropped += uint64(len(p) - len(kept))
	if len(kept) < len(p) { // the buffered output is older than the dropped part of p
		o.dropped += uint64(len(o.waiting))
		o.waiting = o.waiting[:0]
	}
	o.waiting = append(o.waiting, kept...)
	if len(o.waiting) > most+most/4 { // the slack avoids moving the buffer on every write
		o.cut(len(o.waiting) - most)
	}
	first := !o.listed
	o.listed = true
	o.mu.Unlock()
	if first && !o.outputSender.list(o) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.listed = false
	}
	return len(p), nil
}

// cut drops the first n buffered bytes, and the rest of that line if it is short. The caller holds
// mu.
func (o *output) cut(n int) {
	const short = 1 << 10
	if i := bytes.IndexByte(o.waiting[n:min(len(o.waiting), n+short)], '\n'); i >= 0 {
		n += i + 1
	}
	o.dropped += uint64(n)
	o.waiting = o.waiting[:copy(o.waiting, o.waiting[n:])]
	o.since = time.Now()
}

// end is called when the handler has returned.
func (o *output) end() {
	o.mu.Lock()
	o.ended = true
	waits := o.listed
	o.mu.Unlock()
	if waits {
		signal(o.outputSender.hurry)
	}
}

// take returns the chunks to send now. If the attempt has exceeded its rate limit, take keeps the
// newest output buffered and sets again, so that the caller retries later. The final output of an
// ended attempt is always sent.
func (o *output) take(now time.Time) (chunks []*rowlockv1.OutputChunk, again bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	allowed := burstOutput + int(now.Sub(o.begun).Seconds()*steadyOutput)
	if !o.ended && o.sent+len(o.waiting) > allowed {
		return nil, true
	}
	data := bytes.Clone(o.waiting)
	o.sent += len(data)
	for len(data) > 0 || o.dropped > 0 {
		part := data[:min(len(data), chunkOutput)]
		data = data[len(part):]
		o.sequence++
		chunks = append(chunks, &rowlockv1.OutputChunk{
			TaskId: o.given.GetId(), Queue: o.given.GetQueue(), Token: o.given.GetToken(), Attempt: o.given.GetAttempt(),
			Sequence: o.sequence, At: timestamppb.New(o.since), DroppedBytes: o.dropped, Data: part,
		})
		o.dropped = 0
	}
	o.waiting = o.waiting[:0]
	if o.ended || cap(o.waiting) > 2*lastOutput {
		o.waiting = nil
	}
	o.listed = false
	return chunks, false
}

// lose records that chunks returned by take could not be delivered.
func (o *output) lose(bytes uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropped += bytes
}

// attachOutput connects a task's Output to the servers and its Logger to the worker's log. Call
// done when the handler has returned.
func (w *Worker) attachOutput(l *lease) (done func()) {
	l.task.log = w.config.Logger
	if w.outputSender == nil {
		return func() {}
	}
	o := &output{outputSender: w.outputSender, given: l.given, begun: time.Now()}
	l.task.output = o
	return o.end
}
