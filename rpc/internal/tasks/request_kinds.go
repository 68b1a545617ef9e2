package tasks

import "github.com/rowlock/rowlock/task"

// A request ID that was used for tasks of other kinds is a conflict; see task/request_kinds.go.

// onceFor is node.Once for a command that may create tasks, whose kinds have the given digest.
func onceFor(requestID string, kinds task.KindDigest, cmd task.Command) task.Command {
	if requestID == "" {
		return cmd
	}
	return &task.Request{ID: requestID, Kinds: kinds, Command: cmd}
}
