package task

import "github.com/rowlock/rowlock/task/internal/wire"

// This file encodes the commands of bulk operations for the Raft log, with the primitives of
// package wire. operation_command.go declares the commands and documents their fields.

// append encodes the plan's fields in the order of their declaration. StartOperation and the
// operation's record in the state file share this format. The fields from KeepDependencies on
// are in their tails.
func (p *OperationPlan) append(b []byte) []byte {
	b = append(b, byte(p.Action))
	b = wire.AppendBytes(b, p.Queue)
	b = wire.AppendBytes(b, p.Kind)
	b = wire.AppendUint(b, uint64(len(p.States)))
	for _, s := range p.States {
		b = append(b, byte(s))
	}
	b = wire.AppendBytes(b, p.Filter)
	b = wire.AppendBytes(b, p.Name)
	b = wire.AppendUint(b, p.Expected)
	b = wire.AppendUint(b, uint64(p.Rate))
	b = wire.AppendInt(b, p.CanaryWait)
	return wire.AppendUint(b, uint64(p.CanaryFailures))
}

// read decodes the output of append. OperationPlan.check validates the result.
func (p *OperationPlan) read(r *reader) {
	p.Action = OperationAction(r.ByteMax(byte(operationActionCount - 1)))
	p.Queue = r.Text()
	p.Kind = r.Text()
	p.States = make([]State, r.UintMax(uint64(stateCount)))
	for i := range p.States {
		p.States[i] = State(r.ByteMax(byte(stateCount - 1)))
	}
	p.Filter = r.Text()
	p.Name = r.Text()
	p.Expected = r.Uint()
	p.Rate = r.Uint32()
	p.CanaryWait = r.Int()
	p.CanaryFailures = r.Uint16()
}

func (c OperationCursor) append(b []byte) []byte {
	b = wire.AppendUint(b, c.A)
	return wire.AppendUint(b, c.B)
}

// operationCursor decodes the output of OperationCursor.append.
func (r *reader) operationCursor() OperationCursor {
	return OperationCursor{
		A: r.Uint(),
		B: r.Uint(),
	}
}

// encode writes the plan, and then Team unless it is empty.
func (c *StartOperation) encode(b []byte) []byte {
	b = c.Plan.append(b)
	return appendOwner(b, string(c.Team))
}

func (c *StartOperation) decode(r *reader) {
	c.Plan.read(r)
	c.Team = Team(r.owner())
}

// The tags of StartOperation that follow tagKeepDependencies.
const (
	tagPlanExclude = iota + tagKeepDependencies + 1
	tagPlanCause
)

func (c *StartOperation) appendTags(b []byte) []byte {
	b = appendKeepTag(b, c.Plan.KeepDependencies)
	if len(c.Plan.Exclude) > 0 {
		b = append(b, tagPlanExclude)
		b = appendIDs(b, c.Plan.Exclude)
	}
	if c.Plan.Cause != "" {
		b = append(b, tagPlanCause)
		b = wire.AppendBytes(b, c.Plan.Cause)
	}
	return b
}

func (c *StartOperation) readTag(tag byte, r *reader) {
	switch tag {
	case tagPlanExclude:
		c.Plan.Exclude = r.ids()
	case tagPlanCause:
		c.Plan.Cause = r.Text()
	default:
		c.Plan.KeepDependencies = r.keepTag(tag)
	}
}

// encode writes Queue and Sequence only for finished tasks, because an ID locates a live task.
func (c *StepOperation) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(c.ID))
	b = c.From.append(b)
	b = c.To.append(b)
	b = wire.AppendUint(b, c.Visited)
	b = wire.AppendUint(b, uint64(len(c.Tasks)))
	for _, t := range c.Tasks {
		b = wire.AppendUint(b, uint64(t.ID))
		b = append(b, byte(t.State))
		if t.State.Finished() {
			b = wire.AppendUint(b, uint64(t.Queue))
			b = wire.AppendUint(b, t.Sequence)
		}
	}
	b = appendIDs(b, c.Failed)
	return wire.AppendBool(b, c.End)
}

// minOperationTask is the smallest encoding of an OperationTask: one byte each for ID and State. It
// bounds the allocation that a corrupt count can cause.
const minOperationTask = 2

func (c *StepOperation) decode(r *reader) {
	c.ID = ID(r.Uint())
	c.From = r.operationCursor()
	c.To = r.operationCursor()
	c.Visited = r.Uint()
	c.Tasks = make([]OperationTask, r.CountOf(minOperationTask))
	for i := range c.Tasks {
		t := &c.Tasks[i]
		t.ID = ID(r.Uint())
		t.State = State(r.ByteMax(byte(stateCount - 1)))
		if t.State.Finished() {
			t.Queue = r.Uint32()
			t.Sequence = r.Uint()
		}
	}
	c.Failed = r.ids()
	c.End = r.Bool()
}

func (c *AbortOperation) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(c.ID))
	return wire.AppendBytes(b, c.Why)
}

func (c *AbortOperation) decode(r *reader) {
	c.ID = ID(r.Uint())
	c.Why = r.Text()
}
