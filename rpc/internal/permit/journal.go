package permit

import (
	"context"
	"errors"
	"strconv"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Leases reports whether a task is live and in a queue that the caller may work on. Otherwise the
// handler returns "not found" rather than a denial, because workers stop when they are denied.
func (p *Permit) Leases(v *raftfsm.View, id task.ID) bool {
	queue := v.LiveQueue(id)
	if p == nil {
		return queue != ""
	}
	p.consulted.Store(true)
	return queue != "" && p.Method.covers(queue)
}

// errRefused makes resolve repeat a check on an up-to-date state.
var errRefused = errors.New("refused")

// JournalWrites sets refusals[i] for each write that Commands would deny, unless it is already set.
// A request carries the writes of many tasks, and a denial would fail them all.
func (p *Permit) JournalWrites(ctx context.Context, writes []task.JournalWrite, refusals []error) error {
	if p == nil {
		return nil
	}
	p.consulted.Store(true)
	found := make([]error, len(writes))
	err := p.resolve(ctx, func(v *raftfsm.View) (err error) {
		for i := range writes {
			found[i] = refusals[i]
			if found[i] != nil {
				continue
			}
			found[i] = p.journalWrite(v, &writes[i])
			if found[i] != nil {
				err = errRefused
			}
		}
		return err
	})
	if err != nil && !errors.Is(err, errRefused) {
		return err
	}
	copy(refusals, found)
	return nil
}

func (p *Permit) journalWrite(v *raftfsm.View, w *task.JournalWrite) error {
	switch {
	case !p.Leases(v, w.ID):
		return &fault.Task{ID: w.ID, Code: task.NotLive}
	case w.Child == nil:
		return nil
	case !p.Produce.covers(w.Child.Queue):
		return p.Produce.Denial(p.Caller, "spawn a child in "+strconv.Quote(w.Child.Queue))
	case w.Child.Batch != 0:
		if err := p.batchesCheck([]task.ID{w.Child.Batch})(v); err != nil {
			return err
		}
	}
	return p.checkTaskQueues(w.Child)
}

// RedactJournal removes the values and error texts from a journal, which may be nil.
func RedactJournal(j *pb.Journal) {
	for _, e := range j.GetEntries() {
		e.Value = nil
		e.ErrorDetail = nil
		e.ValueOmitted = e.GetValueBytes() > 0
		hide(&e.Error)
	}
}
