package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// RepairReport describes the result of a repair.
type RepairReport struct {
	Quarantine string    `json:"quarantine"` // path of the quarantine directory
	Records    int       `json:"records"`    // number of records that are quarantined or cannot be found
	Tasks      []task.ID `json:"tasks"`      // lost or damaged tasks, if known
	Notes      []string  `json:"notes"`      // descriptions of what was repaired or lost
	LiveTasks  uint64    `json:"live_tasks"` // number of remaining live tasks
	LogLost    bool      `json:"log_lost"`   // whether the log was damaged, so that entries may be lost

	// The tasks that the state file has lost, according to the counts that were stored with them.
	// They include tasks whose IDs are unknown, but not those of lost log entries.
	LostTasks         uint64 `json:"lost_tasks"` // live tasks
	LostFinishedTasks uint64 `json:"lost_finished_tasks"`
}

// Save durably writes the report to report.json in the quarantine.
func (r *RepairReport) Save() error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return disk.WriteDurably(filepath.Join(r.Quarantine, "report.json"), append(b, '\n'))
}

// ErrBeyondRepair means that the readable data does not form a valid state. Nothing was changed.
var ErrBeyondRepair = errors.New("beyond repair: rebuild the member from others, or restore a backup")

// Repair builds a valid state from the readable parts of a stopped member's files. It starts from
// an earlier state if the log leads from there to the damaged one (repair_source.go). It copies
// every record that it can reach and that has a correct checksum, rebuilds the history index, the
// digests and all counts, and drops data that depends on lost records. The dropped records and the
// original files are kept in DIR/quarantine.
//
// The repaired state differs from that of the other members, so the member must not rejoin them.
// Repair marks the directory as diverged. The caller must make it the only member of a new cluster
// and then call ClearDiverged. After a crash, each file is either the complete original or its
// complete replacement.
//
// Repair returns ErrLocked if the member is running. After ErrBeyondRepair, ErrNoSpace, ErrFormat
// or task.ErrNewerLevel, nothing was changed.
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
	defer func() { _ = d.cleanIncoming() }() // the copies may be large, and Open would try again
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
	source     string          // path of the state file to salvage
	hadTasks   uint64          // number of live tasks that were written to source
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
	meta := salvageMeta(r.dir.State())
	list, garbageErr := unframe(bucketMeta, keyGarbage, meta.get(keyGarbage))
	if garbageErr == nil {
		_, garbageErr = decodeGarbage(list)
	}
	l, logErr := readLogFiles(r.dir)
	if l != nil {
		_ = l.closeFiles() // opened read-only
	}
	for _, err := range []error{stateErr, checkFormat(meta.get(keyFormat)), garbageErr, logErr} {
		if errors.Is(err, ErrFormat) {
			return err
		}
	}
	return nil
}

func (r *repair) run() (err error) {
	if err := r.refuseNewer(); err != nil {
		return err
	}
	if r.source, err = r.chooseSource(); err != nil {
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
	r.report.LostTasks = r.hadTasks - min(r.hadTasks, check.LiveTasks)
	log, err := r.log()
	if err != nil {
		return err
	}
	r.report.Records += r.quarantine.records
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
