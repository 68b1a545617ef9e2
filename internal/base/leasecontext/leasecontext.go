// Package leasecontext carries a running task's lease in a context, from the worker to the client.
package leasecontext

import "context"

// Lease identifies an attempt of a task.
type Lease struct {
	TaskID  string
	Token   uint64
	BatchID string // empty if the task is in no batch, or its batch is not known
}

type key struct{}

// With returns a context that has the lease.
func With(ctx context.Context, lease Lease) context.Context {
	return context.WithValue(ctx, key{}, lease)
}

// From returns the context's lease, and whether it has one.
func From(ctx context.Context) (Lease, bool) {
	lease, ok := ctx.Value(key{}).(Lease)
	return lease, ok
}
