package task

import (
	"cmp"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file declares the commands of batches and their encoding in the log. batch.go applies them.
//
// A batch is a set of tasks whose outcomes are counted together, so that work can follow once all
// of them have ended. That work is a callback: a task that the batch stores, and enqueues at most
// once. A batch is used in three steps:
//
//  1. CreateBatch opens it and stores its callbacks.
//  2. Any number of Enqueue commands add tasks, which name it in NewTask.Batch.
//  3. CloseBatch says that the client has added all tasks. Until then, the batch cannot tell
//     whether it is complete. CancelBatch instead closes it and cancels the remaining work.
//
// Each command returns a Result. Items and codes in the comments below refer to that result.

// CallbackKind says when a callback of a batch is enqueued.
type CallbackKind uint8

// The kinds. Their numbers are part of the on-disk formats. Callbacks that are due together are
// enqueued in this order.
const (
	// CallbackSuccess is enqueued when the batch is closed and all its tasks have completed.
	CallbackSuccess CallbackKind = iota
	// CallbackDeath is enqueued when the first task becomes a dead letter (fails with no retry
	// left), even if the batch is still open.
	CallbackDeath
	// CallbackComplete is enqueued when the batch is closed and all its tasks have ended, with any
	// outcome.
	CallbackComplete

	callbackKinds // the number of kinds
)

var callbackNames = [callbackKinds]string{"on_success", "on_death", "on_complete"}

// String returns the name that users see.
func (k CallbackKind) String() string {
	if k < callbackKinds {
		return callbackNames[k]
	}
	return "invalid"
}

// CreateBatch creates a batch. Items[0].ID is its ID.
//
// The code is Invalid if a callback has a batch or dependencies, the callbacks exceed
// MaxBatchCallbackBytes, or IdleTimeout is out of range.
type CreateBatch struct {
	Name string
	// IdleTimeout closes an open batch that has had no waiting, running or new tasks for this long.
	// The maximum is MaxBatchIdle, and 0 means DefaultBatchIdle.
	IdleTimeout Duration
	// Callbacks is indexed by CallbackKind. An element is nil if there is no such callback.
	Callbacks [callbackKinds]*NewTask
	// Owner is optional. It requires the feature level LevelBatchOwner; see level.go.
	Owner *BatchOwner
	// CreatedBy is the task whose handler creates the batch, or 0. It requires levelBatchOutcome.
	CreatedBy ID
	// ClaimedBy takes the place of CreatedBy if the caller may not run that task. It only decides which
	// holders of unique keys count (batch_holder.go), and requires LevelBatchCreator.
	ClaimedBy ID

	follows LeaseRef // lease of the task that creates the batch, for quotas; not encoded
}

// CloseBatch closes a batch to new tasks. Items[0].ID is its ID. Only a closed batch enqueues its
// on_success and on_complete callbacks.
type CloseBatch struct{ ID ID }

// CancelBatch closes a batch and cancels its waiting and running tasks. Dead letters are kept. A
// batch may be too large to cancel in one log entry, so the following Tick commands do the
// work. Items[0].ID is the batch's ID, and Items[0].Other is the number of tasks to cancel. A
// batch that has ended is cancelled only if it has failed.
type CancelBatch struct{ ID ID }

// Default and maximum idle timeouts of an open batch. The client of a batch that is idle for this
// long has probably gone and will never close it.
const (
	DefaultBatchIdle Duration = 7 * 24 * 3600 * second
	MaxBatchIdle     Duration = 366 * 24 * 3600 * second
)

// encode writes Name and IdleTimeout, and then, for each CallbackKind, a boolean that says whether
// a task follows. Owner, CreatedBy and ClaimedBy come last, and only as far as they are set, so that
// versions that do not know the fields can read a command without them.
func (c *CreateBatch) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Name)
	b = wire.AppendInt(b, c.IdleTimeout)
	for _, t := range c.Callbacks {
		b = wire.AppendBool(b, t != nil)
		if t != nil {
			b = t.append(b)
		}
	}
	if !c.Owner.isZero() || c.CreatedBy != 0 || c.ClaimedBy != 0 {
		b = cmp.Or(c.Owner, &BatchOwner{}).append(b)
	}
	if c.CreatedBy != 0 || c.ClaimedBy != 0 {
		b = wire.AppendUint(b, uint64(c.CreatedBy))
	}
	if c.ClaimedBy != 0 {
		b = wire.AppendUint(b, uint64(c.ClaimedBy))
	}
	return b
}

func (c *CreateBatch) decode(r *reader) {
	c.Name = r.Text()
	c.IdleTimeout = r.Int()
	for i := range c.Callbacks {
		if r.Bool() {
			c.Callbacks[i] = new(NewTask)
			c.Callbacks[i].read(r)
		}
	}
	if r.Len() == 0 {
		return
	}

	c.Owner = readBatchOwner(r)
	isLastSet := c.Owner != nil
	for _, id := range []*ID{&c.CreatedBy, &c.ClaimedBy} {
		if r.Len() > 0 {
			*id = ID(r.Uint())
			isLastSet = *id != 0
		}
	}
	if !isLastSet { // an absent last field is never encoded
		r.Fail()
	}
}

func (c *CloseBatch) encode(b []byte) []byte { return wire.AppendUint(b, uint64(c.ID)) }
func (c *CloseBatch) decode(r *reader)       { c.ID = ID(r.Uint()) }

func (c *CancelBatch) encode(b []byte) []byte { return wire.AppendUint(b, uint64(c.ID)) }
func (c *CancelBatch) decode(r *reader)       { c.ID = ID(r.Uint()) }

// BatchOwner identifies the creator of a batch. The machine only stores it; the API uses it to
// authorize requests. The zero value means that the batch has no owner.
type BatchOwner struct {
	Name   string   // the name of the creator's access token
	Queues []string // the queue patterns on which the creator may enqueue
}

// isZero reports whether there is no owner: o is nil or empty.
func (o *BatchOwner) isZero() bool {
	return o == nil || (o.Name == "" && len(o.Queues) == 0)
}

// clone returns a copy that does not alias the input that o was decoded from, or nil if there is no
// owner.
func (o *BatchOwner) clone() *BatchOwner {
	if o.isZero() {
		return nil
	}
	return &BatchOwner{Name: strings.Clone(o.Name), Queues: cloneNames(o.Queues)}
}

// size estimates the owner's memory in bytes.
func (o *BatchOwner) size() int {
	if o == nil {
		return 0
	}
	return len(o.Name) + namesSize(o.Queues)
}

// append encodes an owner.
func (o *BatchOwner) append(b []byte) []byte {
	b = wire.AppendBytes(b, o.Name)
	return wire.AppendNames(b, o.Queues)
}

// readBatchOwner decodes the output of BatchOwner.append. It returns nil for the zero value. The
// strings alias the reader's input.
func readBatchOwner(r *reader) *BatchOwner {
	o := &BatchOwner{
		Name:   r.Text(),
		Queues: r.Names(),
	}
	if o.isZero() {
		return nil
	}
	return o
}
