package message

import (
	"fmt"
	"strconv"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// ETag converts the condition of a request. The empty string is task.AnyETag.
func ETag(text string) (task.ETag, error) {
	switch text {
	case "":
		return task.AnyETag, nil
	case protocol.NoETag:
		return task.NoETag, nil
	}
	number, err := strconv.ParseUint(text, 16, 64)
	if err != nil || task.ETag(number) <= task.NoETag {
		return 0, fault.Invalid(`etag %q is invalid: want the etag of a response, or "none"`, Clip(text))
	}
	return task.ETag(number), nil
}

// ViewETag converts a tag for a response. It returns nil at a feature level at which the caller could
// not send the tag back.
func ViewETag(tag task.ETag, level uint32) *string {
	switch {
	case level < task.LevelETags:
		return nil
	case tag == task.NoETag:
		return new(protocol.NoETag)
	}
	return new(fmt.Sprintf("%016x", uint64(tag)))
}
