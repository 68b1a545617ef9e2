package message

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/task"
)

// The limits of a request. They come from the state machine, or prevent one request from delaying
// others.
const (
	MaxValueBytes    = 1 << 20 // payload or result
	MaxBatchTasks    = 10_000  // tasks in one request
	MaxBatchBytes    = 4 << 20 // total size of those tasks
	MaxHeld          = 4096    // leases of one worker; the state machine's limit
	MaxKind          = 128
	maxFormerKinds   = 32
	MaxUniqueKey     = 256
	MaxFairKey       = 128
	MaxSingletonKey  = 256
	MaxStickyKey     = 256
	maxTraceContext  = 512
	MaxLabels        = protocol.MaxLabels
	MaxLabelKey      = 63
	MaxLabelValue    = 256
	MaxRequestID     = 64
	MaxParents       = 100
	maxDelays        = 50
	MaxErrorText     = 4 << 10
	MaxProgressText  = 1 << 10
	MaxName          = 128 // name of a worker, producer or pool
	MaxSessionQueues = 100
	MaxSessionKinds  = 1000
	MaxQueueWeight   = 1000
	MaxIDs           = 1000 // task IDs in one request
	MaxPage          = 1000
	DefaultPage      = 100
	MaxLeaseCall     = 1000
	MaxLeaseWait     = 60      // seconds
	MaxSessionTTL    = 86400   // seconds
	MaxMessage       = 5 << 20 // a batch of 4 MiB with its framing
	MaxReply         = 2 << 20 // payloads and results in one response or stream message; clients accept 4 MiB
)

// newTaskOverhead is the fixed size that SizeOf adds for each task.
const newTaskOverhead = 64

// SizeOf estimates the size of a task in a log entry. It omits the former kinds, which a retry of the
// request may add.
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
	if t.Inputs != nil && len(t.Inputs.Parents) > 0 {
		n += task.MaxParentResults // not their real size, which can change before the request is retried
	}
	return n + len(t.SingletonKey) + len(t.StickyKey) + t.Inherits.Size() + t.OnFailure.Size() + t.Failure.Size()
}

// PartBytes and PartTasks limit one part of an Enqueue request. Each part is deduplicated
// separately, so every server version that may receive a retry must split the request in the same
// way. Do not change them.
const (
	PartBytes = 256 << 10
	PartTasks = 2000
)

// NextPart returns how many of the tasks fit in the next part. The result depends only on the tasks.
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

// RequestPart returns the request ID under which one part of a request is deduplicated. Part 0 uses
// id itself.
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

// digest shortens a request ID that is too long to have a part number appended.
func digest(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:16])
}
