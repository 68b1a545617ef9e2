package task_test

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/task"
)

// replica is a real machine with its own disk. Replicas save and load at different times.
type replica struct {
	machine *task.Machine
	disk    *disk
	log     []logged // entries after the state on disk
	frozen  int      // length of the log at Freeze
	saved   uint64   // last entry that the disk includes
	phase   phase
	tight   bool // its machine has lowered limits
	queues  int  // queue limit of a tight replica; 0 is the default
}

// logged is an entry of the replicated log.
type logged struct {
	term  uint64
	entry []byte
}

// phase is the progress of a checkpoint.
type phase int

const (
	idle phase = iota
	prepared
	capturing
	captured
	written // on disk, but Committed has not been called
)

func newReplica() *replica {
	r := &replica{machine: task.NewMachine(), disk: newDisk()}
	r.machine.KeepEvents(modelEvents, 0)
	return r
}

// tighten lowers the machine's limits so that tests reach them.
func (r *replica) tighten() {
	r.tight = true
	r.machine.Tighten()
	if r.queues > 0 {
		r.machine.TightenQueues(r.queues)
	}
}

func (r *replica) apply(term uint64, entry []byte) ([]task.Result, task.Effects, error) {
	r.log = append(r.log, logged{term, entry})
	r.machine.BeginEntry(indexOf(entry))
	return r.machine.Apply(term, entry, true)
}

// checkpointStep performs the next step of a checkpoint: prepare up to max records, freeze, capture up to max tasks, write or commit.
func (r *replica) checkpointStep(max, payloadBudget int) error {
	switch r.phase {
	case idle:
		if r.machine.Prepare(max) {
			r.phase = prepared
		}
	case prepared:
		r.machine.Freeze()
		r.frozen = len(r.log)
		r.phase = capturing
	case capturing:
		if r.machine.Capture(max) {
			r.phase = captured
		}
	case captured:
		if err := r.disk.commit(r.machine.Frozen()); err != nil {
			return err
		}
		if r.frozen > 0 {
			r.saved = indexOf(r.log[r.frozen-1].entry)
		}
		r.log = r.log[r.frozen:]
		r.phase = written
	case written:
		if r.machine.Shed(payloadBudget, max) {
			r.machine.Committed(payloadBudget)
			r.phase = idle
		}
	}
	return nil
}

// checkpoint finishes any checkpoint in progress, and then takes another.
func (r *replica) checkpoint() error {
	for r.phase != idle {
		if err := r.checkpointStep(1, 0); err != nil {
			return err
		}
	}
	for {
		if err := r.checkpointStep(1<<20, 0); err != nil || r.phase == idle {
			return err
		}
	}
}

// restart loads the machine from the disk and replays the rest of the log.
func (r *replica) restart() error {
	m, err := r.disk.load()
	if err != nil {
		return err
	}
	if r.machine, r.phase = m, idle; r.tight {
		r.tighten()
	}
	m.KeepEvents(modelEvents, r.saved)
	for _, l := range r.log {
		m.BeginEntry(indexOf(l.entry))
		if _, _, err := m.Apply(l.term, l.entry, false); err != nil && !errors.Is(err, task.ErrRestored) {
			return fmt.Errorf("replay: %w", err)
		}
	}
	return nil
}

// hydrate reads a payload that is on disk only.
func (r *replica) hydrate(t task.Task) (task.Task, error) {
	if !t.PayloadOnDisk {
		return t, nil
	}
	payload, err := r.disk.payload(t.ID)
	t.Payload, t.PayloadOnDisk = payload, false
	return t, err
}

// hydrateLeased reads the payloads of leased tasks. It must be called before the disk changes.
func (r *replica) hydrateLeased(results []task.Result) error {
	for _, result := range results {
		for i := range result.Leased {
			l := &result.Leased[i]
			if !l.PayloadOnDisk {
				continue
			}
			payload, err := r.disk.payload(l.ID)
			if err != nil {
				return err
			}
			l.Payload, l.PayloadOnDisk = payload, false
		}
	}
	return nil
}

// task returns a live or finished task, wherever it is.
func (r *replica) task(want task.Task) (task.Task, bool, error) {
	t, ok := r.machine.Task(want.ID)
	if !ok && want.State.Finished() {
		return r.disk.finished(want.QueueNumber, want.HistorySequence)
	}
	if !ok {
		return t, false, nil
	}
	t, err := r.hydrate(t)
	return t, true, err
}

// indexOf returns the log index of a test entry, which is stored in its header.
func indexOf(entry []byte) uint64 {
	h, err := task.ReadHeader(entry)
	if err != nil { // a fuzzer's input
		return 0
	}
	return h.Seq
}
