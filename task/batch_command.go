package task

import (
	"slices"
	"strings"
)

// CallbackKind says when a callback of a batch is enqueued.
type CallbackKind uint8

// The kinds. Their numbers are part of the on-disk formats. Callbacks that are due together are enqueued in this order.
const (
	// CallbackSuccess is enqueued when the batch is closed and all its tasks have completed.
	CallbackSuccess CallbackKind = iota
	// CallbackDeath is enqueued at the first dead letter, even if the batch is still open.
	CallbackDeath
	// CallbackComplete is enqueued when the batch is closed and all its tasks have ended, with any outcome.
	CallbackComplete

	callbackKinds
)

var callbackNames = [callbackKinds]string{"on_success", "on_death", "on_complete"}

// String returns the name that users see.
func (k CallbackKind) String() string {
	if k < callbackKinds {
		return callbackNames[k]
	}
	return "invalid"
}

// CreateBatch creates a batch. Items[0].ID is its ID. Callbacks is indexed by CallbackKind, and its elements may be nil.
//
// The code is Invalid if a callback has a batch or dependencies, the callbacks exceed MaxBatchCallbackBytes, or IdleTimeout is out of
// range.
type CreateBatch struct {
	Name string
	// IdleTimeout closes an open batch that has had no waiting, running or new tasks for this long. The maximum is MaxBatchIdle, and 0
	// means DefaultBatchIdle.
	IdleTimeout Duration
	Callbacks   [callbackKinds]*NewTask
	// Owner is optional and requires LevelBatchOwner.
	Owner *BatchOwner

	follows LeaseRef // not encoded; see Follow
}

// CloseBatch closes a batch to new tasks: Items[0] = {ID}. Only a closed batch enqueues its on_success and on_complete callbacks.
type CloseBatch struct{ ID ID }

// CancelBatch closes a batch and has the following Ticks cancel its waiting and running tasks: Items[0] = {ID, Other: their number}. Dead
// letters are kept.
type CancelBatch struct{ ID ID }

// Default and maximum idle timeouts of an open batch. The client of a batch that is idle for this long has probably gone and will never
// close it.
const (
	DefaultBatchIdle Duration = 7 * 24 * 3600 * second
	MaxBatchIdle     Duration = 366 * 24 * 3600 * second
)

func (c *CreateBatch) encode(b []byte) []byte {
	b = appendBytes(b, c.Name)
	b = appendInt(b, c.IdleTimeout)
	for _, t := range c.Callbacks {
		b = appendBool(b, t != nil)
		if t != nil {
			b = t.append(b)
		}
	}
	if !c.Owner.isZero() {
		b = c.Owner.append(b)
	}
	return b
}

func (c *CreateBatch) decode(r *reader) {
	c.Name = r.string()
	c.IdleTimeout = r.int()
	for i := range c.Callbacks {
		if r.bool() {
			c.Callbacks[i] = new(NewTask)
			c.Callbacks[i].read(r)
		}
	}
	if len(r.b) > 0 {
		c.Owner = readBatchOwner(r)
	}
}

func (c *CloseBatch) encode(b []byte) []byte { return appendUint(b, uint64(c.ID)) }
func (c *CloseBatch) decode(r *reader)       { c.ID = ID(r.uint()) }

func (c *CancelBatch) encode(b []byte) []byte { return appendUint(b, uint64(c.ID)) }
func (c *CancelBatch) decode(r *reader)       { c.ID = ID(r.uint()) }

// BatchOwner identifies the creator of a batch. The machine only stores it; the API uses it to authorize requests.
// The zero value means that the batch has no owner.
type BatchOwner struct {
	Name   string   // the name of the creator's token
	Queues []string // the queue patterns on which the creator may enqueue
}

func (o *BatchOwner) isZero() bool { return o == nil || o.Name == "" && len(o.Queues) == 0 }

// clone returns a deep copy, or nil if there is no owner.
func (o *BatchOwner) clone() *BatchOwner {
	if o.isZero() {
		return nil
	}
	return &BatchOwner{Name: strings.Clone(o.Name), Queues: cloneNames(o.Queues)}
}

func (o *BatchOwner) view() BatchOwner {
	if o == nil {
		return BatchOwner{}
	}
	return BatchOwner{Name: o.Name, Queues: slices.Clone(o.Queues)}
}

// size estimates the owner's memory in bytes.
func (o *BatchOwner) size() int {
	if o == nil {
		return 0
	}
	return len(o.Name) + namesSize(o.Queues)
}

func (o *BatchOwner) append(b []byte) []byte {
	b = appendBytes(b, o.Name)
	return appendNames(b, o.Queues)
}

func readBatchOwner(r *reader) *BatchOwner {
	o := &BatchOwner{
		Name:   r.string(),
		Queues: r.names(),
	}
	if o.isZero() { // an absent owner is never encoded
		r.fail()
	}
	return o
}
