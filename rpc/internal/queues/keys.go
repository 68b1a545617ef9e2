package queues

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxLimitedKeys is the number of keys that one request may change.
const maxLimitedKeys = 1000

// The values of ListKeysRequest.only.
const (
	onlyHeld    = "held"
	onlyLimited = "limited"
	onlyBreaker = "breaker"
)

// SetKeyLimits changes the limits of single fair keys.
func (s *Service) SetKeyLimits(ctx context.Context, req *pb.SetKeyLimitsRequest) (*pb.SetKeyLimitsResponse, error) {
	if err := checkQueueChange(req); err != nil {
		return nil, err
	}
	switch n := len(req.GetKeys()); {
	case n == 0:
		return nil, fault.Invalid("keys is required")
	case n > maxLimitedKeys:
		return nil, fault.OverLimit("keys", n, "keys", maxLimitedKeys, "use several requests")
	}
	cmd := &task.SetKeyLimits{Queue: req.GetName(), Team: access.From(ctx).TeamIn(req.GetName())}
	seen := map[string]bool{}
	for i, in := range req.GetKeys() {
		change, err := keyChange(fmt.Sprintf("keys[%d].", i), in)
		if err != nil {
			return nil, err
		}
		if seen[change.Key] {
			return nil, fault.Invalid("keys has the fair_key %q twice", message.Clip(change.Key))
		}
		cmd.Keys = append(cmd.Keys, change)
		seen[change.Key] = true
	}
	_, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), cmd), false)
	return &pb.SetKeyLimitsResponse{}, err
}

// keyChange validates and converts the limits of one key.
func keyChange(at string, in *pb.KeyLimits) (c task.KeyChange, err error) {
	c.Key = in.GetFairKey()
	if c.Key == "" {
		return c, fault.Invalid("%sfair_key is required: tasks without a key cannot have their own limits", at)
	}
	if err := message.CheckLength(at, "fair_key", c.Key, message.MaxFairKey); err != nil {
		return c, err
	}
	c.SetMaxRunning = in.MaxRunning != nil
	c.SetRate = in.GetRate() != nil
	c.Limits.MaxRunning = in.GetMaxRunning()
	if !c.SetMaxRunning && !c.SetRate {
		return c, fault.Invalid("%smax_running or rate is required", at)
	}
	if r := in.GetRate(); r.GetTasks() != 0 || r.GetPerSeconds() != 0 || r.GetBurst() != 0 {
		c.Limits.Rate, err = rate(at+"rate", r)
	}
	return c, err
}

// ListKeys returns a page of a queue's fair keys.
func (s *Service) ListKeys(ctx context.Context, req *pb.ListKeysRequest) (out *pb.ListKeysResponse, err error) {
	if err := checkListKeys(req); err != nil {
		return nil, err
	}
	if err := permit.From(ctx).Queue(req.GetName()); err != nil {
		return nil, err
	}
	permit.From(ctx).RespondsAbout(req.GetName())
	out = &pb.ListKeysResponse{Lag: node.Lag(s.node, req)}
	query := page.Hash(nil, req.GetName(), req.GetOnly())
	out.NextCursor, err = page.Read(ctx, s.node, req, page.Keys, query, req.GetStale(), func(v *raftfsm.View, at *page.Cursor, limit int) (bool, error) {
		if !v.HasQueue(req.GetName()) {
			return false, fault.NotFound("no queue %q", req.GetName())
		}
		if req.GetCursor() == "" {
			out.Holds = viewQueueHolds(v, req.GetName())
			out.Breakers = viewKindBreakers(v, req.GetName())
		}
		var keys []task.FairKey
		keys, out.Approximate = keysFrom(v, req, at, limit+1) // the cursor is the first key of the next page
		for _, k := range keys[:min(len(keys), limit)] {
			out.Keys = append(out.Keys, &pb.FairKey{
				Key: k.Key, Pending: k.Pending, Running: k.Running, MaxRunning: k.Limits.MaxRunning, Rate: ViewRate(k.Limits.Rate), Hold: viewHold(k.Hold),
				Breaker: viewBreaker(v, req.GetName(), k.Breaker),
			})
		}
		if len(keys) <= limit {
			return false, nil
		}
		at.A = keys[limit].Pending
		at.Name = keys[limit].Key
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func checkListKeys(req *pb.ListKeysRequest) error {
	if err := message.CheckQueue("", "name", req.GetName()); err != nil {
		return err
	}
	switch only := req.GetOnly(); {
	case only != "" && only != onlyHeld && only != onlyLimited && only != onlyBreaker:
		return fault.Invalid("only must be %s, %s or %s, not %q", onlyHeld, onlyLimited, onlyBreaker, message.Clip(only))
	case req.FairKey != nil && (only != "" || req.GetCursor() != ""):
		return fault.Invalid("fair_key cannot be combined with only or cursor")
	}
	return message.CheckLength("", "fair_key", req.GetFairKey(), message.MaxFairKey)
}

// keysFrom returns up to limit of the keys that a request selects, starting at the cursor.
func keysFrom(v *raftfsm.View, req *pb.ListKeysRequest, at *page.Cursor, limit int) (keys []task.FairKey, approximate bool) {
	switch queue := req.GetName(); {
	case req.FairKey != nil:
		return []task.FairKey{v.FairKey(queue, req.GetFairKey())}, false
	case req.GetOnly() == onlyHeld:
		return v.HeldKeys(queue, at.Name, limit), false
	case req.GetOnly() == onlyLimited:
		return v.LimitedKeys(queue, at.Name, limit), false
	case req.GetOnly() == onlyBreaker:
		return keysWithBreaker(v, queue, at.Name, limit), false
	case req.GetCursor() == "":
		return v.BusiestKeys(queue, nil, limit)
	default:
		return v.BusiestKeys(queue, &task.FairKey{Key: at.Name, Pending: at.A}, limit)
	}
}
