package message

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/rowlock/rowlock/task"
)

// Limits bound what one call may carry. Zero fields have the defaults that their comments give.
type Limits struct {
	PayloadBytes int // of one task; 1 MiB, which is also the most
	ResultBytes  int // of one task; 1 MiB, which is also the most
	BatchTasks   int // of one Enqueue; 10,000
	BatchBytes   int // of the tasks of one Enqueue; 4 MiB
	Held         int // leases that one worker may ask to hold; 4,096, which is also the most
}

// Bounds that aren't settable: they are what the state can hold, or keep one call from hurting others.
const (
	MaxTaskBytes     = 384 << 10 // payload or result that fits in a log entry below raftfsm.LevelLargeEntries
	MaxValueBytes    = 1 << 20   // payload or result
	MaxHeld          = 4096      // as the machine
	MaxKind          = 128
	MaxUniqueKey     = 256
	MaxFairKey       = 128
	MaxSingletonKey  = 256
	MaxStickyKey     = 256
	maxTraceContext  = 512
	MaxLabels        = 32
	MaxLabelKey      = 63
	MaxLabelValue    = 256
	MaxRequestID     = 64
	MaxParents       = 100
	maxDelays        = 50
	MaxErrorText     = 4 << 10
	MaxProgressText  = 1 << 10
	MaxName          = 128 // of a worker, a producer, a pool
	MaxSessionQueues = 100
	MaxSessionKinds  = 100
	MaxQueueWeight   = 1000
	MaxIDs           = 1000 // of one call that changes tasks
	MaxPage          = 1000
	DefaultPage      = 100
	MaxLeaseCall     = 1000
	MaxLeaseWait     = 60      // seconds
	MaxMessage       = 5 << 20 // a batch of 4 MiB with its framing
	MaxReply         = 2 << 20 // payloads and results in one answer or stream message; clients take 4 MiB
)

// newTaskOverhead is what a task costs beside its bytes and strings when batches and parts are measured.
const newTaskOverhead = 64

// WithDefaults puts the defaults in the place of zeros.
func (l Limits) WithDefaults() Limits {
	for _, f := range []struct {
		value    *int
		standard int
	}{
		{&l.PayloadBytes, MaxValueBytes}, {&l.ResultBytes, MaxValueBytes}, {&l.BatchTasks, 10_000}, {&l.BatchBytes, 4 << 20},
		{&l.Held, MaxHeld},
	} {
		if *f.value == 0 {
			*f.value = f.standard
		}
	}
	return l
}

// Validate checks the limits, which have their defaults already.
func (l Limits) Validate() error {
	for _, f := range []struct {
		name       string
		value, max int
	}{
		{"PayloadBytes", l.PayloadBytes, MaxValueBytes}, {"ResultBytes", l.ResultBytes, MaxValueBytes},
		{"BatchTasks", l.BatchTasks, 10_000}, {"BatchBytes", l.BatchBytes, 4 << 20}, {"Held", l.Held, MaxHeld},
	} {
		if f.value < 1 || f.value > f.max {
			return fmt.Errorf("limit %s must be 1 to %d, not %d", f.name, f.max, f.value)
		}
	}
	if l.BatchBytes < l.PayloadBytes {
		return errors.New("limit BatchBytes must not be below PayloadBytes")
	}
	return nil
}

// SizeOf is about how many bytes a task takes in an entry of the log.
func SizeOf(t *task.NewTask) int {
	n := newTaskOverhead + len(t.Payload) + len(t.Queue) + len(t.Kind) + len(t.UniqueKey) + len(t.FairKey) +
		len(t.TraceContext) + 8*(len(t.DependsOn)+len(t.Edges)+len(t.Backoff.Delays))
	for _, list := range [][]task.Label{t.Labels, t.Require} {
		for i := range list {
			n += len(list[i].Key) + len(list[i].Value)
		}
	}
	for i := range t.Steps {
		n += t.Steps[i].Size()
	}
	return n + len(t.SingletonKey) + len(t.StickyKey)
}

// PartBytes and PartTasks bound a part of an Enqueue call. Both are part of what makes a repeated call idempotent: a
// call must be cut in the same way by every version of the program that may see it again.
const (
	PartBytes = 256 << 10
	PartTasks = 2000
)

// NextPart returns how many of the tasks make the next part. It depends on the tasks alone.
func NextPart(tasks []task.NewTask) int {
	size := 0
	for i := range tasks {
		size += SizeOf(&tasks[i])
		if i == PartTasks || (i > 0 && size > PartBytes) {
			return i
		}
	}
	return len(tasks)
}

// RequestPart is the ID under which a part of a call with a request_id is remembered: the ID itself for the first.
func RequestPart(id string, part int) string {
	if id == "" || part == 0 {
		return id
	}
	suffix := "#" + strconv.Itoa(part)
	if len(id)+len(suffix) > MaxRequestID {
		id = digest(id)
	}
	return id + suffix
}

// digest stands for a request ID that leaves no room for a part's number.
func digest(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:16])
}
