package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ScheduleChanges are the parts of a schedule that [Schedules.Update] changes. A zero field keeps the
// stored value.
type ScheduleChanges struct {
	// Expression replaces the times, including those of AlsoAt. The excluded dates stay, unless it or
	// Options has others.
	Expression string
	// Args replace the kind and payload of a schedule's single task. The task keeps its queue and
	// options, whatever defaults Args has, except those that the middleware sets.
	Args Args
	// Options change the settings that they name, such as InZone or TaskOptions.
	Options []ScheduleOption
}

// Update changes some fields of a schedule, and keeps all others. It returns ErrNotFound if the
// schedule does not exist.
//
// It never overwrites a concurrent change: it reads the schedule, writes it conditionally, and starts
// again if someone else was faster. With [IfMatch], it returns ErrChanged instead, so that a form can
// ask its user again. It ignores [WithRequestID].
func (s Schedules) Update(ctx context.Context, name string, changes ScheduleChanges) (info *ScheduleInfo, err error) {
	ctx = context.WithValue(ctx, requestIDKey{}, nil) // each attempt is another request
	etag, err := etagOf(ctx)
	if err != nil {
		return nil, err
	}
	if etag != "" {
		return s.updateOnce(ctx, name, etag, changes)
	}
	err = RetryChanged(ctx, func() error {
		info, err = s.updateOnce(ctx, name, "", changes)
		return err
	})
	return info, err
}

func (s Schedules) updateOnce(ctx context.Context, name, etag string, changes ScheduleChanges) (*ScheduleInfo, error) {
	stored, err := s.getForUpdate(ctx, name)
	if err != nil {
		return nil, err
	}

	req := &rowlockv1.PutScheduleRequest{
		Name:            name,
		Spec:            stored.GetSpec(),
		Task:            stored.GetTask(),
		Workflow:        stored.GetWorkflow(),
		Batch:           stored.GetBatch(),
		Misfire:         stored.GetMisfire(),
		Overlap:         stored.GetOverlap(),
		HistoryTicks:    stored.GetHistoryTicks(),
		MaxRuns:         stored.GetMaxRuns(),
		MaxFailures:     stored.GetMaxFailures(),
		DeadlineSeconds: stored.GetDeadlineSeconds(),
		Paused:          stored.GetPaused(),
		Declared:        stored.GetDeclared(),
		Etag:            cmp.Or(etag, stored.GetEtag()),
		RequestId:       requestID(ctx),
	}
	excluded := excludedDates(stored.GetSpec().GetExpression())
	req.Spec.Expression = cmp.Or(changes.Expression, stored.GetSpec().GetExpression())
	if err := s.replaceArgs(ctx, req, changes.Args); err != nil {
		return nil, err
	}

	wasCatchingUp := req.GetMisfire().GetPolicy() == rowlockv1.Misfire_catch_up
	if err := applyScheduleOptions(req, changes.Options); err != nil {
		return nil, err
	}
	if wasCatchingUp && req.GetMisfire().GetPolicy() != rowlockv1.Misfire_catch_up {
		req.Misfire.CatchUpTicks = 0
	}
	if excludedDates(req.GetSpec().GetExpression()) == "" {
		req.Spec.Expression += excluded
	}
	return s.send(ctx, req)
}

// excludedDates returns the lines of an expression that exclude dates, each after a newline.
func excludedDates(expression string) (lines string) {
	for line := range strings.SplitSeq(expression, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "except ") {
			lines += "\n" + line
		}
	}
	return lines
}

// getForUpdate returns a schedule in a form that can be put back without loss.
func (s Schedules) getForUpdate(ctx context.Context, name string) (*rowlockv1.Schedule, error) {
	resp, err := s.service.GetSchedule(AsStored(ctx), &rowlockv1.GetScheduleRequest{Name: name})
	stored := resp.GetSchedule()
	switch {
	case err != nil:
		return nil, err
	case stored.GetRedacted():
		return nil, &Error{Code: codes.PermissionDenied, Reason: reasonDenied,
			Message: "updating a schedule requires the operator role on its queues"}
	case stored.GetEtag() == "":
		return nil, &Error{Code: codes.FailedPrecondition, Reason: reasonLevel,
			Message: fmt.Sprintf("updating a schedule requires feature level %d: upgrade all servers", protocol.LevelETags)}
	}

	// The put encodes the payloads, so one that cannot be decoded would be encoded twice. A keyring's
	// are the exception, because the put recognizes them.
	for _, task := range scheduleTasks(stored) {
		if task == nil {
			continue
		}
		task.Payload, err = decodeData(ctx, s.config.Codec, PayloadSubject(task.GetKind()), task.GetPayload())
		if err != nil && keyring.KeyID(task.GetPayload()) == "" {
			return nil, fmt.Errorf("client: decoding the payload of schedule %q: %w", name, err)
		}
	}
	return stored, nil
}

// replaceArgs gives the request's task the kind and payload that a put of args would give it. args may
// be nil.
func (s Schedules) replaceArgs(ctx context.Context, req *rowlockv1.PutScheduleRequest, args Args) error {
	if args == nil {
		return nil
	}
	if req.GetTask() == nil {
		return refuse("schedule %q submits a workflow or batch: replace it with PutWorkflow or PutBatch", req.GetName())
	}

	plain, err := build(args, nil)
	if err != nil {
		return err
	}
	put, err := s.withMiddleware(ctx, &rowlockv1.PutScheduleRequest{Name: req.GetName(), Task: plain}, []NewTask{{Args: args}})
	if err != nil {
		return err
	}

	req.Task.Kind = put.GetTask().GetKind()
	req.Task.Payload = put.GetTask().GetPayload()
	maps.DeleteFunc(req.Task.Labels, func(name, _ string) bool {
		return strings.HasPrefix(name, protocol.TypesLabel) // they describe the old payload
	})
	copyChanges(req.Task, plain, put.GetTask())
	return nil
}

// copyChanges gives t the options that the middleware has set or changed. Labels are added to t's.
func copyChanges(t, before, after *rowlockv1.NewTask) {
	changes := &rowlockv1.NewTask{}
	for field, value := range after.ProtoReflect().Range {
		if value.Equal(before.ProtoReflect().Get(field)) {
			continue
		}
		changes.ProtoReflect().Set(field, value)
		if !field.IsMap() {
			t.ProtoReflect().Clear(field)
		}
	}
	proto.Merge(t, changes)
}
