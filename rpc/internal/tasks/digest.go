package tasks

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxEnqueueParts exceeds the number of parts of the largest Enqueue request, in which two adjacent
// parts have over message.PartBytes.
const maxEnqueueParts = 64

// checkDigest refuses a request whose ID was used with another digest, and reports whether it was
// used with the same one. It looks at every possible part, because a part that was refused whole
// has no record, and the earlier request may have had more parts than this one.
func (s *Service) checkDigest(ctx context.Context, req *pb.EnqueueRequest) (same bool, err error) {
	request := &task.Request{ID: req.GetRequestId(), Command: &task.Enqueue{}}
	if err := node.Scope(ctx, s.node, request); err != nil {
		return false, err
	}
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		for part := range maxEnqueueParts {
			request.ID = message.RequestPart(req.GetRequestId(), part)
			items := v.RecordedItems(request)
			if isOtherInput(items, req.GetDigest()) {
				return fault.ErrMixedUp
			}
			same = same || (len(items) > 0 && items[0].Other != 0)
		}
		return nil
	})
	return same, err
}

// checkDigestOnly handles a request that has a digest and no tasks.
func (s *Service) checkDigestOnly(ctx context.Context, req *pb.EnqueueRequest) (*pb.EnqueueResponse, error) {
	if err := permit.From(ctx).Queue(); err != nil { // it involves no queue, only the caller's own request IDs
		return nil, err
	}
	same, err := s.checkDigest(ctx, req)
	if err != nil || !same {
		return &pb.EnqueueResponse{}, err
	}
	return &pb.EnqueueResponse{Replayed: new(true)}, nil
}

// isOtherInput reports whether the result of a part is known to be for another digest.
func isOtherInput(items []task.Item, digest uint64) bool {
	return digest != 0 && len(items) > 0 && items[0].Other != 0 && items[0].Other != digest
}
