package raftfsm

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

var (
	// ErrUnknownOutcome means that the member lost leadership or stopped while the command was in the log. The command may have been
	// applied, or may be applied later. Retry it only if it is idempotent.
	ErrUnknownOutcome = errors.New("the outcome is unknown: leadership was lost while the command was being replicated")
	// ErrOverloaded means that too many commands are waiting to be replicated. Nothing was proposed, and the caller should retry soon.
	ErrOverloaded = errors.New("too many commands are waiting to be replicated")
	// ErrTooLarge means that the commands do not fit in one log entry.
	ErrTooLarge = errors.New("too large for one log entry")
	// ErrNoSpace refuses new tasks while the disk is nearly full. Nothing was proposed.
	ErrNoSpace = store.ErrNoSpace
	// ErrNoMemory refuses new tasks while the backlog fills the memory budget of some member. Nothing was proposed.
	ErrNoMemory = errors.New("not enough memory for new tasks")
	// ErrTooManySessions refuses a worker session while the open sessions fill their share of the memory budget. Nothing was proposed.
	ErrTooManySessions = errors.New("too many worker sessions")
	// ErrTooManyWeights refuses new fair weights while the weights of all queues fill their share of the memory budget. Nothing was
	// proposed.
	ErrTooManyWeights = errors.New("too many fair weights in all queues")
	// ErrStopped means that the node is stopping or has stopped. Nothing was proposed.
	ErrStopped = errors.New("this member is stopping")
	// ErrTooOld refuses a joining member whose version does not support the cluster's feature level. A running member that encounters an
	// unsupported state or entry stops with task.ErrNewerLevel instead.
	ErrTooOld = errors.New("this version is too old for the cluster")
	// ErrLevel refuses a command that requires a higher feature level than the cluster has. Nothing was proposed. The command is accepted
	// once all members run a version that supports it.
	ErrLevel = errors.New("a member runs, or may run, a version that does not support this yet: see 'rowlock cluster members'")
	// ErrDiverged means that this member's state differs from that of a strict majority of the voters. Run returns it, and Open rejects the
	// data directory from then on. After the directory is emptied, the server rejoins as a new member.
	ErrDiverged = errors.New("this member's state differs from the majority's")
	// ErrBadBackup means that a backup is damaged or does not match its manifest. Nothing was changed.
	ErrBadBackup = errors.New("the backup cannot be restored")
	// ErrNoImage is returned by Run if a log entry restores a state file that this member does not have. After the data directory is
	// emptied, the server rejoins as a new member.
	ErrNoImage = errors.New("this member doesn't have the restored state that the log asks for")
	// ErrRestored means that a restore replaced the state on which a command was based. The command was not applied and never will be. The
	// IDs in the command may now identify different objects.
	ErrRestored = task.ErrRestored
	// ErrRestart is returned by Run if the state is intact, but raft's in-memory view of the log is wrong and only a restart corrects that
	// view.
	ErrRestart = errors.New("the process must be restarted")
)

// NotLeaderError means that this member is not the leader, or is not yet ready to serve as leader. Nothing was proposed.
type NotLeaderError struct {
	// Leader is the leader's Raft address and LeaderID is its server ID. Both are empty if no leader is known.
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

// fatalError is an unrecoverable error that Run returns.
type fatalError struct {
	what string
	err  error
}

func (e *fatalError) Error() string { return e.what + ": " + e.err.Error() }
func (e *fatalError) Unwrap() error { return e.err }
