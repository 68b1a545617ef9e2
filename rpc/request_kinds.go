package rpc

import (
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// A request ID that was used for tasks of other kinds is a conflict; see task/request_kinds.go.

// kindsOf returns the digest of the kinds of the tasks that a command creates. It is 0 if the
// request has no ID, or the cluster's feature level cannot record a digest.
func kindsOf(n node.Inspector, requestID string, cmd task.Command) task.KindDigest {
	if requestID == "" || n.FeatureLevel() < task.LevelKeysHaveKinds {
		return 0
	}
	return task.KindsOf(cmd)
}

// onceFor is node.Once for a command that may create tasks, whose kinds have the given digest.
func onceFor(requestID string, kinds task.KindDigest, cmd task.Command) task.Command {
	if requestID == "" {
		return cmd
	}
	return &task.Request{ID: requestID, Kinds: kinds, Command: cmd}
}
