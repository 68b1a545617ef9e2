package store

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/wal"
	"github.com/rowlock/rowlock/task"
)

// RepairReport describes the result of a repair.
type RepairReport struct {
	Quarantine string    `json:"quarantine"` // path of the quarantine directory
	Records    int       `json:"records"`    // number of quarantined records
	Tasks      []task.ID `json:"tasks"`      // lost or damaged tasks, if known
	Notes      []string  `json:"notes"`      // descriptions of what was repaired or lost
	LiveTasks  uint64    `json:"live_tasks"` // number of remaining live tasks
	LogLost    bool      `json:"log_lost"`   // whether the log was damaged, so that entries may be lost
}

// ErrBeyondRepair means that the readable data does not form a valid state. Nothing was changed.
var ErrBeyondRepair = errors.New("beyond repair: rebuild the member from others, or restore a backup")

// Repair builds a valid state from the readable parts of a stopped member's files. It copies every
// record with a correct checksum, rebuilds the history index, the digests and all counts, and drops
// data that depends on lost records. The dropped records and the original files are kept in
// DIR/quarantine.
//
// The repaired state differs from that of the other members, so the member must not rejoin them.
// Repair marks the directory as diverged. The caller must make it the only member of a new cluster
// and then call ClearDiverged. After a crash, each file is either the complete original or its
// complete replacement.
//
// Repair returns ErrLocked if the member is running. After ErrBeyondRepair, ErrNoSpace, ErrFormat or
// task.ErrNewerLevel, nothing was changed.
func Repair(ctx context.Context, o Options) (_ *RepairReport, err error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	d := Dir(o.Dir)
	lock, err := lockDir(d)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := d.cleanIncoming(); err != nil {
		return nil, err
	}
	q, err := newQuarantine(d, o.Now())
	if err != nil {
		return nil, err
	}
	defer q.discard()
	r := &repair{options: o, dir: d, quarantine: q, report: RepairReport{Quarantine: q.dir}, ctx: ctx}
	if err := r.run(); err != nil {
		return nil, fmt.Errorf("repair: %w", err)
	}
	return &r.report, nil
}

// repair holds the state of one repair.
type repair struct {
	options    Options
	dir        Dir
	quarantine *quarantine
	report     RepairReport
	ctx        context.Context // context of the Repair call
	fresh      *bbolt.DB
	position   Position
	machine    *task.Machine
}

func (r *repair) note(format string, args ...any) {
	r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, args...))
}

// refuseNewer returns ErrFormat if a newer version wrote the state file or the log. A repair would
// drop whatever it does not understand.
func (r *repair) refuseNewer() error {
	stateErr := checkPages(r.dir.State(), nil)
	formatErr := checkFormat(salvageMeta(r.dir.State()).get(keyFormat))
	l, logErr := readLogFiles(r.dir)
	if l != nil {
		_ = l.closeFiles() // opened read-only
	}
	for _, err := range []error{stateErr, formatErr, logErr} {
		if errors.Is(err, ErrFormat) {
			return err
		}
	}
	return nil
}

func (r *repair) run() error {
	if err := r.refuseNewer(); err != nil {
		return err
	}
	path := r.dir.temporaryPath("repaired.db")
	if err := r.build(path); err != nil {
		return err
	}
	check, err := CheckImage(r.ctx, path, CheckOptions{SupportedLevel: r.options.SupportedLevel})
	if err != nil {
		return err
	}
	if !check.Sound() {
		return fmt.Errorf("%w (%s)", ErrBeyondRepair, check.Findings[0])
	}
	r.report.LiveTasks = check.LiveTasks
	log, err := r.log()
	if err != nil {
		return err
	}
	r.report.Records = r.quarantine.records
	for id := range r.quarantine.tasks {
		r.report.Tasks = append(r.report.Tasks, id)
	}
	slices.Sort(r.report.Tasks)
	return r.replace(path, log)
}

// replace quarantines the original files and installs the repaired ones. log is empty if the log
// needs no repair. The files are not replaced in one atomic step, so replace first marks the
// directory as diverged. A server then refuses to start from a mix of old and new files.
func (r *repair) replace(state, log string) error {
	if err := MarkDiverged(string(r.dir), "it was repaired, and isn't a cluster of its own yet: repeat 'rowlock check --repair'"); err != nil {
		return err
	}
	for _, x := range []struct{ from, to string }{{state, r.dir.State()}, {log, r.dir.Log()}} {
		if x.from == "" {
			continue
		}
		if err := r.quarantine.keep(x.to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if log != "" {
		if err := r.quarantine.keepAll(r.dir.Segments()); err != nil {
			return err
		}
	}
	if err := r.quarantine.finish(&r.report); err != nil {
		return err
	}
	for _, x := range []struct{ from, to string }{{log, r.dir.Log()}, {state, r.dir.State()}} {
		if x.from == "" {
			continue
		}
		if err := errors.Join(disk.Sync(x.from), disk.MoveDurably(x.from, x.to)); err != nil {
			return err
		}
	}
	return nil
}

// ClearDiverged durably removes the marker that MarkDiverged wrote.
func ClearDiverged(dir string) error {
	if err := os.Remove(Dir(dir).Diverged()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the divergence marker: %w", err)
	}
	return disk.Sync(dir)
}

// build creates the repaired state file at path.
func (r *repair) build(path string) (err error) {
	options := boltOptions(0)
	options.PageSize = statePage
	options.NoSync = true
	err = guard(func() (err error) {
		r.fresh, err = bbolt.Open(path, 0o600, options)
		return err
	})
	if err != nil {
		return disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, r.fresh.Sync(), r.fresh.Close()) }()
	for _, step := range []func() error{r.salvage, r.tasks, r.load, r.histories, r.digests} {
		if err := errors.Join(r.ctx.Err(), disk.NoSpace(guard(step))); err != nil {
			return err
		}
	}
	return nil
}

// load loads the salvaged records into a state machine that repairs inconsistencies, and writes its
// corrections to the new file.
func (r *repair) load() error {
	l := task.NewRepairer(cmp.Or(r.options.SupportedLevel, task.SupportedLevel))
	tx, err := r.fresh.Begin(false)
	if err != nil {
		return err
	}
	v := &View{tx: tx}
	err = v.load(l)
	if err == nil {
		r.machine, err = l.Machine()
	}
	err = errors.Join(err, tx.Rollback())
	if errors.Is(err, task.ErrNewerLevel) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", ErrBeyondRepair, err)
	}
	notes, cp := l.Repaired()
	r.report.Notes = append(r.report.Notes, notes...)
	return r.write(cp)
}

// write writes a checkpoint of corrected records. It does not update the digests, which are
// computed last.
func (r *repair) write(cp *task.Checkpoint) error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		a := &arena{}
		for _, x := range cp.Records {
			b, err := tx.CreateBucketIfNotExists([]byte(bucketOf(x.Kind)))
			if err != nil {
				return err
			}
			key := recordKey(x.Kind, x.Key)
			if x.Value == nil {
				err = b.Delete(key)
			} else {
				err = b.Put(key, frame(a, key, x.Value))
			}
			if err != nil {
				return err
			}
		}
		return r.writeTasks(tx, a, cp.Tasks)
	})
}

func (r *repair) writeTasks(tx *bbolt.Tx, a *arena, changes []task.TaskChange) error {
	tasks := tx.Bucket([]byte(bucketTask))
	payloads := tx.Bucket([]byte(bucketPayload))
	for i := range changes {
		c := &changes[i]
		key := taskKey(c.ID)
		old := tasks.Get(key[:])
		if c.Record == nil {
			if err := r.quarantine.put(Quarantined{
				Bucket: bucketTask, Key: key[:], Value: old, Tasks: []task.ID{c.ID}, Why: "the record cannot be decoded",
			}); err != nil {
				return err
			}
			if err := errors.Join(tasks.Delete(key[:]), payloads.Delete(key[:])); err != nil {
				return err
			}
			continue
		}
		v, err := decodeStoredTask(key[:], old)
		if err != nil {
			return err
		}
		if err := tasks.Put(key[:], encodeTaskValue(a, key[:], c.Record, v)); err != nil {
			return err
		}
	}
	return nil
}

// digests computes and stores the digest of every bucket in the new file.
func (r *repair) digests() error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		a := &arena{}
		meta := tx.Bucket([]byte(bucketMeta))
		for _, name := range dataBuckets() {
			b := tx.Bucket([]byte(name))
			if b == nil {
				continue
			}
			var d digest
			if err := b.ForEach(func(k, v []byte) error { d.add(k, v); return nil }); err != nil {
				return err
			}
			key := digestKey(name)
			if err := meta.Put(key, encodeDigest(a, key, d)); err != nil {
				return err
			}
		}
		return nil
	})
}

// log checks the log. If it is damaged, log builds a replacement from the entries after the state
// file's position, up to the first unreadable entry, and returns its path. If the log is intact, it
// returns "".
func (r *repair) log() (string, error) {
	c := newCheck(r.ctx, CheckOptions{})
	c.Position = r.position
	c.Loaded = true
	if err := c.log(r.dir); err != nil {
		return "", err
	}
	if c.Sound() {
		return "", nil
	}
	r.report.LogLost = true
	r.note("the log is damaged (%s): later entries are lost", c.Findings[0].Text)
	path := r.dir.temporaryPath("repaired-log.db")
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(0)})
	if err != nil {
		return "", disk.NoSpace(err)
	}
	last, err := r.copyLog(b)
	if err == nil {
		// The votes are lost, so the member must not return to an earlier term. Record the highest
		// term seen.
		fresh := &LogStore{options: r.options, bolt: b, conf: map[string]struct{}{}}
		err = fresh.putValues(b, []LogValue{{keyTerm, binary.BigEndian.AppendUint64(nil, last)}})
	}
	if err = errors.Join(err, b.Close()); err != nil {
		return "", disk.NoSpace(err)
	}
	return path, nil
}

// keyTerm is the key under which Raft stores the current term.
var keyTerm = []byte("CurrentTerm")

// copyLog copies the entries after the state file's position, up to the first unreadable one. It
// returns the highest term of the position and the copied entries.
func (r *repair) copyLog(to *raftboltdb.BoltStore) (term uint64, err error) {
	term = r.position.Term
	l, err := readLogFiles(r.dir)
	if l == nil && (errors.Is(err, ErrCorrupt) || errors.Is(err, fs.ErrNotExist)) { // the segments may still be intact
		l = &LogStore{dir: r.dir}
		if err = l.openSegments(wal.OpenReadOnly); l.segments == nil && errors.Is(err, ErrCorrupt) {
			return term, nil
		}
	}
	if l == nil || (l.segments == nil && l.bolt == nil) {
		return term, fmt.Errorf("read the log: %w", err)
	}
	defer func() { _ = l.closeFiles() }() // opened read-only
	for i := r.position.Index + 1; ; i++ {
		var entry raft.Log
		if err := l.getLog(i, &entry); err != nil { // end of the log, or the first damaged entry
			return term, nil
		}
		var pieces []*raft.Log
		for _, p := range appendPieces(nil, sealLog(&entry)) {
			pieces = append(pieces, &p)
		}
		if err := to.StoreLogs(pieces); err != nil {
			return term, disk.NoSpace(err)
		}
		term = max(term, entry.Term)
	}
}

// Quarantined is a record that a repair removed from a state file.
type Quarantined struct {
	Bucket string    `json:"bucket"`
	Key    []byte    `json:"key"`   // base64 in JSON
	Value  []byte    `json:"value"` // the stored bytes, unmodified
	Tasks  []task.ID `json:"tasks,omitempty"`
	Why    string    `json:"why"`
}

// quarantine is the directory in which a repair keeps removed records and the original files.
type quarantine struct {
	dir     string
	file    *os.File
	out     *bufio.Writer
	records int
	tasks   map[task.ID]struct{}
}

// newQuarantine creates DIR/quarantine/<time>.
func newQuarantine(d Dir, now time.Time) (*quarantine, error) {
	q := &quarantine{
		dir:   filepath.Join(d.path(quarantineName), now.UTC().Format("20060102T150405.000Z")),
		tasks: map[task.ID]struct{}{},
	}
	if err := disk.MkdirAll(q.dir); err != nil {
		return nil, fmt.Errorf("create the quarantine directory: %w", disk.NoSpace(err))
	}
	f, err := disk.OpenFile(filepath.Join(q.dir, "records.jsonl"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the quarantine directory: %w", disk.NoSpace(err))
	}
	q.file = f
	q.out = bufio.NewWriter(f)
	return q, nil
}

// put appends a record to records.jsonl.
func (q *quarantine) put(x Quarantined) error {
	q.records++
	for _, id := range x.Tasks {
		q.tasks[id] = struct{}{}
	}
	if err := json.NewEncoder(q.out).Encode(x); err != nil {
		return fmt.Errorf("write the quarantine: %w", disk.NoSpace(err))
	}
	return nil
}

// keep preserves an original file by creating a hard link to it in the quarantine.
func (q *quarantine) keep(path string) error {
	if err := os.Link(path, filepath.Join(q.dir, filepath.Base(path))); err != nil {
		return fmt.Errorf("keep the damaged file: %w", disk.NoSpace(err))
	}
	return nil
}

// keepAll is like keep for all files in dir. It does nothing if dir does not exist.
func (q *quarantine) keepAll(dir string) error {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("keep the damaged files: %w", err)
	}
	kept := filepath.Join(q.dir, filepath.Base(dir))
	if err := disk.Mkdir(kept); err != nil {
		return fmt.Errorf("keep the damaged files: %w", disk.NoSpace(err))
	}
	for _, f := range files {
		if err := os.Link(filepath.Join(dir, f.Name()), filepath.Join(kept, f.Name())); err != nil {
			return fmt.Errorf("keep the damaged files: %w", disk.NoSpace(err))
		}
	}
	return disk.Sync(kept)
}

// finish writes the report and makes the quarantine durable.
func (q *quarantine) finish(r *RepairReport) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := disk.WriteDurably(filepath.Join(q.dir, "report.json"), append(b, '\n')); err != nil {
		return err
	}
	if err := errors.Join(q.out.Flush(), q.file.Sync(), q.file.Close()); err != nil {
		return fmt.Errorf("write the quarantine: %w", disk.NoSpace(err))
	}
	q.file = nil
	return errors.Join(disk.Sync(q.dir), disk.Sync(filepath.Dir(q.dir)))
}

// discard removes the quarantine, unless finish has completed it.
func (q *quarantine) discard() {
	if q.file != nil {
		_ = q.file.Close()
		_ = os.RemoveAll(q.dir)
	}
}
