package raftfsm

import (
	"errors"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

var (
	// ErrUnknownOutcome means that the member lost leadership or stopped while the command was in
	// the log. The command may have been applied, or may be applied later. Retry it only if it is
	// idempotent.
	ErrUnknownOutcome = nodeerror.ErrUnknownOutcome
	// ErrOverloaded means that too many commands are waiting to be replicated. Nothing was
	// proposed, and the caller should retry soon.
	ErrOverloaded = nodeerror.ErrOverloaded
	// ErrTooLarge means that the commands do not fit in one log entry.
	ErrTooLarge = nodeerror.ErrTooLarge
	// ErrNoSpace refuses new tasks while the disk is nearly full. Nothing was proposed.
	ErrNoSpace = store.ErrNoSpace
	// ErrNoMemory refuses new tasks while the backlog fills the memory budget of some member.
	// Nothing was proposed.
	ErrNoMemory = nodeerror.ErrNoMemory
	// ErrTooManySessions refuses a worker session while the open sessions fill their share of the
	// memory budget. Nothing was proposed.
	ErrTooManySessions = nodeerror.ErrTooManySessions
	// ErrTooManyWeights refuses new fair weights while the weights of all queues fill their share
	// of the memory budget. Nothing was proposed.
	ErrTooManyWeights = nodeerror.ErrTooManyWeights
	// ErrTooManyHolds is like ErrTooManyWeights for new holds and key limits.
	ErrTooManyHolds = nodeerror.ErrTooManyHolds
	// ErrStopped means that the node is stopping or has stopped. Nothing was proposed.
	ErrStopped = nodeerror.ErrStopped
	// ErrTooOld refuses a joining member whose version does not support the cluster's feature
	// level. A running member that encounters an unsupported state or entry stops with
	// task.ErrNewerLevel instead.
	ErrTooOld = nodeerror.ErrTooOld
	// ErrLevel refuses a command that requires a higher feature level than the cluster has. Nothing
	// was proposed. The command is accepted once all members run a version that supports it.
	ErrLevel = nodeerror.ErrLevel
	// ErrDiverged means that this member's state differs from that of a strict majority of the
	// voters. Run returns it, and Open rejects the data directory from then on. After the directory
	// is emptied, the server rejoins as a new member.
	ErrDiverged = errors.New("this member's state differs from the majority's")
	// ErrBadBackup means that a backup is damaged or does not match its manifest. Nothing was
	// changed.
	ErrBadBackup = nodeerror.ErrBadBackup
	// ErrNoImage is returned by Run if a log entry restores a state file that this member does not
	// have. After the data directory is emptied, the server rejoins as a new member.
	ErrNoImage = errors.New("this member doesn't have the restored state that the log asks for")
	// ErrRestored means that a restore replaced the state on which a command was based. The command
	// was not applied and never will be. The IDs in the command may now identify different objects.
	ErrRestored = task.ErrRestored
	// ErrRestart is returned by Run if the state is intact, but raft's in-memory view of the log is
	// wrong and only a restart corrects that view.
	ErrRestart = errors.New("the process must be restarted")
)

// NotLeaderError means that this member is not the leader, or is not yet ready to serve as leader.
// Nothing was proposed.
type NotLeaderError = nodeerror.NotLeaderError

// fatalError is an unrecoverable error that Run returns.
type fatalError struct {
	what string
	err  error
}

func (e *fatalError) Error() string { return e.what + ": " + e.err.Error() }
func (e *fatalError) Unwrap() error { return e.err }
