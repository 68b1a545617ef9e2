package client

import (
	"log/slog"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Client is a connection to a cluster. It is safe for concurrent use; one Client per process is
// enough.
type Client struct {
	config   Config
	warnings *slog.Logger // Config.Logger, or else the default logger
	pool     *pool
	producer *producer
	waits    *waits
	enqueue  EnqueueFunc // enqueueMany wrapped in the middleware
	tasks    rowlockv1.TaskServiceClient
	workers  rowlockv1.WorkerServiceClient
	queues   rowlockv1.QueueServiceClient
	batches  rowlockv1.BatchServiceClient
	cluster  rowlockv1.ClusterServiceClient

	schedules rowlockv1.ScheduleServiceClient
	watch     rowlockv1.WatchServiceClient
	output    rowlockv1.OutputServiceClient
	journals  rowlockv1.StepServiceClient
}

// New validates the configuration and returns a Client. The Client connects on first use.
func New(config Config) (*Client, error) {
	firstLogger := config.Logger
	if firstLogger == nil {
		firstLogger = slog.Default() //nolint:forbidigo // without a logger, an unreachable server would cause a silent wait
	}
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}
	p, err := newPool(config, firstLogger)
	if err != nil {
		return nil, err
	}
	own := p.withCodec(false)
	full := p.withCodec(true)
	c := &Client{
		config:   config,
		warnings: firstLogger,
		pool:     p,
		tasks:    rowlockv1.NewTaskServiceClient(own),
		workers:  rowlockv1.NewWorkerServiceClient(own),
		queues:   rowlockv1.NewQueueServiceClient(own),
		batches:  rowlockv1.NewBatchServiceClient(full),
		cluster:  rowlockv1.NewClusterServiceClient(p),

		schedules: rowlockv1.NewScheduleServiceClient(full),
		watch:     rowlockv1.NewWatchServiceClient(own),
		output:    rowlockv1.NewOutputServiceClient(own),
		journals:  rowlockv1.NewStepServiceClient(own),
	}
	c.producer = newProducer(config, p)
	c.waits = newWaits(p, c.tasks, c.watch)
	c.enqueue = around(config.Middleware, c.enqueueMany)
	return c, nil
}

// Close closes the connections and waits for background work to stop. Calls in progress fail with
// ErrClosed, or with ErrUnknownOutcome if a server may have received them.
func (c *Client) Close() error {
	c.producer.close()
	return c.pool.close()
}

// Conn returns a connection for the generated stubs in package rowlockv1, for RPCs that Client does
// not wrap. It fails over to the next address when a server is unavailable. Unary RPCs are retried,
// so set request_id on those that change state. Streams are not retried, but the next stream after
// an error uses the next address. Cancelling a stream's context with the cause ErrUnavailable
// counts as such an error.
//
// Config.Codec applies to unary RPCs, and data that it cannot decode is returned as stored. Streams
// always carry data as stored.
func (c *Client) Conn() grpc.ClientConnInterface { return c.pool.withCodec(true) }
