package task

import "github.com/rowlock/rowlock/task/internal/wire"

// This file encodes the core commands for the Raft log. Most of them are declared and documented in
// command.go. entry.go frames the encoded commands, and new_task_encode.go encodes their tasks.
//
// Each command has a pair of methods: encode appends its fields, and decode reads them in the same
// order. They use the primitives of package wire:
//
//	wire.AppendUint   unsigned varint
//	wire.AppendInt    signed varint, also for times and durations
//	wire.AppendBytes  length as an unsigned varint, then the bytes
//	wire.AppendBool   one byte, 0 or 1
//
// A list is its length followed by its elements. decode returns no error, because the reader
// remembers malformed input and the caller checks it once at the end.
//
// Released encodings never change: old logs are replayed, and members of different versions share
// one log during an upgrade. A field that was added to a released command is therefore written only
// if it is set. The reader holds exactly one command, so decode detects a trailing field by the
// bytes that remain. New fields go in a tail instead: a list of tagged fields that ends the command
// (tail.go).

// digestMarker precedes the Digest of an Enqueue, to distinguish it from the Owner. An owner cannot
// start with this byte, because it starts with its length and is omitted if it is empty.
const digestMarker = 0

// encode ends with two optional fields, either of which may be absent: Digest, which identifies the
// input of the request, and Owner, which identifies the caller.
func (c *Enqueue) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Producer)
	b = wire.AppendUint(b, c.Sequence)
	b = wire.AppendUint(b, uint64(c.Part))
	b = wire.AppendUint(b, c.AckedBelow)
	b = wire.AppendUint(b, uint64(len(c.Tasks)))
	for i := range c.Tasks {
		b = c.Tasks[i].append(b)
	}

	if c.Digest != 0 {
		b = append(b, digestMarker)
		b = wire.AppendUint(b, c.Digest)
	}
	return appendOwner(b, c.Owner)
}

func (c *Enqueue) decode(r *reader) {
	c.Producer = r.Uint()
	c.Sequence = r.Uint()
	c.Part = r.Uint32()
	c.AckedBelow = r.Uint()
	count := r.CountOf(minNewTask)
	c.Tasks = r.spare.take(count)
	for i := range c.Tasks {
		c.Tasks[i].read(r)
	}

	if r.NextIs(digestMarker) {
		r.Byte() // skip the marker
		c.Digest = r.Uint()
		if c.Digest == 0 { // encode would have omitted it
			r.Fail()
		}
	}
	c.Owner = r.owner()
}

func (c *OpenProducer) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Name)
	return appendOwner(b, c.Owner)
}

func (c *OpenProducer) decode(r *reader) {
	c.Name = r.Text()
	c.Owner = r.owner()
}

// encode ends with TTL and Local, which are omitted if neither is set.
func (c *OpenSession) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Worker)
	b = wire.AppendBytes(b, c.Pool)
	b = wire.AppendUint(b, uint64(len(c.Queues)))
	for i := range c.Queues {
		b = appendQueueWeight(b, &c.Queues[i])
	}
	b = wire.AppendNames(b, c.Kinds)
	b = appendLabels(b, c.Labels)

	if c.TTL != 0 || c.Local {
		b = wire.AppendInt(b, c.TTL)
		b = wire.AppendBool(b, c.Local)
	}
	return b
}

func (c *OpenSession) decode(r *reader) {
	c.Worker = r.Text()
	c.Pool = r.Text()
	c.Queues = make([]QueueWeight, r.Count())
	for i := range c.Queues {
		c.Queues[i] = r.queueWeight()
	}
	c.Kinds = make([]string, r.Count())
	for i := range c.Kinds {
		c.Kinds[i] = r.Text()
	}
	c.Labels = r.labels()

	if r.Len() > 0 {
		c.TTL = r.Int()
		c.Local = r.Bool()
		unset := c.TTL == 0 && !c.Local // encode would have omitted both
		if c.TTL < 0 || unset {
			r.Fail()
		}
	}
}

const (
	// maxRunningFollows is set in the encoded weight of a QueueWeight if MaxRunning follows. It is
	// the first bit above the 16 bits of the weight.
	maxRunningFollows = 1 << 16
	// maxEncodedWeight is the highest weight, with maxRunningFollows set.
	maxEncodedWeight = maxRunningFollows<<1 - 1
)

// appendQueueWeight encodes one queue of an OpenSession. MaxRunning is omitted if it is not set.
func appendQueueWeight(b []byte, q *QueueWeight) []byte {
	b = wire.AppendBytes(b, q.Queue)
	if q.MaxRunning == 0 {
		return wire.AppendUint(b, uint64(q.Weight))
	}
	b = wire.AppendUint(b, uint64(q.Weight)|maxRunningFollows)
	return wire.AppendUint(b, uint64(q.MaxRunning))
}

// queueWeight decodes the output of appendQueueWeight.
func (r *reader) queueWeight() (q QueueWeight) {
	q.Queue = r.Text()
	weight := r.UintMax(maxEncodedWeight)
	q.Weight = uint16(weight) // without maxRunningFollows
	if weight >= maxRunningFollows {
		q.MaxRunning = r.Uint16()
	}
	return q
}

func (c *CloseSession) encode(b []byte) []byte { return wire.AppendUint(b, c.Session) }
func (c *CloseSession) decode(r *reader)       { c.Session = r.Uint() }

func (c *ExpireSessions) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Term)
	b = wire.AppendUint(b, uint64(len(c.Sessions)))
	for _, s := range c.Sessions {
		b = wire.AppendUint(b, s.Session)
		b = appendTokens(b, s.Started)
	}
	return b
}

func (c *ExpireSessions) decode(r *reader) {
	c.Term = r.Uint()
	c.Sessions = make([]Expiry, r.Count())
	for i := range c.Sessions {
		c.Sessions[i] = Expiry{
			Session: r.Uint(),
			Started: r.tokens(),
		}
	}
}

func (c *MarkSilent) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Term)
	b = wire.AppendUint(b, uint64(len(c.Silences)))
	for _, s := range c.Silences {
		b = wire.AppendUint(b, s.Session)
		b = wire.AppendInt(b, s.For)
	}
	return b
}

func (c *MarkSilent) decode(r *reader) {
	c.Term = r.Uint()
	c.Silences = make([]Silence, r.Count())
	for i := range c.Silences {
		c.Silences[i] = Silence{
			Session: r.Uint(),
			For:     r.Int(),
		}
	}
}

func (c *Checksum) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Agreed)
	return wire.AppendUint(b, c.Hash)
}

func (c *Checksum) decode(r *reader) {
	c.Agreed = r.Uint()
	c.Hash = r.Uint()
}

func (c *RaiseFeatureLevel) encode(b []byte) []byte { return wire.AppendUint(b, uint64(c.Level)) }
func (c *RaiseFeatureLevel) decode(r *reader)       { c.Level = r.Uint32() }

func (c *Lease) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Session)
	return wire.AppendUint(b, uint64(c.Max))
}

func (c *Lease) decode(r *reader) {
	c.Session = r.Uint()
	c.Max = r.Uint32()
}

// encode writes the list of outcomes. The kind of an outcome determines which fields it has:
//
//	every kind            ID, Token, Kind (with UsedSteps in its high bit), Session, Data
//	all but a completion  Delay, Revoke, and Hold if it is set
//	a suspension          Await, flags
//
// MissedSteps lists the recorded steps that the handler did not reach. If any outcome has some, the
// list of outcomes is followed by the MissedSteps of every outcome. appendRevoke writes both Revoke
// and Hold.
func (c *Finish) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(c.Outcomes)))
	for i := range c.Outcomes {
		o := &c.Outcomes[i]
		b = wire.AppendUint(b, uint64(o.ID))
		b = wire.AppendUint(b, o.Token)
		b = wire.AppendFlagged(b, byte(o.Kind), o.UsedSteps)
		b = wire.AppendUint(b, o.Session)
		b = wire.AppendBytes(b, o.Data)
		if o.Kind != OutcomeComplete {
			b = wire.AppendInt(b, o.Delay)
			b = o.appendRevoke(b)
		}
		if o.Kind == OutcomeSuspend {
			b = wire.AppendNumbers(b, o.Await)
			b = append(b, o.suspensionFlags())
		}
	}
	return c.appendMissedSteps(b)
}

func (c *Finish) decode(r *reader) {
	c.Outcomes = make([]Outcome, r.CountOf(minOutcome))
	for i := range c.Outcomes {
		o := &c.Outcomes[i]
		o.ID = ID(r.Uint())
		o.Token = r.Uint()
		kind, usedSteps := r.Flagged(byte(outcomeCount - 1))
		o.Kind = OutcomeKind(kind)
		o.UsedSteps = usedSteps
		o.Session = r.Uint()
		o.Data = r.Bytes()
		if o.Kind != OutcomeComplete {
			o.Delay = r.Int()
			o.readRevoke(r)
		}
		if o.Kind == OutcomeSuspend {
			o.Await = r.Numbers()
			flags := r.ByteMax(suspendFirst | suspendShielded)
			o.First = flags&suspendFirst != 0
			o.Shielded = flags&suspendShielded != 0
		}
	}
	c.readMissedSteps(r)
}

// Each tag in the tail of a Finish is followed by the index of an outcome, and then by the field's
// value.
const (
	tagResultTypes = iota + 1
	tagFailureDetail
)

// appendTags implements tailed.
func (c *Finish) appendTags(b []byte) []byte {
	for i := range c.Outcomes {
		o := &c.Outcomes[i]
		if o.TypesLen != 0 {
			b = append(b, tagResultTypes)
			b = wire.AppendUint(b, uint64(i))
			b = wire.AppendUint(b, uint64(o.TypesLen))
		}
		if len(o.Detail) > 0 {
			b = append(b, tagFailureDetail)
			b = wire.AppendUint(b, uint64(i))
			b = wire.AppendBytes(b, o.Detail)
		}
	}
	return b
}

// readTag implements tailed.
func (c *Finish) readTag(tag byte, r *reader) {
	switch i := r.Uint(); {
	case i >= uint64(len(c.Outcomes)):
		r.Fail()
	case tag == tagResultTypes:
		c.Outcomes[i].TypesLen = r.Uint32()
	case tag == tagFailureDetail:
		c.Outcomes[i].Detail = r.Bytes()
	default:
		r.Fail()
	}
}

// Bits of the byte that ends an outcome of the kind OutcomeSuspend.
const (
	suspendFirst    = 1 << iota // Outcome.First
	suspendShielded             // Outcome.Shielded
)

// suspensionFlags packs First and Shielded into one byte.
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

// maxPercent is the highest Percent of a progress report.
const maxPercent = 100

func (c *Progress) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(c.Items)))
	for _, p := range c.Items {
		b = wire.AppendUint(b, uint64(p.ID))
		b = wire.AppendUint(b, p.Token)
		b = append(b, p.Percent)
		b = wire.AppendBytes(b, p.Message)
	}
	return b
}

func (c *Progress) decode(r *reader) {
	c.Items = make([]ProgressItem, r.Count())
	for i := range c.Items {
		c.Items[i] = ProgressItem{
			ID:      ID(r.Uint()),
			Token:   r.Uint(),
			Percent: r.ByteMax(maxPercent),
			Message: r.Text(),
		}
	}
}

// encode ends with Grace, which is omitted if it is 0.
func (c *Cancel) encode(b []byte) []byte {
	b = appendIDs(b, c.IDs)
	if c.Grace != 0 {
		b = wire.AppendInt(b, c.Grace)
	}
	return b
}

func (c *Cancel) decode(r *reader) {
	c.IDs = r.ids()
	if r.Len() > 0 {
		c.Grace = r.Int()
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
	c.Only = State(r.ByteMax(byte(DeadLetter)))
}

func (c *Reset) encode(b []byte) []byte { return appendIDs(b, c.IDs) }
func (c *Reset) decode(r *reader)       { c.IDs = r.ids() }

func (c *DeleteFinished) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(c.Refs)))
	for _, f := range c.Refs {
		b = wire.AppendUint(b, uint64(f.ID))
		b = wire.AppendUint(b, uint64(f.Queue))
		b = wire.AppendUint(b, f.Sequence)
	}
	return b
}

func (c *DeleteFinished) decode(r *reader) {
	c.Refs = make([]FinishedRef, r.Count())
	for i := range c.Refs {
		c.Refs[i] = FinishedRef{
			ID:       ID(r.Uint()),
			Queue:    r.Uint32(),
			Sequence: r.Uint(),
		}
	}
}

func (c *Reschedule) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(c.ID))
	b = wire.AppendInt(b, c.RunAt)
	b = wire.AppendInt(b, c.Delay)
	b = wire.AppendBool(b, c.KeepTime)
	return append(b, c.Priority)
}

func (c *Reschedule) decode(r *reader) {
	c.ID = ID(r.Uint())
	c.RunAt = r.Int()
	c.Delay = r.Int()
	c.KeepTime = r.Bool()
	c.Priority = r.Byte()
	if c.Priority >= priorities && c.Priority != KeepPriority {
		r.Fail()
	}
}

func (c *Move) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	return appendIDs(b, c.IDs)
}

func (c *Move) decode(r *reader) {
	c.Queue = r.Text()
	c.IDs = r.ids()
}

// encode ends with the settings that are stored as tagged fields; see tail.go.
func (c *SetQueue) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	b = wire.AppendUint(b, uint64(c.Fields))
	b = c.Settings.append(b)
	return c.Settings.appendTags(b)
}

func (c *SetQueue) decode(r *reader) {
	c.Queue = r.Text()
	c.Fields = SettingsField(r.Uint32())
	c.Settings.read(r)
	r.tail(&c.Settings)
}

func (c *SetQueueMode) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	return append(b, byte(c.Mode))
}

func (c *SetQueueMode) decode(r *reader) {
	c.Queue = r.Text()
	c.Mode = QueueMode(r.ByteMax(byte(queueModeCount - 1)))
}

func (c *PurgeQueue) encode(b []byte) []byte { return wire.AppendBytes(b, c.Queue) }
func (c *PurgeQueue) decode(r *reader)       { c.Queue = r.Text() }

func (*Tick) encode(b []byte) []byte { return b }
func (*Tick) decode(*reader)         {}

func (*ResumeCluster) encode(b []byte) []byte { return b }
func (*ResumeCluster) decode(*reader)         {}

func (c *InstallImage) encode(b []byte) []byte {
	b = append(b, c.SHA256[:]...)
	b = wire.AppendUint(b, c.Timeline)
	b = wire.AppendUint(b, c.Term)
	return c.Adopt.append(b)
}

func (c *InstallImage) decode(r *reader) {
	r.Fill(c.SHA256[:])
	c.Timeline = r.Uint()
	c.Term = r.Uint()
	c.Adopt.read(r)
}

// encode nests the wrapped command with its own frame, so that decode can find where that command
// ends and the optional Owner begins.
func (c *Request) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.ID)
	b = AppendCommand(b, c.Command)
	if c.Owner != "" {
		b = appendOwner(b, c.Owner)
		b = wire.AppendBool(b, c.SkipShared)
	}
	return b
}

func (c *Request) decode(r *reader) {
	c.ID = r.Text()
	c.Command = r.command(opRequest)
	c.Owner = r.owner()
	if c.Owner != "" {
		c.SkipShared = r.Bool()
	}
}

func (c *ResetQuiet) encode(b []byte) []byte {
	b = appendIDs(b, c.IDs)
	return wire.AppendInt(b, c.Before)
}

func (c *ResetQuiet) decode(r *reader) {
	c.IDs = r.ids()
	c.Before = r.Int()
}

func (c *DeleteQueue) encode(b []byte) []byte { return wire.AppendBytes(b, c.Queue) }
func (c *DeleteQueue) decode(r *reader)       { c.Queue = r.Text() }

func (c *Replace) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(c.ID))
	return c.Task.append(b)
}

func (c *Replace) decode(r *reader) {
	c.ID = ID(r.Uint())
	c.Task.read(r)
}

func (c *DrainSession) encode(b []byte) []byte { return wire.AppendUint(b, c.Session) }
func (c *DrainSession) decode(r *reader)       { c.Session = r.Uint() }
