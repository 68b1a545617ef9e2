package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"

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
	if newer := checkFormat(salvageMeta(path).get(keyFormat)); errors.Is(newer, ErrFormat) {
		return fmt.Errorf("%s: %w", path, newer)
	}
	return err
}

// metaRecords is a pages.Visitor that collects the unverified records of the meta bucket.
type metaRecords map[string][]byte

// salvageMeta returns the records of the meta bucket that can be found in a damaged state file.
func salvageMeta(path string) metaRecords {
	found := metaRecords{}
	_ = pages.Salvage(path, found, func(string, error) {}) // the caller handles missing records
	return found
}

func (m metaRecords) get(key []byte) []byte { return m[string(key)] }

func (m metaRecords) Bucket(name string) (int, error) {
	if name != bucketMeta {
		return 0, nil
	}
	return math.MaxInt32, nil
}

func (m metaRecords) Leaf(bucket string, key, value []byte, _ int) error {
	if bucket == bucketMeta {
		m[string(key)] = bytes.Clone(value)
	}
	return nil
}
