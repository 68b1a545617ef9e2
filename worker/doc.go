// Package worker runs handlers for tasks.
//
//	w, err := worker.New(c, worker.Config{Queues: map[string]int{"mail": 1}, Concurrency: 16})
//	...
//	worker.Handle(w, func(ctx context.Context, t *worker.Task[SendEmail]) error {
//		return smtp.Send(ctx, t.Args.To)
//	})
//	err = w.Run(ctx)
//
// # Outcomes
//
// A handler that returns nil completes its task. After an error, the servers retry the task with
// backoff until it runs out of attempts and is dead-lettered. Permanent dead-letters it
// immediately. Snooze postpones it without counting an attempt, and HoldKey also holds the other
// tasks of its fair key. A panic is a failure.
// Combine lets many handlers share one call, such as a bulk insert.
// With package steps, a handler can also record its progress and suspend the task until a time, a
// signal or the end of its children.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// # Leases
//
// A dispatched task is leased to the worker's session, which stays alive while the worker's
// heartbeats reach the servers. When the lease ends, the handler's context is cancelled with the
// cause ErrLeaseLost, ErrCancelled, ErrTimeout or ErrShutdown. Tasks run at least once: a handler
// that is partitioned from the servers may still be running when another worker starts the task.
// Make side effects idempotent, or guard them with the fencing token from Fence, which increases
// with every lease.
//
// # Protocol
//
// A Worker uses one stream to a server. It sends capacity, outcomes and heartbeats, and receives
// tasks and acknowledgments. It tracks each lease until the outcome is acknowledged. Outcomes that
// become ready while a message is being sent are batched into the next message; no timer delays
// them. After a lost connection, the worker resumes its session, on the next address if necessary,
// and resends unacknowledged outcomes.
package worker
