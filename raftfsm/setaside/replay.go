package setaside

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// maxPanics limits the commands that a Replay omits because they panic, and so the number of its
// passes.
const maxPanics = 1000

// ErrCannotSetAside means that omitting commands does not avoid a panic.
var ErrCannotSetAside = errors.New("setting commands aside does not avoid the panic: use a fixed version, or restore to an earlier entry")

// location identifies a command in the log.
type location struct {
	index    uint64
	position int
}

// Replay applies a log without the commands that panic. A panic leaves the machine unusable, so
// each panic starts another pass over the log.
type Replay struct {
	// Applied says that a cluster applied the whole log, so later commands may depend on the
	// omitted ones.
	Applied bool

	panics map[location]*PanicError
	pass
}

// pass is the state of one pass over the log.
type pass struct {
	summary   Summary
	rewritten []*raft.Log
	lastToken uint64 // last fencing token that was issued before the first omitted command
	err       error  // first error from writing the file
}

// Run calls replay until it returns something other than a *PanicError. Each call must start from
// the same state with an empty file, and pass every command entry to r.Apply.
func (r *Replay) Run(replay func() error) error {
	r.panics = map[location]*PanicError{}
	for {
		r.pass = pass{summary: Summary{Panics: []string{}}}
		var p *PanicError
		if err := replay(); !errors.As(err, &p) {
			return err
		}
		at := location{p.Index, p.Position}
		if p.Position == 0 || r.panics[at] != nil || len(r.panics) == maxPanics {
			return fmt.Errorf("%w: %w", p, ErrCannotSetAside)
		}
		r.panics[at] = p
	}
}

// Summary describes the current pass.
func (r *Replay) Summary() Summary { return r.summary }

// Changed reports whether the current pass has omitted a command. From then on, state hashes in the
// log no longer apply.
func (r *Replay) Changed() bool { return len(r.summary.Panics) > 0 }

// Rewritten returns the entries that changed, as members must apply them. It is empty if Applied is
// set.
func (r *Replay) Rewritten() []*raft.Log { return r.rewritten }

// Apply applies a command entry, and writes a Record to file for each command that it sets aside.
func (r *Replay) Apply(m *task.Machine, l *raft.Log, file io.Writer) (task.Effects, error) {
	h, err := task.ReadHeader(l.Data)
	if err != nil {
		return task.Effects{}, err
	}
	data := task.AppendHeader(nil, h)
	before := len(r.summary.Panics)
	_, effects, err := apply(m, l, false, func(position int, c task.Command, execute func(task.Command) task.Result) task.Result {
		record := func(c task.Command, reason Reason, text string) {
			r.write(file, Record{
				Index: l.Index, Term: l.Term, Position: position, Time: time.UnixMicro(h.Time).UTC(), Reason: reason, Error: text,
				Summary: describe(c), Command: task.Inner(c), Encoded: task.AppendCommand(nil, c),
			})
		}
		if p := r.panics[location{l.Index, position}]; p != nil {
			record(c, Panicked, p.Value)
			c = r.omit(m, c, p)
		}
		switch {
		case c == nil:
			return task.Result{}
		case !r.Applied:
			data = task.AppendCommand(data, c)
		case r.Changed():
			return r.applyDependent(m, c, execute, record)
		}
		return execute(c)
	})
	if !r.Applied && len(r.summary.Panics) > before {
		entry := *l
		entry.Data = data
		r.rewritten = append(r.rewritten, &entry)
	}
	return effects, errors.Join(err, r.err)
}

func (r *Replay) write(file io.Writer, record Record) {
	if record.Reason != Panicked {
		r.summary.Affected++
	}
	if r.err == nil {
		r.err = json.NewEncoder(file).Encode(record)
	}
}

// omit keeps later tasks from taking the IDs of a command that panicked. It returns the command's
// replacement, or nil.
func (r *Replay) omit(m *task.Machine, c task.Command, p *PanicError) task.Command {
	before := m.Counters()
	if !r.Changed() {
		r.lastToken = before.LastToken
	}
	r.summary.Panics = append(r.summary.Panics, p.Error())
	if r.Applied {
		if !m.Skip(c) {
			r.distrust(before.NextID)
		}
		return nil
	}
	ids, _ := m.Footprint(c)
	if reserve := (&task.AdvanceCounters{Spare: ids}); ids > 0 && m.FeatureLevel() >= task.LevelOf(reserve) {
		return reserve
	}
	return nil
}

// distrust records that IDs starting at from may differ from the IDs that were originally assigned.
func (r *Replay) distrust(from task.ID) {
	if r.summary.UncertainFrom == 0 {
		r.summary.UncertainFrom = from
	}
}

func (r *Replay) uncertain(id task.ID) bool {
	return r.summary.UncertainFrom != 0 && id >= r.summary.UncertainFrom
}

// recorder writes a command to the file.
type recorder func(c task.Command, reason Reason, text string)

// applyDependent applies a command that was proposed in a state that included an omitted command.
// When in doubt, it lets a task run again rather than complete, cancel or delete the wrong one.
func (r *Replay) applyDependent(m *task.Machine, c task.Command, execute func(task.Command) task.Result, record recorder) task.Result {
	if finish, ok := task.Inner(c).(*task.Finish); ok {
		if withheld := r.matchLeases(m, finish); len(withheld) > 0 {
			record(&task.Finish{Outcomes: withheld}, Withheld, "")
		}
	}
	ambiguous := r.uncertain(highestID(c))
	if ambiguous && !onlyCreates(c) {
		record(c, Withheld, "")
		return task.Result{}
	}
	next := m.Counters().NextID
	result := execute(c)
	switch code := rejection(result); {
	case code != task.OK:
		record(c, Rejected, code.Error())
		if code != task.NotLive { // the log does not say whether the command was also rejected originally
			r.distrust(next)
		}
	case ambiguous:
		record(c, Ambiguous, "")
	}
	return result
}

// onlyCreates reports whether a command creates tasks without changing one that it names.
func onlyCreates(c task.Command) bool {
	switch c := task.Inner(c).(type) {
	case *task.Enqueue, *task.EnqueueGraph:
		return true
	case *task.ImportTasks:
		return !c.Replace
	}
	return false
}

// matchLeases gives each outcome the token that its task has in this replay, because one missing
// task shifts the tokens of all later leases. It removes and returns the outcomes of tasks whose
// identity is uncertain.
func (r *Replay) matchLeases(m *task.Machine, c *task.Finish) (withheld []task.Outcome) {
	for i, o := range c.Outcomes {
		if r.uncertain(o.ID) {
			withheld = append(withheld, o)
		} else if session, token, ok := m.LeaseOf(o.ID); ok && o.Token > r.lastToken {
			c.Outcomes[i].Session = session
			c.Outcomes[i].Token = token
		}
	}
	c.Outcomes = slices.DeleteFunc(c.Outcomes, func(o task.Outcome) bool { return r.uncertain(o.ID) })
	return withheld
}

// rejection returns a result's first code other than OK, preferring any other code to NotLive.
func rejection(result task.Result) task.Code {
	code := result.Code
	for _, item := range result.Items {
		if item.Code != task.OK && (code == task.OK || code == task.NotLive) {
			code = item.Code
		}
	}
	return code
}
