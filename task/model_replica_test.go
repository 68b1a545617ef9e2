package task_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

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

	historyBytes uint64 // default limit on the size of a history; 0 is the machine's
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
// It first compacts the machine, which must be invisible in every phase.
func (r *replica) checkpointStep(max, payloadBudget int) error {
	r.machine.Compact(max)
	if r.machine.View().LiveTasks() <= 100 { // too few to be moved by Compact
		r.machine.MoveTasks()
	}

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
	if r.historyBytes > 0 {
		m.TightenHistoryBytes(r.historyBytes)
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
	if err != nil && t.Failure != nil {
		payload, err = r.disk.payload(t.Failure.ID)
	}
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
			if err != nil && l.Failure != nil {
				payload, err = r.disk.payload(l.Failure.ID)
			}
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
	t, ok := r.machine.View().Task(want.ID)
	if !ok && want.State.Finished() {
		return r.disk.finished(want.QueueNumber, want.HistorySequence)
	}
	if !ok {
		return t, false, nil
	}
	if t.LacksValues() { // a checkpoint may have moved them to the history, and not yet told the machine
		if stored, moved, err := r.disk.finished(t.QueueNumber, t.HistorySequence); moved || err != nil {
			return stored, moved, err
		}
	}
	t, err := r.hydrate(t)
	return t, true, err
}

// indexOf returns the log index of a test entry, which is stored in its header.
func indexOf(entry []byte) uint64 {
	h, err := task.ReadHeader(entry)
	if err != nil { // fuzz tests pass entries with invalid headers
		return 0
	}
	return h.Seq
}

// disk is a state file made of maps. It checks the properties that the real store relies on: a checkpoint is sorted, and the records that
// it refers to exist.
type disk struct {
	records map[task.Kind]map[string][]byte
	tasks   map[task.ID]diskTask
	history map[uint32]map[uint64]diskTask
}

type diskTask struct {
	id      task.ID
	record  []byte
	payload []byte
}

func newDisk() *disk {
	return &disk{
		records: map[task.Kind]map[string][]byte{},
		tasks:   map[task.ID]diskTask{},
		history: map[uint32]map[uint64]diskTask{},
	}
}

// print writes the disk's entire contents.
func (d *disk) print(to io.Writer) {
	for _, kind := range slices.Sorted(maps.Keys(d.records)) {
		for _, key := range slices.Sorted(maps.Keys(d.records[kind])) {
			fmt.Fprintf(to, "%d %x %x\n", kind, key, d.records[kind][key])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		fmt.Fprintf(to, "task %d %x %x\n", id, d.tasks[id].record, d.tasks[id].payload)
	}
	for _, queue := range slices.Sorted(maps.Keys(d.history)) {
		for _, sequence := range slices.Sorted(maps.Keys(d.history[queue])) {
			t := d.history[queue][sequence]
			fmt.Fprintf(to, "finished %d %d %x %x\n", queue, sequence, t.record, t.payload)
		}
	}
}

// commit applies a checkpoint. History comes first: it moves payloads away from live records that Tasks then deletes.
func (d *disk) commit(cp *task.Checkpoint) error {
	if err := checkOrder(cp); err != nil {
		return err
	}
	for _, c := range cp.History { // it copies values that the records delete
		for _, f := range c.Tasks {
			if err := d.append(c.Queue, f); err != nil {
				return err
			}
		}
	}
	for _, r := range cp.Records {
		if d.records[r.Kind] == nil {
			d.records[r.Kind] = map[string][]byte{}
		}
		if r.Value == nil {
			delete(d.records[r.Kind], string(r.Key))
		} else {
			d.records[r.Kind][string(r.Key)] = bytes.Clone(r.Value)
		}
	}
	changes := slices.Clone(cp.Tasks)
	for i, t := range changes {
		if t.PayloadFrom != 0 {
			changes[i].Payload = d.tasks[t.PayloadFrom].payload
		}
	}
	for _, t := range changes {
		if err := d.put(t); err != nil {
			return err
		}
	}
	for _, t := range cp.Trims {
		maps.DeleteFunc(d.history[t.Queue], func(sequence uint64, _ diskTask) bool { return sequence < t.Before })
	}
	for _, f := range cp.Deleted {
		delete(d.history[f.Queue], f.Sequence)
	}
	return nil
}

func checkOrder(cp *task.Checkpoint) error {
	if !slices.IsSortedFunc(cp.Records, func(a, b task.Record) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), bytes.Compare(a.Key, b.Key))
	}) {
		return fmt.Errorf("the checkpoint's records are out of order: %v", cp.Records)
	}
	for i := 1; i < len(cp.Tasks); i++ {
		if cp.Tasks[i-1].ID >= cp.Tasks[i].ID {
			return fmt.Errorf("the checkpoint's task %d comes before %d", cp.Tasks[i-1].ID, cp.Tasks[i].ID)
		}
	}
	for i, c := range cp.History {
		for j := 1; j < len(c.Tasks); j++ {
			if c.Tasks[j-1].Sequence+1 != c.Tasks[j].Sequence {
				return fmt.Errorf("queue %d: sequence %d comes before %d", c.Queue, c.Tasks[j-1].Sequence, c.Tasks[j].Sequence)
			}
		}
		if i > 0 && cp.History[i-1].Queue > c.Queue {
			return fmt.Errorf("history of queue %d comes before that of %d", cp.History[i-1].Queue, c.Queue)
		}
	}
	return nil
}

func (d *disk) append(queue uint32, f task.Finished) error {
	if d.history[queue] == nil {
		d.history[queue] = map[uint64]diskTask{}
	}
	payload := bytes.Clone(f.Payload)
	if f.PayloadOnDisk {
		t, ok := d.tasks[cmp.Or(f.PayloadFrom, f.ID)]
		if !ok {
			return fmt.Errorf("the payload of finished task %d isn't on disk", f.ID)
		}
		payload = t.payload
	}
	if _, ok := d.history[queue][f.Sequence]; ok {
		return fmt.Errorf("queue %d: sequence %d is written twice", queue, f.Sequence)
	}
	d.history[queue][f.Sequence] = diskTask{f.ID, bytes.Clone(f.StoredRecord(d.journalValue)), payload}
	return nil
}

func (d *disk) journalValue(key []byte) []byte { return d.records[task.KindJournalValue][string(key)] }

func (d *disk) put(c task.TaskChange) error {
	if c.Record == nil {
		delete(d.tasks, c.ID)
		return nil
	}
	payload := bytes.Clone(c.Payload)
	if c.KeepPayload {
		old, ok := d.tasks[c.ID]
		if !ok {
			return fmt.Errorf("the payload of task %d is to be kept, but isn't on disk", c.ID)
		}
		payload = old.payload
	}
	d.tasks[c.ID] = diskTask{c.ID, bytes.Clone(c.Record), payload}
	return nil
}

// load builds the machine that the disk holds.
func (d *disk) load() (*task.Machine, error) {
	return d.loadWith(task.NewLoader(task.SupportedLevel))
}

func (d *disk) loadWith(l *task.Loader) (*task.Machine, error) {
	for _, kind := range task.Kinds {
		for _, key := range slices.Sorted(maps.Keys(d.records[kind])) {
			if err := l.Record(kind, []byte(key), d.records[kind][key]); err != nil {
				return nil, fmt.Errorf("load record %d/%x: %w", kind, key, err)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		t := task.LoadedTask{ID: id, Record: d.tasks[id].record, PayloadLen: len(d.tasks[id].payload)}
		t.Decode()
		if err := l.Task(&t); err != nil {
			return nil, fmt.Errorf("load task %d: %w", id, err)
		}
	}
	return l.Machine()
}

// payload returns the payload of a live or finished task.
func (d *disk) payload(id task.ID) ([]byte, error) {
	if t, ok := d.tasks[id]; ok {
		return t.payload, nil
	}
	for _, h := range d.history {
		for _, t := range h {
			if t.id == id {
				return t.payload, nil
			}
		}
	}
	return nil, fmt.Errorf("task %d: the payload is said to be on disk and isn't", id)
}

// finished reads a task of the history.
func (d *disk) finished(queue uint32, sequence uint64) (task.Task, bool, error) {
	f, ok := d.history[queue][sequence]
	if !ok {
		return task.Task{}, false, nil
	}
	t, err := task.DecodeFinished(f.record)
	t.Payload, t.PayloadLen, t.PayloadOnDisk = f.payload, uint32(len(f.payload)), false
	return t, true, err
}

// stored returns the disk's contents in the format of Machine.Stored.
func (d *disk) stored() []string {
	var all []string
	for kind, records := range d.records {
		for key, value := range records {
			if kind == task.KindJournalValue {
				value = nil
			}
			all = append(all, fmt.Sprintf("record %d/%x: %x", kind, key, value))
		}
	}
	for id, t := range d.tasks {
		all = append(all, fmt.Sprintf("task %d: %x", id, t.record))
	}
	slices.Sort(all)
	return all
}

// saver is a replica whose checkpoints are compared with the state at Freeze.
type saver struct {
	tightGroup
	*replica
	want []string // expected contents of the disk after the current checkpoint
}

// applySome applies some entries, each of which may be a Tick.
func (s *saver) applySome(t *rapid.T) {
	for range rapid.IntRange(0, 3).Draw(t, "entries") {
		if rapid.IntRange(0, 4).Draw(t, "tick") == 0 {
			s.tick(t)
		} else {
			s.entry(t)
		}
	}
}

// freeze prepares some records, a few at a time with changes in between, and begins a checkpoint.
func (s *saver) freeze(t *rapid.T) {
	for range rapid.IntRange(0, 3).Draw(t, "preparations") {
		s.machine.Prepare(rapid.IntRange(0, 20).Draw(t, "most"))
		s.applySome(t)
	}
	s.phase = prepared
	s.step(t)
	s.want = s.machine.Stored()
}

func (s *saver) step(t *rapid.T) {
	t.Helper()
	if err := s.checkpointStep(rapid.IntRange(1, 10).Draw(t, "most"), 0); err != nil {
		t.Fatalf("checkpoint: %v", err)
	}
}

// write writes the checkpoint while the state keeps changing. It may first simulate a full disk.
func (s *saver) write(t *rapid.T) {
	for s.phase == capturing {
		s.step(t)
		s.applySome(t)
	}
	for rapid.IntRange(0, 3).Draw(t, "the disk is full") == 0 {
		s.machine.Frozen()
		s.applySome(t)
	}
	s.step(t)
	got := s.disk.stored()
	for _, x := range got {
		if !slices.Contains(s.want, x) {
			t.Fatalf("the disk has a record that the state lacked at Freeze: %s", x)
		}
	}
	for _, x := range s.want {
		if !slices.Contains(got, x) {
			t.Fatalf("the disk lacks a record that the state had at Freeze: %s", x)
		}
	}
}

// TestCheckpointSavesStateAtFreeze checks that the disk receives the state as of Freeze, regardless of prepared records, later changes,
// full disks and restarts.
func TestCheckpointSavesStateAtFreeze(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newTightGroup(2)
		s := &saver{tightGroup: g, replica: g.replicas[1]}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.SupportedLevel})
		for range rapid.IntRange(1, 5).Draw(t, "checkpoints") {
			s.applySome(t)
			s.freeze(t)
			if rapid.IntRange(0, 9).Draw(t, "dies") > 0 {
				s.write(t)
			}
			if s.phase != written || rapid.IntRange(0, 3).Draw(t, "restarts") == 0 {
				if err := s.replica.restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			}
			for s.phase != idle {
				s.applySome(t)
				s.step(t)
			}
			g.check(t)
		}
	})
}
