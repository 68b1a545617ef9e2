package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/sender"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// maxBackups limits a member's concurrent backups, because each keeps a copy of the state file
	// on its disk.
	maxBackups = 2
	// backupChunk is the number of bytes of the state file in one message.
	backupChunk = 256 << 10
	// verdictTimeout is how long the members have to agree on the state hash.
	verdictTimeout = 30 * time.Second
	// backupTimeout is how long a client may take to receive one chunk before the backup is aborted.
	backupTimeout = 2 * time.Minute
)

// backupService implements rowlock.v1.BackupService.
type backupService struct {
	pb.UnimplementedBackupServiceServer
	node    node.Copier
	version string
	slots   chan struct{}   // a semaphore for backups in progress
	stopped context.Context // cancelled when the server stops
	stop    context.CancelFunc
}

func newBackupService(n node.Copier, version string) *backupService {
	s := &backupService{node: n, version: version, slots: make(chan struct{}, maxBackups)}
	s.stopped, s.stop = context.WithCancel(context.Background())
	return s
}

// Errors that end a backup.
var (
	errManyBackups = fault.New(codes.ResourceExhausted, "too_many_backups",
		"too many concurrent backups (limit %d per member): retry when one has finished, or use another member", maxBackups)
	errSlowBackup = fault.Unavailable("slow_consumer", "the backup stream was not read for %s: its destination is too slow", backupTimeout)
)

// SaveBackup streams this member's state.
func (s *backupService) SaveBackup(_ *pb.SaveBackupRequest, stream pb.BackupService_SaveBackupServer) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return errManyBackups
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.stopped, func() { cancel(fault.ErrStopping) })()
	b, err := s.node.Backup(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer func() { _ = b.Close() }()
	out := sender.New(stream.Send, backupTimeout, errSlowBackup)
	defer out.Close()
	if err := out.Send(ctx, &pb.SaveBackupResponse{Part: &pb.SaveBackupResponse_Header{Header: s.header(b)}}); err != nil {
		return err
	}
	// The members compare their state hashes while the copy is sent.
	verdict := make(chan *pb.BackupVerdict, 1)
	go func() { verdict <- s.verdict(ctx, b, cancel) }()
	if err := sendImage(ctx, out, b); err != nil {
		cancel(err)
		<-verdict
		return err
	}
	v := <-verdict
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return out.Send(ctx, &pb.SaveBackupResponse{Part: &pb.SaveBackupResponse_Verdict{Verdict: v}})
}

func (s *backupService) header(b *raftfsm.Backup) *pb.BackupHeader {
	return &pb.BackupHeader{
		ClusterId: b.ClusterID, NodeId: b.NodeID, Version: s.version, Timeline: b.Timeline, Index: b.Index, Term: b.Term,
		StateTime: message.Timestamp(b.StateTime), FeatureLevel: b.FeatureLevel, Hash: b.Hash, Size: b.Size(),
		LiveTasks: b.LiveTasks, Queues: uint64(b.Queues),
	}
}

// sendImage streams the copy of the state file in chunks.
func sendImage(ctx context.Context, out *sender.Sender[*pb.SaveBackupResponse], from io.Reader) error {
	for {
		chunk := make([]byte, backupChunk) // not reusable, because gRPC keeps it until it is sent
		n, err := io.ReadFull(from, chunk)
		if n > 0 {
			if err := out.Send(ctx, &pb.SaveBackupResponse{Part: &pb.SaveBackupResponse_Data{Data: chunk[:n]}}); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return fmt.Errorf("read the copy of the state: %w", err)
		}
	}
}

// verdict waits for the members to agree on the state hash. It aborts the backup if this member's
// state is known to be wrong.
func (s *backupService) verdict(ctx context.Context, b *raftfsm.Backup, abort context.CancelCauseFunc) *pb.BackupVerdict {
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	c, err := s.node.AwaitVerdict(ctx, b)
	switch {
	case err == nil:
		return &pb.BackupVerdict{Agreed: true, Index: c.Index, Hash: c.Hash}
	case errors.Is(err, raftfsm.ErrDiverged):
		abort(err)
	case errors.Is(err, context.DeadlineExceeded):
		return &pb.BackupVerdict{Reason: fmt.Sprintf("no majority of the voters compared its state with this member's within %s", verdictTimeout)}
	}
	return &pb.BackupVerdict{Reason: err.Error()}
}
