package store

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store/pages"
)

// checkFormat returns ErrFormat if the stored format of a state file is intact and unknown, and
// ErrCorrupt if it is damaged or missing.
func checkFormat(framed []byte) error {
	format, err := unframe(bucketMeta, keyFormat, framed)
	if err != nil {
		return err
	}
	if len(format) != 1 || (format[0] != formatVersion && format[0] != formatGarbage) {
		return fmt.Errorf("%w: state file has format %x, but this version supports %d", ErrFormat, format, formatVersion)
	}
	return nil
}

// checkPages is pages.Check for a state file. The pages of a newer format may break the rules of
// this one, so it returns ErrFormat instead of ErrCorrupt for such a file.
func checkPages(path string, v pages.Visitor) error {
	err := pages.Check(path, v)
	if !errors.Is(err, ErrCorrupt) {
		return err
	}
	if newer := checkFormat(salvageMeta(path).Get(keyFormat)); errors.Is(newer, ErrFormat) {
		return fmt.Errorf("%s: %w", path, newer)
	}
	return err
}

// salvageMeta returns the unverified records of the meta bucket that can be found in a damaged
// state file.
func salvageMeta(path string) metaValues {
	found := metaValues{}
	_ = pages.Salvage(path, bucketCopy{bucketMeta, found}, func(string, error) {}) // the caller handles missing records
	return found
}
