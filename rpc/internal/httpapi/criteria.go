package httpapi

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A bulk operation takes an absent criterion to mean all tasks. A criterion that is present but
// empty usually comes from a variable that was never set, and must not widen a deletion to every
// queue. A protobuf message cannot tell the two apart, so the decoder of HTTP requests does.

// selecting is a request with the selection of a bulk operation.
type selecting interface{ GetSelection() *pb.Selection }

// noteEmpty records that the request gives a field without a value.
func (d *writeDecoder) noteEmpty(holder protoreflect.Message, field protoreflect.FieldDescriptor) {
	_, inSelection := holder.Interface().(*pb.Selection)
	if inSelection && field.Name() != "keep_dependencies" {
		d.emptyCriterion = field.Name()
	}
}

// checkCriteria refuses a decoded request whose selection has an empty criterion.
func (d *writeDecoder) checkCriteria() error {
	request, ok := d.request.Interface().(selecting)
	if !ok {
		return nil
	}
	if where := request.GetSelection().GetWhere(); where != "" && strings.TrimSpace(where) == "" {
		d.emptyCriterion = "where"
	}
	if d.emptyCriterion == "" {
		return nil
	}
	return fault.Invalid("selection.%s is empty: give it a value, or leave it out to select regardless of it", d.emptyCriterion)
}
