package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/scratch"
	"github.com/rowlock/rowlock/task"
)

// ErrUnsound means that an archive cannot be restored, or that its contents do not match its
// manifest.
var ErrUnsound = errors.New("the backup cannot be restored")

// VerifyOptions configures Verify.
type VerifyOptions struct {
	// Dir is the parent of the test restore's temporary directory, and needs as much free space as
	// the state. The default is the system's directory for temporary files.
	Dir string
	Now func() time.Time
	// Progress is called with the number of bytes of the state that have been read. It may be nil.
	Progress func(done, total int64)
	// Pace throttles unpacking when it runs on a serving member. It may be nil.
	Pace *disk.Pacer
}

// Verify test-restores a full backup in a temporary directory. It checks the archive's digests and
// the state file's checksums, loads the state, checks its invariants and hash, and starts a new
// timeline. The restored state is never served, and is removed afterwards.
//
// ErrUnsound and the errors of package archive mean that the backup is unusable. Other errors are
// local failures.
func Verify(ctx context.Context, from *archive.Reader, o VerifyOptions) error {
	m := from.Manifest()
	if m.Kind != archive.Full {
		return fmt.Errorf("%w: it is a log archive, which cannot be restored without a full backup", ErrUnsound)
	}
	temp, err := scratch.New(o.Dir, "verify")
	if err != nil {
		return fmt.Errorf("create a directory for the test restore: %w", err)
	}
	defer temp.Remove() //nolint:errcheck // the next verification removes any leftovers
	path := filepath.Join(temp.Path(), "state.db")
	if err := from.UnpackThrough(ctx, path, o.Progress, func(body io.Reader) io.Reader { return disk.Paced(ctx, body, o.Pace) }); err != nil {
		return err
	}
	hash, err := strconv.ParseUint(m.Hash, 16, 64)
	if err != nil {
		return fmt.Errorf("%w: hash %q in the manifest", ErrUnsound, m.Hash)
	}
	r, err := store.PrepareRestore(path, store.RestoreOptions{
		Logger: slog.New(slog.DiscardHandler), Now: o.Now, Hash: &hash,
		Restoration: func(machine *task.Machine, p store.Position) (task.Restoration, error) {
			if broken := machine.Check(1); len(broken) > 0 {
				return task.Restoration{}, fmt.Errorf("an invariant is violated: %s", broken[0])
			}
			return task.Restoration{
				Now: o.Now().UnixMicro(), Index: p.Index, Timeline: machine.View().Timeline().ID + 1, Why: "trial restore",
			}, nil
		},
	})
	switch {
	case errors.Is(err, store.ErrNoSpace):
		return fmt.Errorf("the test restore at %s: %w", temp.Path(), err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnsound, err)
	case r.Was.Index != m.Index || r.Was.Term != m.Term:
		return fmt.Errorf("%w: its state is at entry %d of term %d, "+
			"but its manifest says %d of term %d", ErrUnsound, r.Was.Index, r.Was.Term, m.Index, m.Term)
	case r.LiveTasks != m.LiveTasks || uint64(r.Queues) != m.Queues:
		return fmt.Errorf("%w: it has %s in %s, but its manifest says %d in %d", ErrUnsound,
			render.Count(r.LiveTasks, "live task"), render.Count(r.Queues, "queue"), m.LiveTasks, m.Queues)
	}
	return nil
}

// VerifyStored reads a backup back from the destination and checks it against the manifest m with
// which it was written. This shows that the upload is intact, and needs no key. pace throttles the
// read.
func VerifyStored(ctx context.Context, b bucket.Bucket, name string, m archive.Manifest, pace *disk.Pacer) error {
	o, err := OpenAt(ctx, b, name, archive.Keys{})
	if err != nil {
		return err
	}
	defer func() { _ = o.Close() }() // the object was only read
	if o.Manifest().Body != m.Body || o.Manifest().Index != m.Index {
		return fmt.Errorf("%w: %s differs from the backup that was written", ErrUnsound, name)
	}
	return o.CheckBody(ctx, func(body io.Reader) io.Reader { return disk.Paced(ctx, body, pace) })
}
