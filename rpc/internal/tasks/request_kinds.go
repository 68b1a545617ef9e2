package tasks

import "github.com/rowlock/rowlock/task"

// A request ID that was used for tasks of other kinds is a conflict; see task/request_kinds.go.

// requestKinds describes the kinds of the tasks that a request creates.
type requestKinds struct {
	digest  task.KindDigest
	renames task.Renames
}

// kindsOf returns the kinds of a request that has the tasks of cmd.
func kindsOf(cmd task.Command) requestKinds {
	return requestKinds{digest: task.KindsOf(cmd), renames: task.RenamesOf(cmd)}
}

// onceFor is node.Once for a command of a request that may create tasks.
func onceFor(requestID string, kinds requestKinds, cmd task.Command) task.Command {
	if requestID == "" {
		return cmd
	}
	return &task.Request{ID: requestID, Kinds: kinds.digest, Renames: kinds.renames, Command: cmd}
}
