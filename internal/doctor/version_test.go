package doctor

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func TestClusterBelowMinLevelIsReported(t *testing.T) {
	if protocol.MinLevel != task.MinLevel {
		t.Errorf("clients require level %d, but servers level %d", protocol.MinLevel, task.MinLevel)
	}

	d := newDoctor()
	d.checkVersion(&member{status: &rowlockv1.GetStatusResponse{FeatureLevel: protocol.MinLevel - 1, SupportedLevel: protocol.MinLevel}})
	if f := d.only(t); f.Grade != Bad || !strings.Contains(f.Fix, "upgrade all servers") {
		t.Errorf("got %+v, want the advice to upgrade", f)
	}
}
