package fault

import (
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
)

// runningAtKey is the key, in an error's metadata, of the address of the member that a refused
// server is a copy of.
const runningAtKey = "running_at"

// runningMember returns the metadata of an error that refuses a copy of a member, and nil for any
// other error.
func runningMember(err error) map[string]string {
	copied, ok := errors.AsType[*nodeerror.CopyError](err)
	if !ok {
		return nil
	}
	return map[string]string{runningAtKey: copied.Address}
}

// RunningAt returns the Raft address of the running member if err refuses a copy of that member,
// and otherwise "".
func RunningAt(err error) string {
	for _, d := range Status(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetMetadata()[runningAtKey]
		}
	}
	return ""
}
