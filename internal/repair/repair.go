package repair

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

const (
	// minInterval is the least time between two repairs of a member.
	minInterval = 24 * time.Hour
	// pollInterval is how often a repair checks whether it can begin or continue.
	pollInterval = 500 * time.Millisecond
	// warnInterval is how often a repair logs why it waits.
	warnInterval = 30 * time.Second
	// requestTimeout bounds a request to another member, except for the transfer of its state.
	requestTimeout = 10 * time.Second
)

// The actions of a repair, as the log and the audit log name them.
const (
	replacedState   = "replaced the state file"
	droppedLog      = "dropped the log"
	rewroteIdentity = "rewrote the identity"
	rebuilt         = "rebuilt the member"
)

// Config describes the member to repair.
type Config struct {
	Dir, NodeID string
	// MinFree is the disk space that a copy of the state must leave free; see disk.NewRoom.
	MinFree uint64
	// MaxVoters is the number of voters beyond which a rebuilt member remains a standby.
	MaxVoters int
	// Probe returns the status of the members that --join names. It is nil without --join.
	Probe func(context.Context) []*pb.GetStatusResponse

	Security *cert.Security  // nil without TLS
	Network  network.Network // nil for TCP
	Logger   *slog.Logger
	Now      func() time.Time
}

// Repairer repairs one member, and lasts through the restarts of its node. Its methods must not be
// called concurrently.
type Repairer struct {
	Config

	last     *store.RepairNote // nil if the member has never repaired itself
	restart  *restart          // why Watch has asked for a restart; nil once Resume has run
	copy     *stateCopy        // a verified copy of another member's state, or nil
	copySize int64             // size of the last copy that was offered
	backoff  backoff           // delays the next attempt after one that was costly
	warnedAt time.Time
}

// New returns a Repairer for a member.
func New(c Config) *Repairer { return &Repairer{Config: c, last: store.LastRepair(c.Dir)} }

// checkInterval returns an error if the member has repaired itself within minInterval.
func (r *Repairer) checkInterval() error {
	if r.last == nil || !r.last.Applied || r.Now().Sub(r.last.At).Abs() >= minInterval {
		return nil
	}
	return fmt.Errorf("it repairs a member at most once a day, and did so at %s, so check its disk",
		r.last.At.UTC().Format(time.RFC3339))
}

// recordIntent precedes a change of the files, so that a repair that a crash interrupts is still
// audited. It does not count toward minInterval, so that the next start can repeat such a repair.
func (r *Repairer) recordIntent(note store.RepairNote) {
	note.At = r.Now()
	r.record(note)
}

func (r *Repairer) recordApplied(note store.RepairNote) {
	note.At = r.Now()
	note.Applied = true
	r.record(note)
	r.Logger.Warn("self-repair: "+note.Action, "problem", note.Problem) //nolint:sloglint // one of four constants
}

func (r *Repairer) record(note store.RepairNote) {
	r.last = &note
	if err := store.SetLastRepair(r.Dir, note); err != nil {
		r.Logger.Warn("cannot store the time of the repair", "error", err)
	}
}

// waiting logs why the repair cannot continue, and returns that as a text for the member's status.
func (r *Repairer) waiting(reason error) string {
	if time.Since(r.warnedAt) >= warnInterval {
		r.warnedAt = time.Now()
		r.Logger.Warn("self-repair is waiting", "because", reason)
	}
	return "self-repair is waiting: " + reason.Error()
}

// connect returns connections to the members of a cluster. They use the member port, so they need
// the credentials of a member, and no token.
func (r *Repairer) connect(clusterID string) *members.Peers {
	config := stream.Config{ClusterID: clusterID, Security: r.Security, Network: r.Network}
	return members.NewPeers(dialer(config), members.LongLane)
}

type dialer stream.Config

func (d dialer) DialPeer(ctx context.Context, address string) (net.Conn, error) {
	return stream.DialPeer(ctx, stream.Config(d), address)
}
