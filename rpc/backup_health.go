package rpc

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// BackupStatus is what a member knows of its scheduled backups.
type BackupStatus = diagnosis.BackupStatus

// GetBackupHealth reports on backups and the log archive. It runs on the leader, which is the
// member that writes both.
func (s *clusterService) GetBackupHealth(ctx context.Context, _ *pb.GetBackupHealthRequest) (*pb.GetBackupHealthResponse, error) {
	if !s.node.Status().Serving {
		return nil, node.NotLeader(s.node)
	}
	var suspended bool
	if err := s.node.Read(ctx, false, func(v *raftfsm.View) error { _, suspended = v.Suspended(); return nil }); err != nil {
		return nil, err
	}
	var backups *BackupStatus
	if s.backups != nil {
		status := s.backups()
		backups = &status
	}
	var archive *raftfsm.ArchiveStatus
	if status, ok := s.node.Archive(); ok {
		archive = &status
	}
	return diagnosis.Backups(backups, archive, suspended, s.agreedNow(), s.now()), nil
}

// backupVerdicts implements alert.Backups.
func (s *clusterService) backupVerdicts(ctx context.Context) (backups, archive alert.BackupVerdict, err error) {
	health, err := s.GetBackupHealth(ctx, &pb.GetBackupHealthRequest{})
	return diagnosis.AlertVerdict(health.GetBackups()), diagnosis.AlertVerdict(health.GetArchive()), err
}
