package repair

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

func TestCopyMustListTheMemberAndReachItsLog(t *testing.T) {
	members := raft.Configuration{Servers: []raft.Server{{ID: "a~1111"}, {ID: "b~2222"}}}
	c := &stateCopy{position: store.Position{Index: 100, Configuration: raft.EncodeConfiguration(members)}}
	for name, test := range map[string]struct {
		serverID string
		first    uint64
		want     bool
	}{
		"the log overlaps it":       {"a~1111", 50, true},
		"it has the first entry":    {"a~1111", 100, true},
		"it ends before that entry": {"a~1111", 101, false},
		"the log is empty":          {"a~1111", 0, false},
		"another incarnation":       {"a~3333", 50, false},
	} {
		if err := c.continues(test.serverID, test.first); (err == nil) != test.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestCopyGivesWayWhenTheDiskFills(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 8*roomStep)
	r := &Repairer{Config: Config{Dir: dir, MinFree: 2 * roomStep, Now: time.Now}}
	file, err := os.Create(filepath.Join(dir, "copy"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	// The member writes as much as the copy does.
	state := make([]byte, 5*roomStep)
	err = r.copyWhileRoom(io.MultiWriter(file, file), bytes.NewReader(state), int64(len(state)))
	if !errors.Is(err, store.ErrNoSpace) || r.checkRoom(0) != nil {
		t.Errorf("got %v, and for the reserve %v", err, r.checkRoom(0))
	}
}
