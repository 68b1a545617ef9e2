package loadgen

import "context"

// The default numbers of producers in the modes that only enqueue.
const (
	batchProducers  = 4
	singleProducers = 64
)

// enqueue measures batched enqueues.
func (b *bench) enqueue(ctx context.Context) (err error) {
	b.report.EnqueuePerS, err = b.produce(ctx, or(b.Producers, batchProducers), b.Batch)
	return err
}

// enqueueSingle measures concurrent callers that each enqueue one task at a time, like the handlers
// of a web server.
func (b *bench) enqueueSingle(ctx context.Context) (err error) {
	b.report.EnqueueSinglePerS, err = b.produce(ctx, or(b.Producers, singleProducers), 1)
	return err
}
