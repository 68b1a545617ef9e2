package tasks

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// unreadable fails the test if the state is read.
type unreadable struct{ t *testing.T }

func (u unreadable) Read(context.Context, bool, func(*raftfsm.View) error) error {
	u.t.Error("the state was read")
	return nil
}

func TestNoReadWithoutAudit(t *testing.T) {
	(&change{ids: []task.ID{1}}).auditLive(t.Context(), unreadable{t}, task.None)
}
