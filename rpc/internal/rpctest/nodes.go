package rpctest

import (
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// BusyNode is a node that calls a function just before each proposal.
type BusyNode struct {
	node.Node
	Meanwhile func()
}

// SubmitSeen calls Meanwhile, and then proposes the commands.
func (n *BusyNode) SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	n.Meanwhile()
	n.Node.SubmitSeen(timeline, cs, urgent, done)
}
