package queues

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// QuotaService implements rowlock.v1.QuotaService.
type QuotaService struct {
	pb.UnimplementedQuotaServiceServer
	node node.State
}

// NewQuotaService returns the service.
func NewQuotaService(n node.State) *QuotaService {
	return &QuotaService{node: n}
}

func checkQuotaPattern(pattern string) error {
	if !message.ValidQueuePattern(pattern) {
		return fault.Invalid("pattern %q is not a queue name or a pattern such as billing.*", message.Clip(pattern))
	}
	return nil
}

// SetQuota creates a quota or changes its limits.
func (s *QuotaService) SetQuota(ctx context.Context, req *pb.SetQuotaRequest) (*pb.SetQuotaResponse, error) {
	if err := checkQuotaPattern(req.GetPattern()); err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		changed, err := s.changed(ctx, req)
		return &pb.SetQuotaResponse{Quota: s.viewSettings(&changed)}, err
	}

	err := node.ChangeDocument(ctx, s.node, func() (task.Command, error) {
		changed, err := s.changed(ctx, req)
		return task.PutQuota(changed.Pattern, changed.Limits, changed.Declared, changed.Revision), err
	})
	if err != nil {
		return nil, err
	}
	quota, err := s.read(ctx, req.GetPattern(), true)
	return &pb.SetQuotaResponse{Quota: quota}, err
}

// changed returns a quota as a request would leave it, with the revision that it has now.
func (s *QuotaService) changed(ctx context.Context, req *pb.SetQuotaRequest) (quota task.Quota, err error) {
	condition, err := message.ETag(req.GetEtag())
	if err != nil {
		return quota, err
	}

	current := task.NoETag
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		var exists bool
		if quota, exists = v.Quota(req.GetPattern()); exists {
			current = quota.ETag()
			return nil
		}
		if len(v.Documents(task.SpaceQuota, "", task.MaxQuotas)) == task.MaxQuotas {
			return fault.New(codes.ResourceExhausted, "too_many_quotas",
				"too many quotas (limit 1,000): delete unused ones, or let one quota cover more queues")
		}
		quota = task.Quota{Pattern: req.GetPattern(), Revision: task.NoRevision}
		return nil
	})
	if err != nil {
		return quota, err
	}

	if quota.Limits, err = changeLimits(quota.Limits, req.GetLimits(), req.GetFields()); err != nil {
		return quota, err
	}
	if quota.Declared, err = changeDeclaration(quota.Declared, req); err != nil {
		return quota, err
	}
	if condition.Refuses(current, quota.ETag()) {
		return quota, condition.Refusal()
	}
	return quota, nil
}

// changeDeclaration returns a quota's declaration after a request. managed_by is its owner.
func changeDeclaration(old task.Declaration, req *pb.SetQuotaRequest) (task.Declaration, error) {
	switch {
	case req.GetDeclared() != nil && req.ManagedBy != nil:
		return "", fault.Invalid("declared and managed_by are mutually exclusive")
	case req.GetDeclared() != nil:
		return message.Declaration(req.GetDeclared())
	case req.ManagedBy != nil && req.GetManagedBy() != old.Owner():
		return task.Declaration(req.GetManagedBy()), message.CheckOwner("managed_by", req.GetManagedBy())
	}
	return old, nil
}

// changeLimits copies the named limits or, without names, those that are set.
func changeLimits(l task.QuotaLimits, in *pb.QuotaLimits, fields []string) (task.QuotaLimits, error) {
	newRate, err := rate("limits.rate", in.GetRate())
	if err != nil {
		return l, err
	}
	var known []string
	changes := func(limit task.QuotaLimit, set bool) bool {
		known = append(known, string(limit))
		return slices.Contains(fields, string(limit)) || (len(fields) == 0 && set)
	}
	copyAmount := func(limit task.QuotaLimit, to *uint64, value uint64) {
		if changes(limit, value != 0) {
			*to = value
		}
	}
	copyAmount(task.LimitMemory, &l.MemoryBytes, in.GetMemoryBytes())
	copyAmount(task.LimitPayloads, &l.PayloadBytes, in.GetPayloadBytes())
	copyAmount(task.LimitHistory, &l.HistoryBytes, in.GetHistoryBytes())
	copyAmount(task.LimitQueues, &l.Queues, in.GetQueues())
	copyAmount(task.LimitSchedules, &l.Schedules, in.GetSchedules())
	if changes(task.LimitRate, !newRate.IsZero()) {
		l.Rate = newRate
	}
	for _, name := range fields {
		if !slices.Contains(known, name) {
			return l, fault.Invalid("fields: %q is not one of %s", message.Clip(name), strings.Join(known, ", "))
		}
	}
	return l, nil
}

// GetQuota returns a quota with its current use.
func (s *QuotaService) GetQuota(ctx context.Context, req *pb.GetQuotaRequest) (*pb.GetQuotaResponse, error) {
	if err := checkQuotaPattern(req.GetPattern()); err != nil {
		return nil, err
	}
	if p := permit.From(ctx); !overlapsScope(p.Scope(), req.GetPattern()) {
		return nil, p.Queue(req.GetPattern())
	}
	lag := node.Lag(s.node, req)
	quota, err := s.read(ctx, req.GetPattern(), req.GetStale())
	if err != nil {
		return nil, err
	}
	return &pb.GetQuotaResponse{Quota: quota, Lag: lag}, nil
}

func (s *QuotaService) read(ctx context.Context, pattern string, stale bool) (*pb.Quota, error) {
	var quota task.Quota
	err := s.node.Read(ctx, stale, func(v *raftfsm.View) error {
		var ok bool
		if quota, ok = v.Quota(pattern); !ok {
			return errNoQuota(pattern)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.view(&quota), nil
}

func errNoQuota(pattern string) error { return fault.NotFound("no quota has the pattern %q", pattern) }

// overlapsScope reports whether some queue name could match both a pattern and a caller's scope,
// where nil is all queues.
func overlapsScope(scope []string, pattern string) bool {
	return scope == nil || slices.ContainsFunc(scope, func(own string) bool { return task.PatternsOverlap(own, pattern) })
}

// ListQuotas returns a page of the quotas that can cover the caller's queues.
func (s *QuotaService) ListQuotas(ctx context.Context, req *pb.ListQuotasRequest) (*pb.ListQuotasResponse, error) {
	scope := permit.From(ctx).Scope()
	queue := req.GetQueue()
	if queue != "" {
		if err := message.CheckQueue("", "queue", queue); err != nil {
			return nil, err
		}
		if err := permit.From(ctx).Queue(queue); err != nil {
			return nil, err
		}
		scope = []string{queue}
	}
	out := &pb.ListQuotasResponse{Lag: node.Lag(s.node, req)}
	var found []*task.Quota
	addQuotas := func(v *raftfsm.View, at *page.Cursor, limit int) (more bool, _ error) {
		quotas := v.Quotas()
		for i := range quotas {
			if quota := &quotas[i]; quota.Pattern > at.Name && overlapsScope(scope, quota.Pattern) {
				if len(found) == limit {
					return true, nil
				}
				found = append(found, quota)
				at.Name = quota.Pattern
			}
		}
		return false, nil
	}
	var err error
	if out.NextCursor, err = page.Read(ctx, s.node, req, page.Quotas, 0, req.GetStale(), addQuotas); err != nil {
		return nil, err
	}
	for _, quota := range found {
		out.Quotas = append(out.Quotas, s.view(quota))
	}
	return out, nil
}

// DeleteQuota removes a quota.
func (s *QuotaService) DeleteQuota(ctx context.Context, req *pb.DeleteQuotaRequest) (*pb.DeleteQuotaResponse, error) {
	if err := checkQuotaPattern(req.GetPattern()); err != nil {
		return nil, err
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	condition, err := message.ETag(req.GetEtag())
	if err != nil {
		return nil, err
	}

	build := func() (task.Command, error) {
		remove := &task.DeleteDocument{Space: task.SpaceQuota, Name: req.GetPattern()}
		request := &task.Request{ID: req.GetRequestId(), Command: remove}
		if err := node.Scope(ctx, s.node, request); err != nil {
			return nil, err
		}
		return node.Once(req.GetRequestId(), remove), s.node.Read(ctx, false, func(v *raftfsm.View) error {
			quota, exists := v.Quota(req.GetPattern())
			switch {
			case req.GetRequestId() != "" && v.HasResponse(request):
				remove.If = task.NoRevision - 1 // The retry of a deletion gets its recorded result, and must delete nothing.
			case !exists:
				return errNoQuota(req.GetPattern())
			case !condition.Matches(quota.ETag()):
				return condition.Refusal()
			default:
				remove.If = quota.Revision
			}
			return nil
		})
	}
	return &pb.DeleteQuotaResponse{}, node.ChangeDocument(ctx, s.node, build)
}

// viewSettings returns the part of a quota that SetQuota sets.
func (s *QuotaService) viewSettings(q *task.Quota) *pb.Quota {
	out := &pb.Quota{Pattern: q.Pattern, Limits: ViewQuotaLimits(&q.Limits), ManagedBy: q.Declared.Owner()}
	if s.node.FeatureLevel() >= task.LevelETags {
		out.Declared = message.ViewDeclaration(q.Declared)
	}
	return out
}

func (s *QuotaService) view(q *task.Quota) *pb.Quota {
	out := s.viewSettings(q)
	out.Etag = message.ViewETag(q.ETag(), s.node.FeatureLevel())
	out.ChangedAt = message.TimestampOf(time.UnixMicro(q.ChangedAt))
	out.MemoryParts = quotaParts(q.Describe(task.LimitMemory))
	out.PayloadParts = quotaParts(q.Describe(task.LimitPayloads))
	out.Use = &pb.QuotaUse{
		MemoryBytes:  q.Use.MemoryBytes,
		PayloadBytes: q.Use.PayloadBytes,
		HistoryBytes: q.Use.HistoryBytes,
		Queues:       q.Use.Queues,
		Schedules:    q.Use.Schedules,
	}
	for _, limit := range []task.QuotaLimit{task.LimitMemory, task.LimitPayloads, task.LimitQueues, task.LimitSchedules} {
		e := q.Describe(limit)
		if e.Reached() {
			out.Reached = append(out.Reached, string(limit))
		}
		if (limit == task.LimitMemory || limit == task.LimitPayloads) && e.Max != 0 && raftfsm.StepsTakeTurnsIn(&e) {
			out.StepsTakeTurns = true
		}
	}
	for _, limit := range node.RefusingLimits(s.node, q) {
		if limit == task.LimitSessions {
			limit = task.LimitMemory
		}
		out.Refusing = append(out.Refusing, string(limit))
	}
	out.Refusing = slices.Compact(out.GetRefusing())
	return out
}

// ViewQuotaLimits converts a quota's limits to their API message.
func ViewQuotaLimits(l *task.QuotaLimits) *pb.QuotaLimits {
	return &pb.QuotaLimits{
		MemoryBytes: l.MemoryBytes, PayloadBytes: l.PayloadBytes, HistoryBytes: l.HistoryBytes, Queues: l.Queues, Schedules: l.Schedules,
		Rate: ViewRate(l.Rate),
	}
}

func quotaParts(limit task.QuotaError) map[string]uint64 {
	parts := map[string]uint64{}
	for _, p := range limit.Parts() {
		parts[p.Name] = p.Bytes
	}
	return parts
}
