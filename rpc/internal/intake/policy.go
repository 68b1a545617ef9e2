package intake

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// class selects a share of the budget.
type class int

const (
	general  class = iota
	reserved       // outcomes, heartbeats and restores, which must continue while producers overload the member
	public         // services that need no token in the headers
	classes
)

// policy says how requests of one type are admitted.
type policy struct {
	class class
	// maxSize, if not zero, replaces the protocol's size limit.
	maxSize int
	// longLived requests return their memory once decoded. They are small, and their number is
	// limited elsewhere.
	longLived bool
}

const (
	tiny  = 4 << 10
	small = 64 << 10
	// selectionSize has room for a filter and the longest list of excluded tasks.
	selectionSize = 256 << 10
)

func policyOf(d protoreflect.MessageDescriptor) policy {
	switch d.ParentFile().Package() {
	case "rowlock.v1":
	case "externalscaler": // carries a token in the message
		return policy{class: public, maxSize: small, longLived: true}
	default: // health and reflection
		return policy{class: public, maxSize: tiny, longLived: true}
	}
	switch d.Name() {
	case "WorkRequest", "ExchangeRequest", "HeartbeatRequest", "CompleteRequest", "FailRequest", "SnoozeRequest", "ReleaseRequest",
		"WriteJournalRequest", "ReadJournalRequest", "SuspendRequest",
		"OpenSessionRequest", "CloseSessionRequest", "RestoreClusterRequest", "SendImageRequest":
		return policy{class: reserved}
	case "LeaseRequest":
		return policy{class: reserved, maxSize: tiny, longLived: true}
	case "WaitTaskRequest", "ReadStreamRequest", "SaveBackupRequest", "CheckMemberRequest", "VacuumMemberRequest":
		return policy{maxSize: tiny, longLived: true}
	case "WatchRequest":
		return policy{maxSize: small, longLived: true}
	}
	if d.Fields().ByName("selection") != nil {
		return policy{maxSize: selectionSize}
	}
	if d.Fields().ByName("where") != nil {
		return policy{maxSize: small}
	}
	return policy{}
}

// releaseIfWaiting applies the policy of Lease to an Exchange request that waits for tasks. Whether
// it waits is known only after decoding.
func (r *Request) releaseIfWaiting(m proto.Message, size int) error {
	if req, ok := m.(*pb.ExchangeRequest); !ok || message.ExchangeWait(req) == 0 {
		return nil
	}
	if size > tiny {
		return tooLarge(tiny)
	}
	r.Release()
	return nil
}

// usesFilter reports whether handling a request compiles a filter, whose memory does not depend on
// the request's size.
func usesFilter(m proto.Message) bool {
	switch m := m.(type) {
	case *pb.SearchTasksRequest:
		return true
	case interface{ GetWhere() string }:
		return m.GetWhere() != ""
	case interface{ GetSelection() *pb.Selection }:
		return m.GetSelection().GetWhere() != ""
	case *pb.ExplainTaskRequest: // evaluates the filters of unfinished operations
		return true
	}
	return false
}
