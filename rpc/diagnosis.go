package rpc

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// BackupStatus is what a member knows of its scheduled backups.
type BackupStatus = diagnosis.BackupStatus

// ExplainTask explains why a task is not running.
func (s *taskService) ExplainTask(ctx context.Context, req *pb.ExplainTaskRequest) (*pb.ExplainTaskResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	out := &pb.ExplainTaskResponse{}
	var t task.Task
	var ahead []task.Operation
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Task(v, id); err != nil {
			return err
		}
		found, ok, err := v.Task(id)
		t = found
		switch {
		case err != nil:
			return err
		case !ok:
			return &fault.Task{ID: id, Code: task.NotLive}
		}
		out.Task = message.ViewTask(&t, true)
		out.Reasons = diagnosis.Task(v, s.node.Sessions(), &found, permit.From(ctx).Reads)
		ahead = diagnosis.OperationsAhead(v, &t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	out.Reasons = append(out.Reasons, diagnosis.Quota(ctx, s.node, &t)...)
	out.Reasons = append(out.Reasons, diagnosis.Operations(ctx, ahead, &t, s.now())...)
	if t.State == task.Scheduled && !t.Reason.Suspended() && s.node.Status().Memory.StepsTakeTurns() {
		out.Reasons = append(out.Reasons, &pb.Reason{
			Code: "memory_full", Message: "is snoozed at each new step until it gets a turn, because memory is full: see 'rowlock doctor'",
		})
	}
	out.Summary = fmt.Sprintf("Task %s %s.", id, out.GetReasons()[0].GetMessage())
	return out, nil
}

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
