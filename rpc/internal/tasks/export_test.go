package tasks

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// EnqueueParts is Enqueue without the conversion of the error of a partly applied request.
func (s *Service) EnqueueParts(ctx context.Context, req *pb.EnqueueRequest) ([]*pb.EnqueueResult, error) {
	reply, _, err := s.enqueueParts(ctx, req)
	return reply, err
}

// ListUntil returns a page of a filtered list whose scan must stop at the given time.
func ListUntil(ctx context.Context, n node.Reader, req *pb.ListTasksRequest, until time.Time) (*pb.ListTasksResponse, error) {
	l, err := newListing(req)
	if err != nil {
		return nil, err
	}
	p := &taskPage{listing: l, until: until}
	err = p.readWhere(ctx, n, false /* stale */)
	return &pb.ListTasksResponse{Tasks: p.tasks, NextCursor: p.next, Visited: uint64(p.seen)}, err
}
