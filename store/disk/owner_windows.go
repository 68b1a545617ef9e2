package disk

import (
	"errors"
	"os"
)

// foreignDir is never created, because no server runs on Windows.
type foreignDir struct{}

func foreignParent(string) *foreignDir { return nil }

func (*foreignDir) close() {}

func (*foreignDir) openFile(string, int, os.FileMode) (*os.File, error) {
	return nil, errors.ErrUnsupported
}

func (*foreignDir) adopt(string) error { return errors.ErrUnsupported }
