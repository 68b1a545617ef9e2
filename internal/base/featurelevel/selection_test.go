package featurelevel

import (
	"testing"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestListsOfIDsHaveGates(t *testing.T) {
	ids := []string{"0000000000001"}
	for request, want := range map[any]uint32{
		&rowlockv1.SearchTasksRequest{Ids: ids}:                                            protocol.LevelSelections,
		&rowlockv1.CountOperationRequest{Selection: &rowlockv1.Selection{ExcludeIds: ids}}: protocol.LevelSelections,
		&rowlockv1.StartOperationRequest{Selection: &rowlockv1.Selection{ExcludeIds: ids}}: protocol.LevelSelections,

		&rowlockv1.SearchTasksRequest{}:    0,
		&rowlockv1.StartOperationRequest{}: 0,
	} {
		if got, _ := Required(request); got != want {
			t.Errorf("%T %v requires level %d, want %d", request, request, got, want)
		}
	}
}
