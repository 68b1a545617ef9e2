package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/writeback"
)

// stateCopy is a verified copy of another member's state file. It is a temporary file, which the
// next start deletes.
type stateCopy struct {
	path     string
	position store.Position
}

// continues returns nil if the copy can replace the state file of the member serverID, whose log
// begins at the entry first. The member then still has every entry that it has acknowledged.
//
// The copy must include that first entry, not merely end before it. The entry may be an online
// restore, which a member cannot apply twice.
func (c *stateCopy) continues(serverID string, first uint64) error {
	servers := raft.DecodeConfiguration(c.position.Configuration).Servers
	listed := slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == serverID })
	switch {
	case !listed:
		return errors.New("the copy of the state does not list this member")
	case first == 0 || c.position.Index < first:
		return fmt.Errorf("the copy of the state ends at entry %d, before this member's log begins",
			c.position.Index)
	}
	return nil
}

// dropCopy deletes the copy, if there is one.
func (r *Repairer) dropCopy() {
	if r.copy != nil {
		_ = os.Remove(r.copy.path)
		r.copy = nil
	}
}

// findDonors returns the other members at the given Raft addresses that respond and know of no
// damage. Followers come first, because a copy slows its sender down.
func (r *Repairer) findDonors(
	ctx context.Context, peers *members.Peers, addresses []string,
) ([]raftfsm.Description, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	// One member that hangs must not use up the time of the others.
	found := make([]raftfsm.Description, len(addresses))
	errs := make([]error, len(addresses))
	var polls sync.WaitGroup
	for i, address := range addresses {
		polls.Go(func() { found[i], errs[i] = peers.Describe(ctx, address) })
	}
	polls.Wait()

	var donors []raftfsm.Description
	var problems []string
	for i, member := range found {
		switch {
		case errs[i] != nil:
			problems = append(problems, fmt.Sprintf("%s: %v", addresses[i], errs[i]))
		case member.NodeID == r.NodeID:
		case member.Condition != nil && member.Condition.Damage != nil:
			problems = append(problems, member.NodeID+" is damaged too")
		case member.AppliedIndex == 0:
			problems = append(problems, member.NodeID+" has not received the state")
		case member.LastContact == 0: // the leader
			donors = append(donors, member)
		default:
			donors = slices.Insert(donors, 0, member)
		}
	}
	if len(donors) == 0 {
		return nil, fmt.Errorf("no other member has an intact copy (%s)", strings.Join(problems, ", "))
	}
	return donors, nil
}

// fetchCopy sets r.copy to the state of the first member at the given Raft addresses whose copy is
// intact and passes accept. It needs no leader.
func (r *Repairer) fetchCopy(
	ctx context.Context, clusterID string, addresses []string, accept func(*stateCopy) error,
) error {
	peers := r.connect(clusterID)
	defer func() { _ = peers.Close() }()

	// These checks cost little, so they are repeated without a backoff.
	donors, err := r.findDonors(ctx, peers, addresses)
	if err != nil {
		return err
	}
	if err := r.checkRoom(r.copySize); err != nil {
		return err
	}

	return r.backoff.attempt(func() error {
		var problems []string
		for _, donor := range donors {
			err := r.download(ctx, peers, donor)
			if err == nil {
				err = accept(r.copy)
			}
			if err == nil {
				return nil
			}
			r.dropCopy()
			problems = append(problems, donor.NodeID+": "+status.Convert(err).Message())
		}
		return fmt.Errorf("cannot get a copy of the state from %s", strings.Join(problems, ", or from "))
	})
}

// checkRoom returns an error unless the disk has space for size more bytes of a copy, beside 1.5
// times its reserve. The margin lets a copy be given up before the member refuses tasks.
func (r *Repairer) checkRoom(size int64) error {
	room := disk.NewRoom(r.Dir, r.MinFree, r.Now)
	_, _, reserve := room.Space()
	return room.Fits(uint64(max(size, 0))+reserve/2, "a copy of the state fits")
}

// download stores and verifies the state of a donor, and sets r.copy. After an error, the caller
// must call dropCopy.
func (r *Repairer) download(ctx context.Context, peers *members.Peers, donor raftfsm.Description) error {
	conn, err := peers.Conn(donor.Address)
	if err != nil {
		return err
	}
	state, err := backup.FromMember(pb.NewBackupServiceClient(conn))(ctx)
	if err != nil {
		return err
	}
	defer state.Close()

	r.copySize = state.Size
	if err := r.checkRoom(state.Size); err != nil {
		return err
	}
	r.Logger.Info("self-repair: fetching a copy of the state", "from", donor.NodeID, "bytes", state.Size)
	file, err := store.CreateStateCopy(r.Dir)
	if err != nil {
		return err
	}
	r.copy = &stateCopy{path: file.Name()}

	// The file is flushed gradually, because one large flush would stall the writes of the log.
	err = r.copyWhileRoom(writeback.New(file, 0), state, state.Size)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}

	// The stream ends with an error if the donor's state differs from the majority's. Without a
	// leader, nothing compares the states.
	if donor.Condition != nil && donor.Condition.Follows {
		if _, _, err := state.Verdict(ctx); err != nil {
			return err
		}
	}
	r.copy.position, err = store.PrepareImage(r.copy.path)
	return err
}

// roomStep is the number of bytes that are copied between two checks of the free space.
const roomStep = 4 << 20

// copyWhileRoom is like io.Copy for size bytes, but gives up once the rest no longer fits.
func (r *Repairer) copyWhileRoom(to io.Writer, from io.Reader, size int64) error {
	for {
		n, err := io.Copy(to, io.LimitReader(from, roomStep))
		if err != nil || n < roomStep {
			return err
		}
		size -= n
		if err := r.checkRoom(size); err != nil {
			return err
		}
	}
}
