package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

// State is a member's state, as a stream to be written to an archive.
type State struct {
	Manifest archive.Manifest // complete except for Agreed, Created and Body
	Size     int64            // the number of bytes that Reader returns
	io.Reader
	// Verdict reports whether the members agree on the state. If they do not, it returns nil and
	// the reason. Call it after reading the whole state.
	Verdict func(ctx context.Context) (*archive.Agreed, string, error)
	Close   func()
}

// Source returns the current state. Each call returns a new copy.
type Source func(ctx context.Context) (*State, error)

// FromNode returns a Source for the member in this process. timeout limits the wait for the members
// to agree on the state.
func FromNode(n *raftfsm.Node, version string, timeout time.Duration) Source {
	return func(ctx context.Context) (*State, error) {
		b, err := n.Backup(ctx)
		if err != nil {
			return nil, err
		}
		return &State{
			Manifest: b.Manifest(version), Size: b.Size(), Reader: b, Close: func() { _ = b.Close() },
			Verdict: func(ctx context.Context) (*archive.Agreed, string, error) {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				c, err := n.AwaitVerdict(ctx, b)
				if errors.Is(err, raftfsm.ErrDiverged) {
					return nil, "", err
				}
				if err != nil {
					return nil, err.Error(), nil
				}
				return &archive.Agreed{Index: c.Index, Hash: archive.HashText(c.Hash)}, "", nil
			},
		}, nil
	}
}

// FromMember returns a Source for the member to which c is connected.
func FromMember(c rowlockv1.BackupServiceClient) Source {
	return func(ctx context.Context) (*State, error) {
		ctx, cancel := context.WithCancel(ctx)
		r := &streamReader{}
		var err error
		if r.stream, err = c.SaveBackup(ctx, &rowlockv1.SaveBackupRequest{}); err != nil {
			cancel()
			return nil, err
		}
		first, err := r.stream.Recv()
		if err == nil && first.GetHeader() == nil {
			err = errors.New("the member's stream does not start with a header: it may run a different version")
		}
		if err != nil {
			cancel()
			return nil, err
		}
		h := first.GetHeader()
		r.left = h.GetSize()
		return &State{
			Manifest: archive.Manifest{
				Kind: archive.Full, ClusterID: h.GetClusterId(), NodeID: h.GetNodeId(), Version: h.GetVersion(), Timeline: logarchive.TimelineName(h.GetTimeline()),
				Index: h.GetIndex(), Term: h.GetTerm(), StateTime: h.GetStateTime().AsTime(), FeatureLevel: h.GetFeatureLevel(),
				Hash: archive.HashText(h.GetHash()), LiveTasks: h.GetLiveTasks(), Queues: h.GetQueues(),
			},
			Size: h.GetSize(), Reader: r, Close: cancel, Verdict: r.verdict,
		}, nil
	}
}

// streamReader reads the state file from a SaveBackup stream.
type streamReader struct {
	stream rowlockv1.BackupService_SaveBackupClient
	chunk  []byte
	left   int64 // the bytes of the state file that have not been received yet
}

func (r *streamReader) Read(b []byte) (int, error) {
	if len(r.chunk) == 0 {
		if r.left == 0 {
			return 0, io.EOF
		}
		part, err := r.stream.Recv()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return 0, err
		}
		r.chunk = part.GetData()
		if n := int64(len(r.chunk)); n == 0 || n > r.left {
			return 0, fmt.Errorf("the member's stream has a chunk of %d bytes, but only %d remain", n, r.left)
		}
		r.left -= int64(len(r.chunk))
	}
	n := copy(b, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (r *streamReader) verdict(context.Context) (*archive.Agreed, string, error) {
	part, err := r.stream.Recv()
	switch v := part.GetVerdict(); {
	case errors.Is(err, io.EOF), err == nil && v == nil:
		return nil, "", errors.New("the member's stream ended without the result of the hash comparison")
	case err != nil:
		return nil, "", err
	case v.GetAgreed():
		return &archive.Agreed{Index: v.GetIndex(), Hash: archive.HashText(v.GetHash())}, "", nil
	default:
		return nil, v.GetReason(), nil
	}
}
