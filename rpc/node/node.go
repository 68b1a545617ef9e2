package node

import (
	"context"
	"crypto/sha256"
	"io"
	"net"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Node is everything that the API as a whole needs from its member; raftfsm.Node implements it.
// Only the server's wiring takes a Node. Each service takes the smaller interfaces that it uses.
type Node interface {
	Lessor
	StepKeeper
	Follower
	Keeper
	OutputKeeper
	Archivist
	Group
	Copier
	Restorer
	Timekeeper
	// Propose replicates a command and returns its result.
	Propose(ctx context.Context, c task.Command) (task.Result, error)
	// Timeline is this member's current timeline.
	Timeline() uint64
	// SetDispatcher sets the component that hands out leases while this member is the leader.
	SetDispatcher(d raftfsm.Dispatcher)
	// Applied is the index of the last applied entry; AwaitApplied waits until it reaches index.
	Applied() uint64
	AwaitApplied(ctx context.Context, index uint64) error
	// Ready is closed when a leader is known.
	Ready() <-chan struct{}
	// TakeTally returns the events that this member has applied since the previous call.
	TakeTally(teams *task.Teams) task.Tally
}

// Reader reads the replicated state.
type Reader interface {
	// Read runs fn on a view that includes every acknowledged write or, with stale, on this
	// member's current state.
	Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error
}

// Writer reads and changes the replicated state.
type Writer interface {
	Reader
	// Submit replicates commands as adjacent parts of one entry; done runs on the apply goroutine
	// and must not block. Urgent commands are admitted even when others are refused for overload.
	Submit(cs []task.Command, urgent bool, done func([]task.Result, error))
	// SubmitSeen is Submit for commands that are based on state read in the given timeline.
	SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error))
}

// Inspector reports this member's own state, without contacting others.
type Inspector interface {
	// Inspect runs fn under the state's read lock, so fn must be quick.
	Inspect(fn func(task.View))
	Status() raftfsm.Status
	FeatureLevel() uint32
}

// Lagger reports how far this member's state may be behind the leader's.
type Lagger interface {
	Lag() (entries uint64, contact time.Duration)
}

// State is the interface through which the services for queues, schedules and other resources read
// and change the state.
type State interface {
	Writer
	Inspector
	Lagger
}

// Lessor adds the leader's worker sessions to State.
type Lessor interface {
	State
	Sessions() *session.Keeper
	// ReadPayloads adds the payloads that leased tasks have left on disk, and omits the tasks that
	// cannot be delivered.
	ReadPayloads(leased []task.Leased) []task.Leased
}

// StepKeeper adds the admission of durable steps to State; see raftfsm.Node.
type StepKeeper interface {
	State
	AdmitStep(id task.ID) (pause time.Duration, err error)
}

// Locator finds the leader.
type Locator interface {
	// Serving reports whether this member is the leader and serves requests.
	Serving() bool
	// OtherLeader and LeaderAPI are the Raft and API addresses of the leader, if it is known and is
	// another member.
	OtherLeader() string
	LeaderAPI() string
}

// Tracker follows changes of the leader; see raftfsm.Node.
type Tracker interface {
	Locator
	LeaderChanged() <-chan struct{}
	LeaderSilent() bool
	FeatureLevel() uint32
}

// Follower catches up with the leader.
type Follower interface {
	Locator
	// AwaitPassed waits until this member has applied an index that another member reported.
	AwaitPassed(ctx context.Context, index uint64) error
}

// Roster describes this member and lists the others.
type Roster interface {
	Describe() raftfsm.Description
	Members() ([]raftfsm.MemberState, error)
	ProbedMembers(ctx context.Context) ([]raftfsm.MemberState, error)
}

// Membership changes the cluster's members and their roles.
type Membership interface {
	Join(ctx context.Context, serverID, address string, supportedLevel uint32) error
	Remove(ctx context.Context, id string) error
	Promote(ctx context.Context, id string) error
	Demote(ctx context.Context, id string) error
	Transfer(ctx context.Context, id string) error
}

// Timekeeper compares the cluster's time with the voters' clocks.
type Timekeeper interface {
	TimeLead() (raftfsm.TimeLead, error)
}

// Archivist reads the log for archiving; see raftfsm.Node.
type Archivist interface {
	ReadLog(after uint64, bytes int, take func(raftfsm.LogEntry) error) (last uint64, err error)
	LogTerm(index uint64) (uint64, error)
	Archive() (raftfsm.ArchiveStatus, bool)
}

// Keeper checks and compacts the member's files; see raftfsm.Node.
type Keeper interface {
	Check(ctx context.Context, progress func(phase string)) (*raftfsm.CheckResult, error)
	Vacuum(ctx context.Context, file string, o raftfsm.VacuumOptions) (raftfsm.VacuumResult, error)
}

// OutputKeeper stores task output; see raftfsm.Node.
type OutputKeeper interface {
	WriteOutput(r *raftfsm.OutputRecord) error
	ReadOutput(q raftfsm.OutputQuery) (records []raftfsm.OutputRecord, more bool, err error)
}

// Copier copies the member's state for backups; see raftfsm.Node.
type Copier interface {
	Backup(ctx context.Context) (*raftfsm.Backup, error)
	AwaitVerdict(ctx context.Context, b *raftfsm.Backup) (raftfsm.Checksum, error)
	Judge() error
	ReadIndex(ctx context.Context) (uint64, error)
}

// Group is the member's view of its cluster, and its connections to the other members.
type Group interface {
	Tracker
	Lagger
	Roster
	Membership
	SetDiscoverer(d raftfsm.Discoverer)
	SetStandby(standby bool) error
	PeerListener() net.Listener
	DialPeer(ctx context.Context, address string) (net.Conn, error)
}

// Restorer restores a backup into the running cluster; see raftfsm.Node.
type Restorer interface {
	ReceiveImage(sum [sha256.Size]byte, size uint64, from io.Reader) (path string, err error)
	Restore(ctx context.Context, r raftfsm.OnlineRestore) (raftfsm.RestoreSummary, error)
	TakeImage(ctx context.Context, a raftfsm.ImageAnnouncement, from io.Reader) error
}

// NotLeader returns an error that refers the caller to the current leader.
func NotLeader(n interface{ Status() raftfsm.Status }) error {
	st := n.Status()
	return &raftfsm.NotLeaderError{Leader: st.LeaderAddress, LeaderID: st.LeaderID}
}

// Lag returns how far the response to a stale read may lag behind the leader, or nil if the request
// is not a stale read. Call it before reading, so that the response is no older than reported.
func Lag(n Lagger, req interface{ GetStale() bool }) *pb.Lag {
	if !req.GetStale() {
		return nil
	}
	entries, contact := n.Lag()
	return &pb.Lag{Entries: entries, Seconds: contact.Seconds()}
}

// ReadTask returns a live or finished task with its payload, and the event position of the read.
// Later changes have later positions.
func ReadTask(ctx context.Context, n Reader, id task.ID, stale bool) (t task.Task, at task.Position, err error) {
	err = n.Read(ctx, stale, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Task(v, id); err != nil {
			return err
		}
		at = v.WatchPosition()
		var ok bool
		if t, ok, err = v.Task(id); err != nil {
			return err
		}
		if !ok {
			return &fault.Task{ID: id, Code: task.NotLive}
		}
		return nil
	})
	return t, at, err
}
