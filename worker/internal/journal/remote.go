package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	maxInFlight = 2
	// A request has up to maxRequestWrites writes. It exceeds maxRequestBytes only if it has one
	// write.
	maxRequestWrites = 1_000
	maxRequestBytes  = 1 << 20
	// retryPause follows a request for which the client has exhausted its own retries.
	retryPause = 250 * time.Millisecond
)

// Remote is the Store of a cluster. It coalesces the writes of all of a worker's tasks: a write is
// sent at once unless maxInFlight requests are in progress, and otherwise joins the next request.
type Remote struct {
	steps   pb.StepServiceClient
	tasks   pb.TaskServiceClient
	ctx     context.Context // the context of all requests
	cancel  context.CancelFunc
	senders sync.WaitGroup

	mu       sync.Mutex // guards what follows, and the calls
	queue    []queued
	inFlight int
}

// call is one call of Write.
type call struct {
	ctx     context.Context
	results []*pb.JournalWriteResult
	err     error
	left    int
	done    chan struct{} // closed when left is 0
}

type queued struct {
	call  *call
	index int
	write *pb.JournalWrite
	size  int
}

// NewRemote returns a Remote, which must be closed.
func NewRemote(conn grpc.ClientConnInterface) *Remote {
	r := &Remote{steps: pb.NewStepServiceClient(conn), tasks: pb.NewTaskServiceClient(conn)}
	r.ctx, r.cancel = context.WithCancel(client.AsStored(context.Background()))
	return r
}

// Close abandons the requests in progress.
func (r *Remote) Close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.senders.Wait()
}

// Write implements Store.
func (r *Remote) Write(ctx context.Context, writes []*pb.JournalWrite) ([]*pb.JournalWriteResult, error) {
	c := &call{ctx: ctx, results: make([]*pb.JournalWriteResult, len(writes)), left: len(writes), done: make(chan struct{})}
	r.mu.Lock()
	if r.ctx.Err() != nil {
		r.mu.Unlock()
		return nil, client.ErrClosed
	}
	for i, w := range writes {
		r.queue = append(r.queue, queued{c, i, w, proto.Size(w)})
	}
	if r.inFlight < maxInFlight {
		r.inFlight++
		r.senders.Go(r.drain)
	}
	r.mu.Unlock()
	select {
	case <-c.done:
		return c.results, c.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// drain sends requests until the queue is empty.
func (r *Remote) drain() {
	for batch := r.take(); len(batch) > 0; batch = r.take() {
		r.send(batch)
	}
}

// take returns the writes of the next request. If there are none, the sender must end.
func (r *Remote) take() []queued {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	size := 0
	for ; n < min(len(r.queue), maxRequestWrites); n++ {
		size += r.queue[n].size
		if size > maxRequestBytes && n > 0 {
			break
		}
	}
	batch := r.queue[:n:n]
	r.queue = r.queue[n:]
	if len(r.queue) == 0 {
		r.queue = nil
	}
	if n == 0 {
		r.inFlight--
	}
	return batch
}

// send retries a request while any of its attempts is running. Journal writes are idempotent.
func (r *Remote) send(batch []queued) {
	for len(batch) > 0 {
		req := &pb.WriteJournalRequest{Writes: make([]*pb.JournalWrite, len(batch))}
		for i, q := range batch {
			req.Writes[i] = q.write
		}
		resp, err := r.steps.WriteJournal(r.ctx, req)
		switch {
		case err == nil && len(resp.GetResults()) != len(batch):
			err = fmt.Errorf("the server returned %d results for %d writes", len(resp.GetResults()), len(batch))
		case transient(err) && pause(r.ctx):
			batch = slices.DeleteFunc(batch, func(q queued) bool { return q.call.ctx.Err() != nil })
			continue
		case len(batch) > 1 && divisible(err):
			r.send(batch[:len(batch)/2])
			batch = batch[len(batch)/2:]
			continue
		}
		batch = r.complete(batch, resp.GetResults(), err)
		if len(batch) > 0 && !pause(r.ctx) {
			r.complete(batch, nil, client.ErrClosed)
			return
		}
	}
}

// complete delivers the results of a request, and returns the writes that the server asked to repeat.
func (r *Remote) complete(batch []queued, results []*pb.JournalWriteResult, err error) (repeat []queued) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, q := range batch {
		switch {
		case err != nil:
			q.call.err = err
		case errors.Is(refusalOf(results[i]), client.ErrUnavailable) && q.call.ctx.Err() == nil:
			repeat = append(repeat, q)
			continue
		default:
			q.call.results[q.index] = results[i]
		}
		q.call.left--
		if q.call.left == 0 {
			close(q.call.done)
		}
	}
	return repeat
}

func reasonOf(err error) string {
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return refusal.Reason
	}
	return ""
}

// transient reports whether the servers may accept the same request soon.
func transient(err error) bool {
	if reason := reasonOf(err); err == nil || reason == protocol.ReasonFeatureLevel || reason == "too_large" {
		return false
	}
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded)
}

// divisible reports whether a request may have been refused for its size or for one write, which
// must not fail the other tasks.
func divisible(err error) bool {
	return errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrDenied) || reasonOf(err) == "too_large"
}

// pause waits before a retry, and reports whether ctx is still live.
func pause(ctx context.Context) bool {
	select {
	case <-time.After(retryPause):
		return true
	case <-ctx.Done():
		return false
	}
}

// Read implements Store.
func (r *Remote) Read(ctx context.Context, req *pb.ReadJournalRequest) (*pb.Journal, error) {
	for {
		resp, err := r.steps.ReadJournal(client.AsStored(ctx), req)
		if !transient(err) || !pause(ctx) {
			return resp.GetJournal(), err
		}
	}
}

// Result implements Store.
func (r *Remote) Result(ctx context.Context, taskID string) ([]byte, error) {
	for {
		resp, err := r.tasks.GetTask(client.AsStored(ctx), &pb.GetTaskRequest{Id: taskID})
		if resp.GetTask().GetRedacted() {
			return nil, fmt.Errorf("%w: the worker's token needs the reader role on queue %q", client.ErrDenied, resp.GetTask().GetQueue())
		}
		if !transient(err) || !pause(ctx) {
			return resp.GetTask().GetResult(), err
		}
	}
}
