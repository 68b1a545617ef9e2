package auditlog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/internal/logrotate"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// File is a server's own copy of the audit log, as JSON lines. It is written asynchronously from
// the replicated state, so requests never wait for it. Records that were missed because of a full
// disk or a restart are written later, provided that the cluster still retains them.
//
// Another program may rotate the file at any time, also while the server is stopped. Each Write
// first checks that Path is still the open file, so no signal is needed. A hidden file beside it,
// the bookmark, holds the last record written, after which an empty file continues.
type File struct {
	Path string
	Size int64 // the size in bytes at which the file is rotated to PATH.1, PATH.1 to PATH.2, and so on
	Keep int   // the number of rotated files to keep
	// Inspect runs fn on the member's state.
	Inspect func(fn func(task.View))
	Logger  *slog.Logger

	file *os.File // nil until the next Write opens it
	size int64
	last render.AuditRecord // the last record written; its sequence number is 0 if there is none

	bookmarked     string // the hash of the record for which the bookmark was last written
	bookmarkFailed bool
}

const (
	fileEvery = time.Second
	filePart  = 500
	// longestLine is an upper bound on the size of an encoded record.
	longestLine = 64 << 10
)

// Run writes new records every second until ctx is done.
func (f *File) Run(ctx context.Context) {
	tick := time.NewTicker(fileEvery)
	defer tick.Stop()
	failing := false
	for {
		err := f.Write()
		if err != nil && !failing {
			f.Logger.Error("cannot write the audit file; retrying", "file", f.Path, "error", err)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			f.close()
			return
		case <-tick.C:
		}
	}
}

func (f *File) close() {
	if f.file != nil {
		_ = f.file.Close() // every write has already been synced
		f.file = nil
	}
}

// Write appends the records that were added since the last call.
func (f *File) Write() (err error) {
	defer func() {
		if err != nil { // the next call reopens the file to find the last complete record
			f.close()
		}
	}()
	if f.file != nil && logrotate.Disturbed(f.file, f.Path, f.size) {
		f.close()
	}
	if f.file == nil {
		if err := f.open(); err != nil {
			return err
		}
	}
	for {
		f.writeBookmark()
		part, continues := f.next()
		if !continues {
			f.last = render.AuditRecord{}
			if err := f.rotate(); err != nil {
				return err
			}
			continue
		}
		if len(part) == 0 {
			return nil
		}
		views := make([]*rowlockv1.AuditRecord, len(part))
		for i := range part {
			views[i] = message.ViewAudit(&part[i])
		}
		list := render.NewAuditRecords(views)
		var text bytes.Buffer
		if err := WriteLines(&text, list); err != nil {
			return err
		}
		if _, err := f.file.Write(text.Bytes()); err != nil {
			return err
		}
		if err := f.file.Sync(); err != nil {
			return err
		}
		f.last = list[len(list)-1]
		f.size += int64(text.Len())
		if f.size >= f.Size {
			if err := f.rotate(); err != nil {
				return err
			}
		}
	}
}

// next returns some of the records that follow the last one written. continues is false if that one
// is not in the member's history, because the file belongs to another cluster or predates a
// restore.
func (f *File) next() (part []task.AuditRecord, continues bool) {
	last := f.last.Sequence
	var newest []task.AuditRecord
	f.Inspect(func(state task.View) {
		part = state.Audit(last-min(last, 1), filePart)
		newest = state.AuditBefore(0, 1)
	})
	switch {
	case len(part) == 0: // a member that only lags has no record that is later than the file's
		return nil, len(newest) == 0 || last == 0 || newest[0].Time <= f.last.At.UnixMicro()
	case part[0].Sequence == last:
		return part[1:], hex.EncodeToString(part[0].Hash[:]) == f.last.Hash
	}
	return part, true
}

// open opens the file and reads its last record. It truncates an incomplete final line.
func (f *File) open() error {
	file, err := os.OpenFile(f.Path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	f.file = file
	if f.size, err = file.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	tail := make([]byte, min(f.size, 2*longestLine))
	if _, err := file.ReadAt(tail, f.size-int64(len(tail))); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	whole := bytes.LastIndexByte(tail, '\n') + 1
	f.size -= int64(len(tail) - whole)
	if err := file.Truncate(f.size); err != nil {
		return err
	}
	if whole == 0 { // the file is new or was just rotated
		if f.last.Sequence == 0 {
			f.last, err = f.lastRotated()
		}
		return err
	}
	line := tail[:whole-1]
	f.last, err = recordOf(line[bytes.LastIndexByte(line, '\n')+1:])
	if err != nil {
		return fmt.Errorf("its last line is not an audit record: move the file elsewhere: %w", err)
	}
	return nil
}

func (f *File) bookmark() string {
	return filepath.Join(filepath.Dir(f.Path), "."+filepath.Base(f.Path)+".last")
}

// writeBookmark records the last record written. A failure does not stop the audit file, whose
// directory may be read-only.
func (f *File) writeBookmark() {
	if f.last.Hash == f.bookmarked {
		return
	}
	var line bytes.Buffer
	err := WriteLines(&line, []render.AuditRecord{{Sequence: f.last.Sequence, At: f.last.At, Hash: f.last.Hash}})
	if err == nil {
		err = disk.WriteDurably(f.bookmark(), line.Bytes())
	}
	if err != nil && !f.bookmarkFailed {
		f.Logger.Warn("cannot save the position in the audit file; a restart after logrotate may repeat records", "file", f.Path, "error", err)
	}
	f.bookmarked = f.last.Hash
	f.bookmarkFailed = err != nil
}

// lastRotated returns the last record of the rotated files. They may have any name or be
// compressed, so it relies on the bookmark. PATH.1 is ahead of that if the server crashed between
// the two writes, or if a version without bookmarks wrote it.
func (f *File) lastRotated() (render.AuditRecord, error) {
	marked, _ := lastOf(f.bookmark()) // without a bookmark, records are repeated but not lost
	rotated, err := lastOf(f.Path + ".1")
	if marked.Sequence == 0 || (err == nil && cmp.Or(rotated.At.Compare(marked.At), cmp.Compare(rotated.Sequence, marked.Sequence)) > 0) {
		return rotated, err
	}
	return marked, nil
}

// lastOf returns the last record of a rotated file, or the zero record if the file is missing or
// empty.
func lastOf(path string) (render.AuditRecord, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return render.AuditRecord{}, nil
	}
	if err != nil {
		return render.AuditRecord{}, err
	}
	text = bytes.TrimRight(text, "\n")
	if len(text) == 0 {
		return render.AuditRecord{}, nil
	}
	return recordOf(text[bytes.LastIndexByte(text, '\n')+1:])
}

func recordOf(line []byte) (r render.AuditRecord, err error) {
	err = json.Unmarshal(line, &r)
	return r, err
}

// rotate starts a new file, unless the current one is empty.
func (f *File) rotate() error {
	if f.size == 0 {
		return nil
	}
	f.close()
	if err := logrotate.Turn(f.Path, f.Keep); err != nil {
		return err
	}
	last := f.last
	if err := f.open(); err != nil {
		return err
	}
	f.last = last
	return nil
}

// WriteLines writes records as JSON lines.
func WriteLines(w io.Writer, list []render.AuditRecord) error {
	for i := range list {
		line, err := json.Marshal(&list[i])
		if err != nil {
			return err
		}
		if _, err := w.Write(append(line, '\n')); err != nil {
			return err
		}
	}
	return nil
}
