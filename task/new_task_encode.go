package task

import "github.com/rowlock/rowlock/task/internal/wire"

// This file encodes a NewTask, the description of a task that Enqueue and many other commands
// carry. A task has dozens of options but usually sets few, so its encoding starts with a bit set
// that says which of them are present:
//
//	presence bits  unsigned varint
//	Queue          length and bytes
//	Kind           length and bytes
//	Payload        length and bytes
//	Priority       one byte
//	options        the fields of each bit that is set, lowest bit first
//
// A decoder rejects a bit that it does not know, because it cannot skip the fields. A new bit may
// therefore be set only once every member supports it; see level.go.

// minNewTask is the smallest encoding of a NewTask: one byte each for the presence bits, queue,
// kind, payload and priority. It bounds the allocation that a corrupt count can cause.
const minNewTask = 5

// The presence bits. Each covers one field or a few related ones, as NewTask.presence shows. They
// are part of the log format, so a new bit goes directly before presenceEnd.
const (
	hasRunAt = 1 << iota
	hasLimits
	hasTimes
	hasUnique
	hasFairKey
	hasLabels
	hasTrace
	hasBackoff
	hasParents
	hasRetryOf
	hasDispatch // the singleton key, the sticky key and the required worker labels
	hasGraph    // the fields of a task in a dependency graph
	hasBatch
	hasOrder       // Ordered
	hasSteps       // the spawning task and the initial journal
	hasAddedBy     // the lease of the running task that adds this one
	hasStepRules   // the journal fields of LevelStepRules
	hasStepRepairs // the journal fields of LevelStepRepairs
	hasOutside     // the task was added from outside its quota
	hasCallback    // the task repeats a batch's callback
	hasOnFailure   // the task's failure handler
	hasFailure     // the failed task that this task handles
	hasScoped
	hasGiveUp
	hasCost
	hasValueTypes // the journal field of levelValueTypes
	hasInputs
	hasFormerKinds
	hasParentTypes // the sizes of the types in the parents' results

	presenceEnd // the lowest unassigned bit
)

// presence returns the presence bits of the options that t sets.
func (t *NewTask) presence() uint64 {
	var present uint64
	set := func(bit uint64, ok bool) {
		if ok {
			present |= bit
		}
	}
	set(hasRunAt, t.RunAt != 0 || t.Delay != 0)
	set(hasLimits, t.MaxAttempts != 0 || t.MaxWorkerDeaths != 0)
	set(hasTimes, t.Timeout != 0 || t.TTL != 0)
	set(hasUnique, t.UniqueKey != "")
	set(hasFairKey, t.FairKey != "")
	set(hasLabels, len(t.Labels) != 0)
	set(hasTrace, t.TraceContext != "")
	set(hasBackoff, !t.Backoff.IsZero())
	set(hasParents, len(t.DependsOn) != 0 || len(t.ParentsDone) != 0)
	set(hasRetryOf, t.RetryOf != 0)
	set(hasDispatch, t.SingletonKey != "" || t.StickyKey != "" || len(t.Require) != 0)
	set(hasGraph, t.usesGraph())
	set(hasBatch, t.Batch != 0)
	set(hasOrder, t.Ordered)
	set(hasSteps, len(t.Steps) != 0 || t.SpawnedBy != 0)
	set(hasAddedBy, t.AddedBy != LeaseRef{})
	set(hasStepRules, t.usesStepRules())
	set(hasStepRepairs, t.usesStepRepairs())
	set(hasOutside, t.outside)
	set(hasCallback, t.repeatsCallback())
	set(hasOnFailure, t.OnFailure.Kind != "")
	set(hasFailure, t.Failure != nil)
	set(hasScoped, t.Scoped)
	set(hasGiveUp, t.GiveUpAfter != 0)
	set(hasCost, t.Cost != 0)
	set(hasValueTypes, t.usesValueTypes())
	set(hasInputs, t.Inputs != nil)
	set(hasFormerKinds, len(t.FormerKinds) != 0)
	set(hasParentTypes, t.hasTypedParent())
	return present
}

// append appends the encoding of t to b.
func (t *NewTask) append(b []byte) []byte {
	present := t.presence()
	b = wire.AppendUint(b, present)
	b = wire.AppendBytes(b, t.Queue)
	b = wire.AppendBytes(b, t.Kind)
	b = wire.AppendBytes(b, t.Payload)
	b = append(b, t.Priority)

	// The options follow in the order of their bits. Ordered, outside and Scoped have only a bit.
	if present&hasRunAt != 0 {
		b = wire.AppendInt(b, t.RunAt)
		b = wire.AppendInt(b, t.Delay)
	}
	if present&hasLimits != 0 {
		b = wire.AppendUint(b, uint64(t.MaxAttempts))
		b = append(b, t.MaxWorkerDeaths)
	}
	if present&hasTimes != 0 {
		b = wire.AppendInt(b, t.Timeout)
		b = wire.AppendInt(b, t.TTL)
	}
	if present&hasUnique != 0 {
		b = wire.AppendBytes(b, t.UniqueKey)
		b = append(b, byte(t.UniqueMode))
		b = wire.AppendInt(b, t.UniqueWindow)
		if t.UniqueMode == UniqueDebounce {
			b = wire.AppendInt(b, t.MaxWait)
		}
	}
	if present&hasFairKey != 0 {
		b = wire.AppendBytes(b, t.FairKey)
	}
	if present&hasLabels != 0 {
		b = appendLabels(b, t.Labels)
	}
	if present&hasTrace != 0 {
		b = wire.AppendBytes(b, t.TraceContext)
	}
	if present&hasBackoff != 0 {
		b = appendBackoff(b, t.Backoff)
	}
	if present&hasParents != 0 {
		b = appendIDs(b, t.DependsOn)
		b = appendIDs(b, t.ParentsDone)
	}
	if present&hasRetryOf != 0 {
		b = wire.AppendUint(b, uint64(t.RetryOf))
	}
	if present&hasDispatch != 0 {
		b = wire.AppendBytes(b, t.SingletonKey)
		b = wire.AppendBytes(b, t.StickyKey)
		b = appendLabels(b, t.Require)
	}
	if present&hasGraph != 0 {
		b = t.appendGraph(b)
	}
	if present&hasBatch != 0 {
		b = wire.AppendUint(b, uint64(t.Batch))
	}
	if present&hasSteps != 0 {
		b = wire.AppendUint(b, uint64(t.SpawnedBy))
		b = appendEntries(b, t.Steps)
	}
	if present&hasAddedBy != 0 {
		b = wire.AppendUint(b, uint64(t.AddedBy.ID))
		b = wire.AppendUint(b, t.AddedBy.Token)
	}
	if present&hasStepRules != 0 {
		b = t.appendStepRules(b)
	}
	if present&hasStepRepairs != 0 {
		b = t.appendStepRepairs(b)
	}
	if present&hasCallback != 0 {
		b = wire.AppendUint(b, uint64(t.callbackOf))
		b = append(b, byte(t.callback))
	}
	if present&hasOnFailure != 0 {
		b = t.OnFailure.append(b)
	}
	if present&hasFailure != 0 {
		b = t.Failure.append(b)
	}
	if present&hasGiveUp != 0 {
		b = wire.AppendInt(b, t.GiveUpAfter)
	}
	if present&hasCost != 0 {
		b = wire.AppendUint(b, uint64(t.Cost))
	}
	if present&hasValueTypes != 0 {
		b = t.appendValueTypes(b)
	}
	if present&hasInputs != 0 {
		b = t.Inputs.append(b)
	}
	if present&hasFormerKinds != 0 {
		b = t.appendFormerKinds(b)
	}
	if present&hasParentTypes != 0 {
		b = t.appendParentTypes(b)
	}
	return b
}

// read decodes the output of append. t must be zero, because absent options are not cleared. The
// payload and the strings alias the reader's input.
func (t *NewTask) read(r *reader) {
	present := r.UintMax(presenceEnd - 1)
	t.Queue = r.Text()
	t.Kind = r.Text()
	t.Payload = r.Bytes()
	t.Priority = r.ByteMax(priorities - 1)

	if present&hasRunAt != 0 {
		t.RunAt = r.Int()
		t.Delay = r.Int()
	}
	if present&hasLimits != 0 {
		t.MaxAttempts = r.Uint16()
		t.MaxWorkerDeaths = r.Byte()
	}
	if present&hasTimes != 0 {
		t.Timeout = r.Int()
		t.TTL = r.Int()
	}
	if present&hasUnique != 0 {
		t.UniqueKey = r.Text()
		t.UniqueMode = UniqueMode(r.ByteMax(byte(uniqueModeCount - 1)))
		t.UniqueWindow = r.Int()
		if t.UniqueMode == UniqueDebounce {
			t.MaxWait = r.Int()
		}
	}
	if present&hasFairKey != 0 {
		t.FairKey = r.Text()
	}
	if present&hasLabels != 0 {
		t.Labels = r.labels()
	}
	if present&hasTrace != 0 {
		t.TraceContext = r.Text()
	}
	if present&hasBackoff != 0 {
		t.Backoff = r.backoff()
	}
	if present&hasParents != 0 {
		t.DependsOn = r.ids()
		t.ParentsDone = r.ids()
	}
	if present&hasRetryOf != 0 {
		t.RetryOf = ID(r.Uint())
	}
	if present&hasDispatch != 0 {
		t.SingletonKey = r.Text()
		t.StickyKey = r.Text()
		t.Require = r.labels()
	}
	if present&hasGraph != 0 {
		t.readGraph(r)
	}
	if present&hasBatch != 0 {
		t.Batch = ID(r.Uint())
	}
	if present&hasSteps != 0 {
		t.SpawnedBy = ID(r.Uint())
		t.Steps = r.entries()
	}
	if present&hasAddedBy != 0 {
		t.AddedBy = LeaseRef{
			ID:    ID(r.Uint()),
			Token: r.Uint(),
		}
	}
	if present&hasStepRules != 0 {
		t.readStepRules(r)
	}
	if present&hasStepRepairs != 0 {
		t.readStepRepairs(r)
	}
	if present&hasCallback != 0 {
		t.callbackOf = ID(r.Uint())
		t.callback = CallbackKind(r.ByteMax(byte(callbackKinds - 1)))
		if !t.repeatsCallback() { // presence would not have set the bit
			r.Fail()
		}
	}
	if present&hasOnFailure != 0 {
		t.OnFailure = r.failureHandler()
	}
	if present&hasFailure != 0 {
		t.Failure = r.failedTask()
	}
	if present&hasGiveUp != 0 {
		t.GiveUpAfter = r.Int()
	}
	if present&hasCost != 0 {
		t.Cost = r.Uint32()
	}
	if present&hasValueTypes != 0 {
		t.readValueTypes(r)
	}
	if present&hasInputs != 0 {
		t.Inputs = r.inputs()
	}
	if present&hasFormerKinds != 0 {
		t.readFormerKinds(r)
	}
	if present&hasParentTypes != 0 {
		t.readParentTypes(r)
	}

	// These options are booleans, so the presence bit is the whole value.
	t.Ordered = present&hasOrder != 0
	t.outside = present&hasOutside != 0
	t.Scoped = present&hasScoped != 0
}
