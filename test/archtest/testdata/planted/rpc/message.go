package rpc

import (
	"errors"
	"strings"
)

var errGone = errors.New("it is gone")

func isFull(err error) bool { return strings.Contains(err.Error(), "is full") }

func isGone(err error) bool { return err.Error() == errGone.Error() }

func hasText(err error) bool { return err.Error() != "" }

func isReset(err error) bool {
	// matches text: the library has no type for this error.
	return strings.HasSuffix(err.Error(), "reset")
}
