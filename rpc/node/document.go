package node

import (
	"context"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// ChangeDocument reads, modifies and writes a document without overwriting a concurrent change.
// build reads the document, and returns a command that requires the revision that it has read. If
// the document has changed in between, ChangeDocument calls build again.
func ChangeDocument(ctx context.Context, n Writer, build func() (task.Command, error)) error {
	for {
		command, err := build()
		if err != nil {
			return err
		}
		result, err := Propose(ctx, n, command, true /* urgent */)
		if err != nil {
			return err
		}
		if len(result.Items) != 1 {
			return fault.ErrMixedUp
		}
		if code := result.Items[0].Code; code != task.DocumentChanged {
			return code.Err()
		}
	}
}
