package repair

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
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
