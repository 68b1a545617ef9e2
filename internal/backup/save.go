package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
)

const (
	// saveAttempts is the maximum number of attempts if the sending member becomes unavailable.
	// Each attempt starts from the beginning, possibly on another member.
	saveAttempts = 5
	savePause    = time.Second
)

// SaveOptions configures Save.
type SaveOptions struct {
	// Name is the object name. The default is the archive.Name derived from the manifest.
	Name    string
	Archive archive.Options
	// Protect may change Archive or refuse the backup, once its cluster and index are known. It may
	// be nil.
	Protect func(name archive.Name, o *archive.Options) error
	Now     func() time.Time
	// BytesPerSecond limits the rate at which the state is read. It must be at least
	// disk.MinBackupRate, or 0 to apply only the member's own limit.
	BytesPerSecond int64
	// Progress is called with the number of bytes of the state that have been read. The count
	// restarts at 0 with each attempt. It may be nil.
	Progress func(done, total int64)
	// Retrying is called with the error of each attempt that will be retried. It may be nil.
	Retrying func(err error)
}

// Saved is a backup that is durable at its destination.
type Saved struct {
	Name     string
	Size     int64 // the size of the object in bytes
	Manifest archive.Manifest
	Signer   string // the public key of the signature; empty if the backup is unsigned
	// Reason explains why the members did not agree on the state. It is empty if they agreed.
	Reason string
}

// ErrNotAgreed means that the members did not agree on the state of a backup. Save returns it
// instead of overwriting an existing backup with such a backup.
var ErrNotAgreed = errors.New("the members do not agree on the state")

// Save takes a backup and writes it to the destination. If the members do not agree on the state,
// the backup is still saved and Saved.Reason is set. The caller decides whether that is acceptable.
func Save(ctx context.Context, from Source, to bucket.Bucket, o SaveOptions) (Saved, error) {
	for attempt := 1; ; attempt++ {
		s, err := saveOnce(ctx, from, to, o)
		if err == nil || !isTransient(err) || ctx.Err() != nil {
			return s, err
		}
		if attempt == saveAttempts {
			const advice = "check the members, and list several in --addr"
			return Saved{}, fmt.Errorf("no backup was saved in %d attempts (%s): %w", attempt, advice, err)
		}
		if o.Retrying != nil {
			o.Retrying(err)
		}
		select {
		case <-time.After(savePause):
		case <-ctx.Done():
			return Saved{}, err
		}
	}
}

// isTransient reports whether err means that the member became unavailable, for example because it
// stopped or lost its network.
func isTransient(err error) bool {
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownOutcome) || errors.Is(err, io.ErrUnexpectedEOF) ||
		status.Code(err) == codes.Unavailable
}

// saveOnce makes one attempt. If it fails, the destination is unchanged.
func saveOnce(ctx context.Context, from Source, to bucket.Bucket, o SaveOptions) (Saved, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	state, err := from(ctx)
	if err != nil {
		return Saved{}, err
	}
	defer state.Close()
	if o.Protect != nil {
		if err := o.Protect(state.Manifest.Name(), &o.Archive); err != nil {
			return Saved{}, err
		}
	}
	s := Saved{Name: cmp.Or(o.Name, state.Manifest.Name().String()), Signer: archive.KeyText(o.Archive.Keys().Verify)}
	s.Size, err = bucket.Stream(ctx, to, s.Name, func(writing context.Context, w io.Writer) error {
		defer context.AfterFunc(writing, cancel)() // the member's stream must end too
		return s.write(ctx, w, state, to, o)
	})
	if isTransient(err) {
		return Saved{}, fmt.Errorf("the transfer from member %s was interrupted: %w", state.Manifest.NodeID, err)
	}
	if err != nil {
		return Saved{}, err
	}
	return s, nil
}

// write streams the state into an archive, waits for the members to compare their hashes, and
// finishes the archive with its manifest.
func (s *Saved) write(ctx context.Context, w io.Writer, state *State, to bucket.Bucket, o SaveOptions) error {
	a, err := archive.Create(w, o.Archive)
	if err != nil {
		return err
	}
	progress := func(int64, int64) {}
	if o.Progress != nil {
		progress = o.Progress
	}
	var done int64
	progress(0, state.Size)
	block := make([]byte, 256<<10)
	from := disk.Paced(ctx, state, disk.NewPacer(o.BytesPerSecond, nil))
	for {
		n, err := from.Read(block)
		if n > 0 {
			if _, err := a.Write(block[:n]); err != nil {
				return err
			}
			done += int64(n)
			progress(done, state.Size)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	if done != state.Size {
		return fmt.Errorf("the member announced %d bytes of state and sent %d", state.Size, done)
	}
	m := state.Manifest
	if m.Agreed, s.Reason, err = state.Verdict(ctx); err != nil {
		return err
	}
	if m.Agreed == nil {
		if err := refuseOverwrite(ctx, to, s.Name, s.Reason); err != nil {
			return err
		}
	}
	m.Created = o.Now().UTC()
	s.Manifest, err = a.Close(m)
	return err
}

// refuseOverwrite returns ErrNotAgreed if the object exists, so that a backup on which the members
// did not agree never replaces another.
func refuseOverwrite(ctx context.Context, to bucket.Bucket, name, reason string) error {
	there, err := to.Open(ctx, name)
	if errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	there.Close()
	return fmt.Errorf("%w (%s), and the existing backup with that name was kept: %s", ErrNotAgreed, reason, name)
}
