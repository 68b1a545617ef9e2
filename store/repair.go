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

// A repair is the last resort for a damaged member that can be neither rebuilt from other members
// nor restored from a backup. It writes new files from what is still readable, and keeps the
// originals and every dropped record in a directory, the quarantine (quarantine.go). The steps are:
//
//  1. Choose the state file to start from (repair_source.go).
//  2. Copy its intact records to a new file (salvage.go).
//  3. Load them into a state machine that corrects inconsistencies, and write its corrections.
//  4. Close the gaps in the history, and rebuild its index (repair_history.go).
//  5. Compute the digests, and check the new file (check.go).
//  6. Copy the usable entries of a damaged log (repair_log.go).
//  7. Replace the member's files, which have not been changed until then.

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

	uncounted bool // records may be lost or out of date, although no count shows it
}

// Lossless reports whether the repair is known to have kept all data.
func (r *RepairReport) Lossless() bool {
	return r.Records == 0 && r.LostTasks == 0 && r.LostFinishedTasks == 0 && !r.LogLost && !r.uncounted
}

// Save durably writes the report to report.json in the quarantine.
func (r *RepairReport) Save() error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return disk.WriteDurably(filepath.Join(r.Quarantine, "report.json"), append(text, '\n'))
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
	dir := Dir(o.Dir)
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()

	if err := dir.cleanIncoming(); err != nil {
		return nil, err
	}
	quarantine, err := newQuarantine(dir, o.Now())
	if err != nil {
		return nil, err
	}
	defer quarantine.discard()
	// The temporary copies may be large. If they cannot be removed, Open tries again.
	defer func() { _ = dir.cleanIncoming() }()

	r := &repair{
		options:    o,
		dir:        dir,
		quarantine: quarantine,
		report:     RepairReport{Quarantine: quarantine.dir},
		ctx:        ctx,
	}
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

	// The steps of the repair set these fields.
	source   string        // path of the state file to salvage
	hadTasks uint64        // number of live tasks that were written to source
	fresh    *bbolt.DB     // the new state file
	position Position      // the position of source
	machine  *task.Machine // the corrected state
}

// note adds a line to the report.
func (r *repair) note(format string, args ...any) {
	r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, args...))
}

// refuseNewer returns ErrFormat if a newer version wrote the state file or the log. A repair would
// drop whatever it does not understand.
func (r *repair) refuseNewer() error {
	pagesErr := checkPages(r.dir.State(), nil /* visitor */)

	meta := salvageMeta(r.dir.State())
	formatErr := checkFormat(meta.Get(keyFormat))
	// The garbage list names the keys that an interrupted checkpoint has left to delete.
	list, garbageErr := unframe(bucketMeta, keyGarbage, meta.Get(keyGarbage))
	if garbageErr == nil {
		_, garbageErr = decodeGarbage(list)
	}

	log, logErr := readLogFiles(r.dir)
	if log != nil {
		_ = log.closeFiles() // opened read-only
	}

	// Other errors are left to the repair.
	for _, err := range []error{pagesErr, formatErr, garbageErr, logErr} {
		if errors.Is(err, ErrFormat) {
			return err
		}
	}
	return nil
}

// run builds the repaired files, completes the report, and installs the files.
func (r *repair) run() (err error) {
	if err := r.refuseNewer(); err != nil {
		return err
	}
	if r.source, err = r.chooseSource(); err != nil {
		return err
	}

	statePath := r.dir.temporaryPath("repaired.db")
	if err := r.build(statePath); err != nil {
		return err
	}
	options := CheckOptions{SupportedLevel: r.options.SupportedLevel}
	checked, err := CheckImage(r.ctx, statePath, options)
	if err != nil {
		return err
	}
	if !checked.Sound() {
		return fmt.Errorf("%w (%s)", ErrBeyondRepair, checked.Findings[0])
	}
	r.report.LiveTasks = checked.LiveTasks
	r.report.LostTasks = r.hadTasks - min(r.hadTasks, checked.LiveTasks)

	logPath, err := r.log()
	if err != nil {
		return err
	}

	r.report.Records += r.quarantine.records
	for id := range r.quarantine.tasks {
		r.report.Tasks = append(r.report.Tasks, id)
	}
	slices.Sort(r.report.Tasks)
	return r.replace(statePath, logPath)
}

// replace quarantines the original files and installs the repaired ones. logPath is empty if the
// log needs no repair.
//
// The files are not replaced in one atomic step, so replace first marks the directory as diverged,
// meaning that its state differs from that of the other members. A server refuses to start from
// such a directory, and so never starts from a mix of old and new files.
//
// Another repair must be able to continue from that mix, so the state file is replaced first. The
// repaired log has only the entries after the repaired state. If a crash left that log beside the
// damaged state file, those entries might be too few to show that the log continues from the
// previous checkpoint (see logContinues).
func (r *repair) replace(statePath, logPath string) error {
	replacesLog := logPath != ""

	// Both files are synced while a failure still leaves the directory unchanged.
	if err := disk.Sync(statePath); err != nil {
		return err
	}
	if replacesLog {
		if err := disk.Sync(logPath); err != nil {
			return err
		}
	}

	const reason = "it was repaired, and isn't a cluster of its own yet: repeat 'rowlock check --repair'"
	if err := MarkDiverged(string(r.dir), reason); err != nil {
		return err
	}

	if err := r.keepOriginal(r.dir.State()); err != nil {
		return err
	}
	if replacesLog {
		if err := r.keepOriginal(r.dir.Log()); err != nil {
			return err
		}
		if err := r.quarantine.keepAll(r.dir.Segments()); err != nil {
			return err
		}
	}
	if err := r.quarantine.finish(&r.report); err != nil {
		return err
	}

	if err := disk.MoveDurably(statePath, r.dir.State()); err != nil {
		return err
	}
	if replacesLog {
		return disk.MoveDurably(logPath, r.dir.Log())
	}
	return nil
}

// keepOriginal keeps one of the member's files in the quarantine, unless it is missing.
func (r *repair) keepOriginal(path string) error {
	err := r.quarantine.keep(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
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
	options := boltOptions(0 /* reserve */)
	options.PageSize = statePage
	options.NoSync = true
	if r.fresh, err = openBolt(path, options); err != nil {
		return disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, r.fresh.Sync(), r.fresh.Close()) }()

	steps := []func() error{
		r.salvage,
		r.quarantineUnpaired,
		r.load,
		r.repairHistories,
		r.storeDigests,
	}
	for _, step := range steps {
		ctxErr := r.ctx.Err()
		stepErr := guard(step)
		if err := errors.Join(ctxErr, disk.NoSpace(stepErr)); err != nil {
			return err
		}
	}
	return nil
}

// load loads the salvaged records into a state machine that repairs inconsistencies, and writes its
// corrections to the new file.
func (r *repair) load() error {
	repairer := task.NewRepairer(cmp.Or(r.options.SupportedLevel, task.SupportedLevel))
	tx, err := r.fresh.Begin(false /* writable */)
	if err != nil {
		return err
	}

	view := &View{tx: tx}
	err = view.load(repairer)
	if err == nil {
		r.machine, err = repairer.Machine()
	}
	err = errors.Join(err, tx.Rollback())
	if errors.Is(err, task.ErrNewerLevel) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", ErrBeyondRepair, err)
	}

	notes, corrections := repairer.Repaired()
	r.report.Notes = append(r.report.Notes, notes...)
	return r.write(corrections)
}

// write writes a checkpoint of corrected records. It does not update the digests, which are
// computed last.
func (r *repair) write(corrections *task.Checkpoint) error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		a := &arena{}
		for _, record := range corrections.Records {
			if err := writeCorrectedRecord(tx, a, record); err != nil {
				return err
			}
		}
		for i := range corrections.Tasks {
			if err := r.writeTask(tx, a, &corrections.Tasks[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// writeCorrectedRecord puts a record, or deletes it if its value is nil.
func writeCorrectedRecord(tx *bbolt.Tx, a *arena, record task.Record) error {
	bucket, err := tx.CreateBucketIfNotExists([]byte(bucketOf(record.Kind)))
	if err != nil {
		return err
	}

	key := recordKey(record.Kind, record.Key)
	if record.Value == nil {
		return bucket.Delete(key)
	}
	return bucket.Put(key, frame(a, key, record.Value))
}

// writeTask replaces the record of a live task, and keeps its payload. If the change has no record,
// the task is moved to the quarantine instead.
func (r *repair) writeTask(tx *bbolt.Tx, a *arena, change *task.TaskChange) error {
	tasks := tx.Bucket([]byte(bucketTask))
	payloads := tx.Bucket([]byte(bucketPayload))
	key := taskKey(change.ID)
	old := tasks.Get(key[:])

	if change.Record == nil {
		err := r.quarantine.put(Quarantined{
			Bucket: bucketTask,
			Key:    key[:],
			Value:  old,
			Tasks:  []task.ID{change.ID},
			Why:    "the record cannot be decoded",
		})
		if err != nil {
			return err
		}
		return errors.Join(tasks.Delete(key[:]), payloads.Delete(key[:]))
	}

	stored, err := decodeStoredTask(key[:], old)
	if err != nil {
		return err
	}
	value := encodeTaskValue(a, key[:], change.Record, stored)
	return tasks.Put(key[:], value)
}

// storeDigests computes and stores the digest of every bucket in the new file. A digest is the
// number of a bucket's records and the sum of their hashes.
func (r *repair) storeDigests() error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		a := &arena{}
		meta := tx.Bucket([]byte(bucketMeta))
		for _, name := range dataBuckets() {
			bucket := tx.Bucket([]byte(name))
			if bucket == nil { // no record of this kind has been written
				continue
			}

			var sum digest
			err := bucket.ForEach(func(key, value []byte) error {
				sum.add(key, value)
				return nil
			})
			if err != nil {
				return err
			}

			key := digestKey(name)
			if err := meta.Put(key, encodeDigest(a, key, sum)); err != nil {
				return err
			}
		}
		return nil
	})
}
