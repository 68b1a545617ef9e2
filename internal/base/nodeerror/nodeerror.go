// Package nodeerror defines the errors of storage and consensus that other layers recognize.
//
// The errors have their own package so that code can test for them without linking bbolt or Raft.
// Package rpc/fault needs that, because the SDK's test double imports it.
package nodeerror

import (
	"errors"
	"fmt"
)

// The packages store and raftfsm export these errors under the same names. A command is a change to
// the cluster's state, which the leader proposes as part of a Raft log entry.
var (
	// ErrUnknownOutcome means that the member lost leadership or stopped while a command was in the
	// log. The command may have been applied, or may be applied later.
	ErrUnknownOutcome = errors.New(
		"the outcome is unknown: leadership was lost while the command was being replicated")

	// These errors refuse a command before it is proposed, so the command has no effect.
	ErrOverloaded      = errors.New("too many commands are waiting to be replicated")
	ErrTooLarge        = errors.New("too large for one log entry")
	ErrNoMemory        = errors.New("not enough memory for new tasks")
	ErrTooManySessions = errors.New("too many worker sessions")
	ErrTooManyHolds    = errors.New("too many holds and key limits in all queues")
	ErrTooManyWeights  = errors.New("too many fair weights in all queues")
	ErrStopped         = errors.New("this member is stopping")

	// ErrTooOld refuses a joining member whose version does not support the cluster's feature level.
	ErrTooOld = errors.New("this version is too old for the cluster")
	// ErrLevel refuses a command that requires a higher feature level than the cluster has.
	ErrLevel = errors.New(
		"a member runs, or may run, a version that does not support this yet: see 'rowlock cluster members'")

	// ErrBadBackup means that a backup is damaged or does not match its manifest.
	ErrBadBackup = errors.New("the backup cannot be restored")
	// ErrNoMember means that a request names a member that the cluster does not have.
	ErrNoMember = errors.New("no such member")
	// ErrMajority refuses a change that would leave the cluster without a quorum.
	ErrMajority = errors.New("the cluster would lose its majority")
	// ErrMemberExists refuses a server that has the node ID or address of a live member.
	ErrMemberExists = errors.New("taken by another member")
	// ErrRefused refuses a change to the cluster for any other reason.
	ErrRefused = errors.New("refused")

	// ErrNoSpace means that the disk is full or nearly full.
	ErrNoSpace = errors.New("no space left")
	// ErrLocked means that another process is using the data directory.
	ErrLocked = errors.New("data directory is locked")
)

// NotLeaderError means that this member is not the leader, or is not yet ready to serve as leader.
// Nothing was proposed.
type NotLeaderError struct {
	// Leader is the leader's Raft address and LeaderID is its server ID. Both are empty if no leader
	// is known.
	Leader, LeaderID string
	// Removed reports that this member knows no leader because it was removed from the cluster.
	Removed bool
}

// Error names the leader if it is known.
func (e *NotLeaderError) Error() string {
	if e.Removed {
		return "this member was removed from the cluster; use the address of another member"
	}
	if e.Leader == "" {
		return "this member is not the leader, and no leader is known yet"
	}
	return fmt.Sprintf("this member is not the leader; the leader is %s at %s", e.LeaderID, e.Leader)
}

// CopyError refuses a server because another process already runs as the same member, for example
// from a copy of the data directory. errors.Is matches it with ErrMemberExists.
type CopyError struct {
	// NodeID names the member, and Address is the Raft address at which it runs.
	NodeID, Address string
}

// Error names the running member and the remedies.
func (e *CopyError) Error() string {
	return fmt.Sprintf(
		"member %s is already running at %s: to move it, stop it and then move its data directory; "+
			"to run a copy as a separate cluster, use 'rowlock cluster recover' on the copy",
		e.NodeID, e.Address)
}

// Unwrap returns ErrMemberExists.
func (e *CopyError) Unwrap() error { return ErrMemberExists }
