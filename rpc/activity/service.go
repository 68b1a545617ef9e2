package activity

import (
	"cmp"
	"context"
	"math"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const defaultGroups, maxGroups = 20, 200

// GetActivity returns a part of this member's history.
func (r *Recorder) GetActivity(ctx context.Context, req *pb.GetActivityRequest) (*pb.GetActivityResponse, error) {
	if err := validate(req); err != nil {
		return nil, err
	}
	scope, err := permit.From(ctx).Search(req.GetQueue(), nil)
	if err != nil {
		return nil, err
	}
	q := query{queues: scope, kind: req.Kind, groupBy: req.GetGroupBy(), limit: int(cmp.Or(req.GetLimit(), defaultGroups))}
	if name := req.GetQueue(); name != "" {
		if err := r.checkQueue(name); err != nil {
			return nil, err
		}
		q.queues = []string{name}
	}

	now := r.record()
	until := now
	if req.GetUntil() != nil {
		until = min(req.GetUntil().GetSeconds(), now)
	}
	from := until - int64(math.Ceil(cmp.Or(req.GetSeconds(), hour)))
	tier := 0
	if req.GetQueue() != "" && q.kind == nil && q.groupBy == "" {
		tier = 1
	}
	for tier < len(tiers)-1 && from < now-tiers[tier].span {
		tier++
	}
	q.length = tiers[tier].length
	return q.run(r.history.list(func(s *step) bool {
		if s.length != q.length || s.end() <= max(from, now-maxSpan) {
			return false
		}
		if s.end() > now {
			return req.GetIncludeCurrent() && (s.start < until || (s.start == now && until == now))
		}
		return s.start < until
	})), nil
}

func validate(req *pb.GetActivityRequest) error {
	switch seconds, by := req.GetSeconds(), req.GetGroupBy(); {
	case seconds != 0 && !(seconds >= 1 && seconds <= maxSpan):
		return fault.Invalid("seconds must be 1 to %d", maxSpan)
	case by != "" && by != byQueue && by != byKind:
		return fault.Invalid("group_by %q must be %q or %q", message.Clip(by), byQueue, byKind)
	case req.GetLimit() > maxGroups:
		return fault.Invalid("limit must be 1 to %d", maxGroups)
	case req.GetUntil() != nil && !req.GetUntil().IsValid():
		return fault.Invalid("until is not a valid time")
	}
	return message.CheckLength("", "kind", req.GetKind(), message.MaxKind)
}

func (r *Recorder) checkQueue(name string) error {
	if err := message.CheckQueue("", "queue", name); err != nil {
		return err
	}
	var exists bool
	r.config.Member.Inspect(func(state task.View) { _, exists = state.Queue(name) })
	if !exists {
		return fault.NotFound("no queue %q", name)
	}
	return nil
}
