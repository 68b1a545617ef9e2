package archive

import (
	"errors"
	"fmt"
)

var (
	// ErrTruncated means that the object was truncated or never completely written.
	ErrTruncated = errors.New("archive is truncated")
	// ErrDamaged means that the object differs from what was written. The error message names the
	// damaged part.
	ErrDamaged = errors.New("archive is damaged")
	// ErrFormat means that the object is not a Rowlock archive, or was written by a newer version.
	ErrFormat = errors.New("not an archive of this version")
	// ErrSignature means that the archive is not signed by any of the accepted keys.
	ErrSignature = errors.New("archive isn't signed by the given key")
	// ErrKey means that the body is encrypted and none of the given identities decrypts it.
	ErrKey = errors.New("archive can't be decrypted")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}
