package task

// This file has the encode and decode methods of the core commands. Released encodings never
// change; tail.go says where new fields go.

// Presence bits of a NewTask's optional fields, which keep the encoding of a plain task small.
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
	hasDispatch
	hasGraph
	hasBatch
	hasOrder
	hasSteps
	hasAddedBy
	hasStepRules
	hasStepRepairs
	hasOutside
	hasCallback
	hasOnFailure
	hasFailure
	hasScoped

	presenceEnd
)

func (t *NewTask) presence() uint64 {
	var p uint64
	set := func(bit uint64, ok bool) {
		if ok {
			p |= bit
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
	return p
}

func (t *NewTask) append(b []byte) []byte {
	p := t.presence()
	b = appendUint(b, p)
	b = appendBytes(b, t.Queue)
	b = appendBytes(b, t.Kind)
	b = appendBytes(b, t.Payload)
	b = append(b, t.Priority)
	if p&hasRunAt != 0 {
		b = appendInt(b, t.RunAt)
		b = appendInt(b, t.Delay)
	}
	if p&hasLimits != 0 {
		b = appendUint(b, uint64(t.MaxAttempts))
		b = append(b, t.MaxWorkerDeaths)
	}
	if p&hasTimes != 0 {
		b = appendInt(b, t.Timeout)
		b = appendInt(b, t.TTL)
	}
	if p&hasUnique != 0 {
		b = appendBytes(b, t.UniqueKey)
		b = append(b, byte(t.UniqueMode))
		b = appendInt(b, t.UniqueWindow)
		if t.UniqueMode == UniqueDebounce {
			b = appendInt(b, t.MaxWait)
		}
	}
	if p&hasFairKey != 0 {
		b = appendBytes(b, t.FairKey)
	}
	if p&hasLabels != 0 {
		b = appendLabels(b, t.Labels)
	}
	if p&hasTrace != 0 {
		b = appendBytes(b, t.TraceContext)
	}
	if p&hasBackoff != 0 {
		b = appendBackoff(b, t.Backoff)
	}
	if p&hasParents != 0 {
		b = appendIDs(b, t.DependsOn)
		b = appendIDs(b, t.ParentsDone)
	}
	if p&hasRetryOf != 0 {
		b = appendUint(b, uint64(t.RetryOf))
	}
	if p&hasDispatch != 0 {
		b = appendBytes(b, t.SingletonKey)
		b = appendBytes(b, t.StickyKey)
		b = appendLabels(b, t.Require)
	}
	if p&hasGraph != 0 {
		b = t.appendGraph(b)
	}
	if p&hasBatch != 0 {
		b = appendUint(b, uint64(t.Batch))
	}
	if p&hasSteps != 0 {
		b = appendUint(b, uint64(t.SpawnedBy))
		b = appendEntries(b, t.Steps)
	}
	if p&hasAddedBy != 0 {
		b = appendUint(b, uint64(t.AddedBy.ID))
		b = appendUint(b, t.AddedBy.Token)
	}
	if p&hasStepRules != 0 {
		b = t.appendStepRules(b)
	}
	if p&hasStepRepairs != 0 {
		b = t.appendStepRepairs(b)
	}
	if p&hasCallback != 0 {
		b = appendUint(b, uint64(t.callbackOf))
		b = append(b, byte(t.callback))
	}
	if p&hasOnFailure != 0 {
		b = t.OnFailure.append(b)
	}
	if p&hasFailure != 0 {
		b = t.Failure.append(b)
	}
	return b
}

func (t *NewTask) read(r *reader) {
	p := r.uintMax(presenceEnd - 1)
	t.Queue = r.string()
	t.Kind = r.string()
	t.Payload = r.bytes()
	t.Priority = r.byteMax(priorities - 1)
	if p&hasRunAt != 0 {
		t.RunAt = r.int()
		t.Delay = r.int()
	}
	if p&hasLimits != 0 {
		t.MaxAttempts = r.uint16()
		t.MaxWorkerDeaths = r.byte()
	}
	if p&hasTimes != 0 {
		t.Timeout = r.int()
		t.TTL = r.int()
	}
	if p&hasUnique != 0 {
		t.UniqueKey = r.string()
		t.UniqueMode = UniqueMode(r.byteMax(byte(uniqueModeCount - 1)))
		t.UniqueWindow = r.int()
		if t.UniqueMode == UniqueDebounce {
			t.MaxWait = r.int()
		}
	}
	if p&hasFairKey != 0 {
		t.FairKey = r.string()
	}
	if p&hasLabels != 0 {
		t.Labels = r.labels()
	}
	if p&hasTrace != 0 {
		t.TraceContext = r.string()
	}
	if p&hasBackoff != 0 {
		t.Backoff = r.backoff()
	}
	if p&hasParents != 0 {
		t.DependsOn = r.ids()
		t.ParentsDone = r.ids()
	}
	if p&hasRetryOf != 0 {
		t.RetryOf = ID(r.uint())
	}
	if p&hasDispatch != 0 {
		t.SingletonKey = r.string()
		t.StickyKey = r.string()
		t.Require = r.labels()
	}
	if p&hasGraph != 0 {
		t.readGraph(r)
	}
	if p&hasBatch != 0 {
		t.Batch = ID(r.uint())
	}
	if p&hasSteps != 0 {
		t.SpawnedBy = ID(r.uint())
		t.Steps = r.entries()
	}
	if p&hasAddedBy != 0 {
		t.AddedBy = LeaseRef{
			ID:    ID(r.uint()),
			Token: r.uint(),
		}
	}
	if p&hasStepRules != 0 {
		t.readStepRules(r)
	}
	if p&hasStepRepairs != 0 {
		t.readStepRepairs(r)
	}
	if p&hasCallback != 0 {
		t.callbackOf = ID(r.uint())
		t.callback = CallbackKind(r.byteMax(byte(callbackKinds - 1)))
		if !t.repeatsCallback() {
			r.fail()
		}
	}
	if p&hasOnFailure != 0 {
		t.OnFailure = r.failureHandler()
	}
	if p&hasFailure != 0 {
		t.Failure = r.failedTask()
	}
	t.Ordered = p&hasOrder != 0
	t.outside = p&hasOutside != 0
	t.Scoped = p&hasScoped != 0
}

func (c *Enqueue) encode(b []byte) []byte {
	b = appendUint(b, c.Producer)
	b = appendUint(b, c.Sequence)
	b = appendUint(b, uint64(c.Part))
	b = appendUint(b, c.AckedBelow)
	b = appendUint(b, uint64(len(c.Tasks)))
	for i := range c.Tasks {
		b = c.Tasks[i].append(b)
	}
	if c.Digest != 0 { // no owner starts with a zero, because none is empty
		b = append(b, 0)
		b = appendUint(b, c.Digest)
	}
	return appendOwner(b, c.Owner)
}

func (c *Enqueue) decode(r *reader) {
	c.Producer = r.uint()
	c.Sequence = r.uint()
	c.Part = r.uint32()
	c.AckedBelow = r.uint()
	c.Tasks = r.spare.take(r.countOf(minNewTask))
	for i := range c.Tasks {
		c.Tasks[i].read(r)
	}
	if len(r.b) > 0 && r.b[0] == 0 {
		r.byte()
		c.Digest = r.uint()
		if c.Digest == 0 {
			r.fail()
		}
	}
	c.Owner = r.owner()
}

// minNewTask is the smallest encoding of a NewTask: one byte each for the presence bits, queue,
// kind, payload and priority. It bounds the allocation that a corrupt count can cause.
const minNewTask = 5

func (c *OpenProducer) encode(b []byte) []byte {
	b = appendBytes(b, c.Name)
	return appendOwner(b, c.Owner)
}

func (c *OpenProducer) decode(r *reader) {
	c.Name = r.string()
	c.Owner = r.owner()
}

// limitedWeight is added to an encoded weight to indicate that MaxRunning follows.
const limitedWeight = 1 << 16

func (c *OpenSession) encode(b []byte) []byte {
	b = appendBytes(b, c.Worker)
	b = appendBytes(b, c.Pool)
	b = appendUint(b, uint64(len(c.Queues)))
	for _, q := range c.Queues {
		b = appendBytes(b, q.Queue)
		if q.MaxRunning > 0 {
			b = appendUint(b, uint64(q.Weight)|limitedWeight)
			b = appendUint(b, uint64(q.MaxRunning))
		} else {
			b = appendUint(b, uint64(q.Weight))
		}
	}
	b = appendUint(b, uint64(len(c.Kinds)))
	for _, k := range c.Kinds {
		b = appendBytes(b, k)
	}
	b = appendLabels(b, c.Labels)
	if c.TTL != 0 || c.Local {
		b = appendInt(b, c.TTL)
		b = appendBool(b, c.Local)
	}
	return b
}

func (c *OpenSession) decode(r *reader) {
	c.Worker = r.string()
	c.Pool = r.string()
	c.Queues = make([]QueueWeight, r.count())
	for i := range c.Queues {
		q := &c.Queues[i]
		q.Queue = r.string()
		weight := r.uintMax(limitedWeight<<1 - 1)
		q.Weight = uint16(weight)
		if weight >= limitedWeight {
			q.MaxRunning = r.uint16()
		}
	}
	c.Kinds = make([]string, r.count())
	for i := range c.Kinds {
		c.Kinds[i] = r.string()
	}
	c.Labels = r.labels()
	if len(r.b) > 0 {
		c.TTL = r.int()
		c.Local = r.bool()
		if c.TTL < 0 || c.TTL == 0 && !c.Local {
			r.fail()
		}
	}
}

func (c *CloseSession) encode(b []byte) []byte { return appendUint(b, c.Session) }
func (c *CloseSession) decode(r *reader)       { c.Session = r.uint() }

func (c *ExpireSessions) encode(b []byte) []byte {
	b = appendUint(b, c.Term)
	b = appendUint(b, uint64(len(c.Sessions)))
	for _, s := range c.Sessions {
		b = appendUint(b, s.Session)
		b = appendTokens(b, s.Started)
	}
	return b
}

func (c *ExpireSessions) decode(r *reader) {
	c.Term = r.uint()
	c.Sessions = make([]Expiry, r.count())
	for i := range c.Sessions {
		c.Sessions[i] = Expiry{
			Session: r.uint(),
			Started: r.tokens(),
		}
	}
}

func (c *MarkSilent) encode(b []byte) []byte {
	b = appendUint(b, c.Term)
	b = appendUint(b, uint64(len(c.Silences)))
	for _, s := range c.Silences {
		b = appendUint(b, s.Session)
		b = appendInt(b, s.For)
	}
	return b
}

func (c *MarkSilent) decode(r *reader) {
	c.Term = r.uint()
	c.Silences = make([]Silence, r.count())
	for i := range c.Silences {
		c.Silences[i] = Silence{
			Session: r.uint(),
			For:     r.int(),
		}
	}
}

func (c *Checksum) encode(b []byte) []byte {
	b = appendUint(b, c.Agreed)
	return appendUint(b, c.Hash)
}

func (c *Checksum) decode(r *reader) {
	c.Agreed = r.uint()
	c.Hash = r.uint()
}

func (c *RaiseFeatureLevel) encode(b []byte) []byte { return appendUint(b, uint64(c.Level)) }
func (c *RaiseFeatureLevel) decode(r *reader)       { c.Level = r.uint32() }

func (c *Lease) encode(b []byte) []byte {
	b = appendUint(b, c.Session)
	return appendUint(b, uint64(c.Max))
}

func (c *Lease) decode(r *reader) {
	c.Session = r.uint()
	c.Max = r.uint32()
}

func (c *Finish) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Outcomes)))
	for i := range c.Outcomes {
		o := &c.Outcomes[i]
		b = appendUint(b, uint64(o.ID))
		b = appendUint(b, o.Token)
		b = appendFlagged(b, byte(o.Kind), o.UsedSteps)
		b = appendUint(b, o.Session)
		b = appendBytes(b, o.Data)
		if o.Kind != OutcomeComplete {
			b = appendInt(b, o.Delay)
			b = o.appendRevoke(b)
		}
		if o.Kind == OutcomeSuspend {
			b = appendNumbers(b, o.Await)
			b = append(b, o.suspensionFlags())
		}
	}
	return c.appendMissedSteps(b)
}

func (c *Finish) decode(r *reader) {
	c.Outcomes = make([]Outcome, r.countOf(minOutcome))
	for i := range c.Outcomes {
		o := &c.Outcomes[i]
		o.ID = ID(r.uint())
		o.Token = r.uint()
		kind, usedSteps := r.flagged(byte(outcomeCount - 1))
		o.Kind = OutcomeKind(kind)
		o.UsedSteps = usedSteps
		o.Session = r.uint()
		o.Data = r.bytes()
		if o.Kind != OutcomeComplete {
			o.Delay = r.int()
			o.readRevoke(r)
		}
		if o.Kind == OutcomeSuspend {
			o.Await = r.numbers()
			flags := r.byteMax(suspendFirst | suspendShielded)
			o.First = flags&suspendFirst != 0
			o.Shielded = flags&suspendShielded != 0
		}
	}
	c.readMissedSteps(r)
}

// The flags of an encoded suspension.
const (
	suspendFirst = 1 << iota
	suspendShielded
)

func (o *Outcome) suspensionFlags() (flags byte) {
	if o.First {
		flags |= suspendFirst
	}
	if o.Shielded {
		flags |= suspendShielded
	}
	return flags
}

// minOutcome is the smallest encoding of an Outcome: one byte each for the ID, token, kind, session
// and data.
const minOutcome = 5

func (c *Progress) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Items)))
	for _, p := range c.Items {
		b = appendUint(b, uint64(p.ID))
		b = appendUint(b, p.Token)
		b = append(b, p.Percent)
		b = appendBytes(b, p.Message)
	}
	return b
}

func (c *Progress) decode(r *reader) {
	c.Items = make([]ProgressItem, r.count())
	for i := range c.Items {
		c.Items[i] = ProgressItem{
			ID:      ID(r.uint()),
			Token:   r.uint(),
			Percent: r.byteMax(100),
			Message: r.string(),
		}
	}
}

func (c *Cancel) encode(b []byte) []byte {
	b = appendIDs(b, c.IDs)
	if c.Grace != 0 {
		b = appendInt(b, c.Grace)
	}
	return b
}

func (c *Cancel) decode(r *reader) {
	c.IDs = r.ids()
	if len(r.b) > 0 {
		c.Grace = r.int()
	}
}

func (c *Retry) encode(b []byte) []byte { return appendIDs(b, c.IDs) }
func (c *Retry) decode(r *reader)       { c.IDs = r.ids() }

func (c *Delete) encode(b []byte) []byte {
	b = appendIDs(b, c.IDs)
	return append(b, byte(c.Only))
}

func (c *Delete) decode(r *reader) {
	c.IDs = r.ids()
	c.Only = State(r.byteMax(byte(DeadLetter)))
}

func (c *Reset) encode(b []byte) []byte { return appendIDs(b, c.IDs) }
func (c *Reset) decode(r *reader)       { c.IDs = r.ids() }

func (c *DeleteFinished) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Refs)))
	for _, f := range c.Refs {
		b = appendUint(b, uint64(f.ID))
		b = appendUint(b, uint64(f.Queue))
		b = appendUint(b, f.Sequence)
	}
	return b
}

func (c *DeleteFinished) decode(r *reader) {
	c.Refs = make([]FinishedRef, r.count())
	for i := range c.Refs {
		c.Refs[i] = FinishedRef{
			ID:       ID(r.uint()),
			Queue:    r.uint32(),
			Sequence: r.uint(),
		}
	}
}

func (c *Reschedule) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	b = appendInt(b, c.RunAt)
	b = appendInt(b, c.Delay)
	b = appendBool(b, c.KeepTime)
	return append(b, c.Priority)
}

func (c *Reschedule) decode(r *reader) {
	c.ID = ID(r.uint())
	c.RunAt = r.int()
	c.Delay = r.int()
	c.KeepTime = r.bool()
	c.Priority = r.byte()
	if c.Priority >= priorities && c.Priority != KeepPriority {
		r.fail()
	}
}

func (c *Move) encode(b []byte) []byte {
	b = appendBytes(b, c.Queue)
	return appendIDs(b, c.IDs)
}

func (c *Move) decode(r *reader) {
	c.Queue = r.string()
	c.IDs = r.ids()
}

func (c *SetQueue) encode(b []byte) []byte {
	b = appendBytes(b, c.Queue)
	b = appendUint(b, uint64(c.Fields))
	b = c.Settings.append(b)
	return c.Settings.appendTags(b)
}

func (c *SetQueue) decode(r *reader) {
	c.Queue = r.string()
	c.Fields = SettingsField(r.uint32())
	c.Settings.read(r)
	r.tail(&c.Settings)
}

func (c *SetQueueMode) encode(b []byte) []byte {
	b = appendBytes(b, c.Queue)
	return append(b, byte(c.Mode))
}

func (c *SetQueueMode) decode(r *reader) {
	c.Queue = r.string()
	c.Mode = QueueMode(r.byteMax(byte(queueModeCount - 1)))
}

func (c *PurgeQueue) encode(b []byte) []byte { return appendBytes(b, c.Queue) }
func (c *PurgeQueue) decode(r *reader)       { c.Queue = r.string() }

func (*Tick) encode(b []byte) []byte { return b }
func (*Tick) decode(*reader)         {}

func (*ResumeCluster) encode(b []byte) []byte { return b }
func (*ResumeCluster) decode(*reader)         {}

func (c *InstallImage) encode(b []byte) []byte {
	b = append(b, c.SHA256[:]...)
	b = appendUint(b, c.Timeline)
	b = appendUint(b, c.Term)
	return c.Adopt.append(b)
}

func (c *InstallImage) decode(r *reader) {
	r.fill(c.SHA256[:])
	c.Timeline = r.uint()
	c.Term = r.uint()
	c.Adopt.read(r)
}

func (c *Request) encode(b []byte) []byte {
	b = appendBytes(b, c.ID)
	b = AppendCommand(b, c.Command)
	if c.Owner != "" {
		b = appendOwner(b, c.Owner)
		b = appendBool(b, c.SkipShared)
	}
	return b
}

func (c *Request) decode(r *reader) {
	c.ID = r.string()
	c.Command = r.command(opRequest)
	c.Owner = r.owner()
	if c.Owner != "" {
		c.SkipShared = r.bool()
	}
}

func (c *ResetQuiet) encode(b []byte) []byte {
	b = appendIDs(b, c.IDs)
	return appendInt(b, c.Before)
}

func (c *ResetQuiet) decode(r *reader) {
	c.IDs = r.ids()
	c.Before = r.int()
}

func (c *DeleteQueue) encode(b []byte) []byte { return appendBytes(b, c.Queue) }
func (c *DeleteQueue) decode(r *reader)       { c.Queue = r.string() }

func (c *Replace) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	return c.Task.append(b)
}

func (c *Replace) decode(r *reader) {
	c.ID = ID(r.uint())
	c.Task.read(r)
}

func (c *DrainSession) encode(b []byte) []byte { return appendUint(b, c.Session) }
func (c *DrainSession) decode(r *reader)       { c.Session = r.uint() }
