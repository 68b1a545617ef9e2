package operations

import (
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

func TestSelectionOfACountIsNotNarrowedAgain(t *testing.T) {
	const delayed = `state == "scheduled"`
	for where, narrowed := range map[string]bool{
		"":                         false,
		delayed:                    false,
		filter.FailedOnly(""):      true,
		filter.FailedOnly(delayed): true,
		"(" + delayed + ") || " + filter.FailedOnly("true"): false,
	} {
		sel, err := newSelection(pb.Operation_retry, &pb.Selection{Where: where})
		if err != nil || (sel.where == where) != narrowed {
			t.Errorf("%q: got %+v, error %v", where, sel, err)
		}
	}
}
