package store

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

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
	if err := r.Save(); err != nil {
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
