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

// A Replay finds the commands that panic by trial. It applies the log until a command panics, notes
// the location of that command, and starts another pass that omits it. The pass that reaches the
// end of the log produces the result. What happens to the other commands depends on Replay.Applied:
//
//   - If no cluster has applied the log, they run unchanged. Each entry that lost a command is
//     rewritten, for the member to store in its log.
//   - If a cluster has applied it, later commands may name task IDs and lease tokens that the
//     replay assigns differently. applyDependent corrects or withholds them. An ID is called
//     uncertain if it may identify a different task than it did originally.
//
// Every command that is omitted or affected is written to a file (record.go).

// maxPanics limits the commands that a Replay omits because they panic, and so the number of its
// passes.
const maxPanics = 1000

// ErrCannotSetAside means that omitting commands does not avoid a panic.
var ErrCannotSetAside = errors.New(
	"setting commands aside does not avoid the panic: use a fixed version, or restore to an earlier entry")

// location identifies a command in the log.
type location struct {
	index    uint64 // of the entry
	position int    // within the entry, from 1
}

// Replay applies a log without the commands that panic. A panic leaves the machine unusable, so
// each panic starts another pass over the log.
type Replay struct {
	// Applied says that a cluster applied the whole log, so later commands may depend on the
	// omitted ones.
	Applied bool

	panics map[location]*PanicError // the commands to omit, found in earlier passes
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
		err := replay()
		panicked, ok := errors.AsType[*PanicError](err)
		if !ok {
			return err
		}

		at := location{index: panicked.Index, position: panicked.Position}
		outsideCommands := panicked.Position == 0
		alreadyOmitted := r.panics[at] != nil
		if outsideCommands || alreadyOmitted || len(r.panics) == maxPanics {
			return fmt.Errorf("%w: %w", panicked, ErrCannotSetAside)
		}
		r.panics[at] = panicked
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
	header, err := task.ReadHeader(l.Data)
	if err != nil {
		return task.Effects{}, err
	}

	entry := entryReplay{
		replay:  r,
		machine: m,
		log:     l,
		time:    header.Time,
		file:    file,
		data:    task.AppendHeader(nil, header),
	}
	omittedBefore := len(r.summary.Panics)
	_, effects, err := apply(m, l, false /* want results */, entry.applyCommand)

	if !r.Applied && len(r.summary.Panics) > omittedBefore {
		rewritten := *l
		rewritten.Data = entry.data
		r.rewritten = append(r.rewritten, &rewritten)
	}
	return effects, errors.Join(err, r.err)
}

// entryReplay is the state of one call of Replay.Apply.
type entryReplay struct {
	replay  *Replay
	machine *task.Machine
	log     *raft.Log
	time    task.Time // from the entry's header
	file    io.Writer
	data    []byte // the entry without the omitted commands; incomplete if Replay.Applied is set
}

// applyCommand decides what becomes of the command at a position of the entry. execute applies a
// command to the machine.
func (e *entryReplay) applyCommand(
	position int, c task.Command, execute func(task.Command) task.Result,
) task.Result {
	r := e.replay
	record := func(c task.Command, reason Reason, text string) {
		r.write(e.file, e.newRecord(position, c, reason, text))
	}
	if panicked := r.panics[location{index: e.log.Index, position: position}]; panicked != nil {
		record(c, Panicked, panicked.Value)
		c = r.omit(e.machine, c, panicked)
	}

	switch {
	case c == nil: // omitted without a replacement
		return task.Result{}
	case !r.Applied:
		e.data = task.AppendCommand(e.data, c)
	case r.Changed():
		return r.applyDependent(e.machine, c, execute, record)
	}
	return execute(c)
}

func (e *entryReplay) newRecord(position int, c task.Command, reason Reason, text string) Record {
	return Record{
		Index:    e.log.Index,
		Term:     e.log.Term,
		Position: position,
		Time:     time.UnixMicro(e.time).UTC(),
		Reason:   reason,
		Error:    text,
		Summary:  describe(c),
		Command:  task.Inner(c),
		Encoded:  task.AppendCommand(nil, c),
	}
}

// write counts a record and appends it to the file. Apply returns the first error.
func (r *Replay) write(file io.Writer, record Record) {
	if record.Reason != Panicked {
		r.summary.Affected++
	}
	if r.err == nil {
		r.err = json.NewEncoder(file).Encode(record)
	}
}

// omit records the omission of a command that panicked, and keeps later tasks from taking the IDs
// that the command would have assigned. It returns the command's replacement, or nil.
func (r *Replay) omit(m *task.Machine, c task.Command, panicked *PanicError) task.Command {
	before := m.View().Counters()
	if !r.Changed() {
		r.lastToken = before.LastToken
	}
	r.summary.Panics = append(r.summary.Panics, panicked.Error())

	if r.Applied {
		if exact := m.Skip(c); !exact {
			r.markUncertain(before.NextID)
		}
		return nil
	}

	// The members apply the rewritten entry, so the IDs must be reserved by a command in it.
	ids, _ := m.View().PredictIDs(c)
	reserve := &task.AdvanceCounters{Spare: ids}
	if ids > 0 && m.View().FeatureLevel() >= task.LevelOf(reserve) {
		return reserve
	}
	return nil
}

// markUncertain records that IDs starting at from may differ from the IDs that were originally
// assigned.
func (r *Replay) markUncertain(from task.ID) {
	if r.summary.UncertainFrom == 0 {
		r.summary.UncertainFrom = from
	}
}

// uncertain reports whether id may identify a different task than it did originally.
func (r *Replay) uncertain(id task.ID) bool {
	return r.summary.UncertainFrom != 0 && id >= r.summary.UncertainFrom
}

// recorder writes a command to the file.
type recorder func(c task.Command, reason Reason, text string)

// applyDependent applies a command that was proposed in a state that included an omitted command.
// When in doubt, it lets a task run again rather than complete, cancel or delete the wrong one.
func (r *Replay) applyDependent(
	m *task.Machine, c task.Command, execute func(task.Command) task.Result, record recorder,
) task.Result {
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

	next := m.View().Counters().NextID
	result := execute(c)
	switch code := rejection(result); {
	case code != task.OK:
		record(c, Rejected, code.Error())
		if code != task.NotLive {
			// The log does not say whether the command was also rejected originally. If it was
			// not, it may have assigned IDs that later tasks now get.
			r.markUncertain(next)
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

// matchLeases changes a Finish command, which reports the outcomes of attempts. It gives each
// outcome the lease token that its task has in this replay, because one missing task shifts the
// tokens of all later leases. It removes and returns the outcomes of tasks whose identity is
// uncertain.
func (r *Replay) matchLeases(m *task.Machine, finish *task.Finish) (withheld []task.Outcome) {
	for i, outcome := range finish.Outcomes {
		if r.uncertain(outcome.ID) {
			withheld = append(withheld, outcome)
			continue
		}
		session, token, running := m.View().LeaseOf(outcome.ID)
		leasedAfterOmission := outcome.Token > r.lastToken
		if running && leasedAfterOmission {
			finish.Outcomes[i].Session = session
			finish.Outcomes[i].Token = token
		}
	}

	finish.Outcomes = slices.DeleteFunc(finish.Outcomes, func(outcome task.Outcome) bool {
		return r.uncertain(outcome.ID)
	})
	return withheld
}

// rejection returns a result's first code other than OK, preferring any other code to NotLive.
// NotLive means that a task has finished or never existed. It is the only rejection after which
// applyDependent still trusts later IDs, so it must not hide another code.
func rejection(result task.Result) task.Code {
	code := result.Code
	for _, item := range result.Items {
		replaceable := code == task.OK || code == task.NotLive
		if replaceable && item.Code != task.OK {
			code = item.Code
		}
	}
	return code
}
