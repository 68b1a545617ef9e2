package backup

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// Seal describes how an archive is encrypted and signed. It is only for display, because it may
// come from a manifest whose signer was rejected.
type Seal struct {
	Known     bool // the manifest could be read
	Encrypted bool
	Signer    string // empty if the archive is unsigned
	Err       error  // the reason that the archive is unusable
}

// Seals returns the seal of each entry. It reads the manifests that List omits: those of log
// archives, and those that the keys reject.
func Seals(ctx context.Context, b bucket.Bucket, list []*Entry, keys archive.Keys) ([]Seal, error) {
	keys.Identities = nil // manifests are not encrypted
	seals := make([]Seal, len(list))
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(manifestReaders)
	for i, e := range list {
		readers.Go(func() (err error) {
			seals[i], err = readSeal(ctx, b, *e, keys)
			return err
		})
	}
	return seals, readers.Wait()
}

func readSeal(ctx context.Context, b bucket.Bucket, e Entry, keys archive.Keys) (s Seal, err error) {
	if e.Kind == archive.Log && e.Err == nil {
		// A log archive that has disappeared was merged into a later one.
		if err := e.read(ctx, b, keys); err != nil || errors.Is(e.Err, ErrNone) {
			return s, err
		}
	}
	s.Err = e.Err
	if errors.Is(e.Err, archive.ErrSignature) {
		err = e.read(ctx, b, archive.Keys{})
	}
	s.Known = e.Manifest.Kind != ""
	s.Encrypted = e.Manifest.Body.Encrypted()
	s.Signer = e.Signer
	return s, err
}
