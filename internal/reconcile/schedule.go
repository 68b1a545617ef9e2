package reconcile

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// schedules implements resource.
//
// It reads payloads as they are stored, without decrypting them. A declaration therefore has no digest
// of a secret, and a payload that is encrypted with an old key counts as changed.
type schedules struct {
	api rowlockv1.ScheduleServiceClient
}

// scheduleValues returns the fields of a schedule's definition. It omits the defaults that the API
// fills in, and removes those of the tasks from s.
func scheduleValues(s clusterfile.ScheduleMessage) values {
	for _, t := range clusterfile.Templates(s) {
		if t.GetPriority() == protocol.DefaultPriority {
			t.Priority = nil
		}
		if t.GetUniqueKey() != "" && t.GetUniqueMode() == rowlockv1.UniqueMode_reject {
			t.UniqueMode = rowlockv1.UniqueMode_unique_default
		}
	}

	definition := &rowlockv1.PutScheduleRequest{
		Spec:            s.GetSpec(),
		Task:            s.GetTask(),
		Workflow:        s.GetWorkflow(),
		Batch:           s.GetBatch(),
		Misfire:         &rowlockv1.Misfire{Policy: s.GetMisfire().GetPolicy(), CatchUpTicks: s.GetMisfire().GetCatchUpTicks()},
		Overlap:         s.GetOverlap(),
		MaxRuns:         s.GetMaxRuns(),
		MaxFailures:     s.GetMaxFailures(),
		DeadlineSeconds: s.GetDeadlineSeconds(),
		Paused:          s.GetPaused(),
	}
	if grace := s.GetMisfire().GetGraceSeconds(); grace != protocol.DefaultGraceSeconds {
		definition.Misfire.GraceSeconds = grace
	}
	if s.GetHistoryTicks() != task.DefaultScheduleLedger {
		definition.HistoryTicks = s.GetHistoryTicks()
	}
	return valuesOf(definition)
}

func scheduleObject(schedule *rowlockv1.Schedule) *object {
	return &object{
		name:        schedule.GetName(),
		values:      scheduleValues(schedule),
		etag:        schedule.GetEtag(),
		declared:    schedule.GetDeclared(),
		description: schedule.GetDescription(),
	}
}

func (s schedules) all(ctx context.Context, req *rowlockv1.ListSchedulesRequest) ([]*rowlockv1.Schedule, error) {
	req.Limit = pageSize
	return allPages(func(cursor string) ([]*rowlockv1.Schedule, string, error) {
		req.Cursor = cursor
		page, err := s.api.ListSchedules(ctx, req)
		return page.GetSchedules(), page.GetNextCursor(), err
	})
}

func (s schedules) list(ctx context.Context, owner string) ([]*object, error) {
	all, err := s.all(client.AsStored(ctx), &rowlockv1.ListSchedulesRequest{Owner: &owner, Definitions: true})
	return ownedBy(owner, all, scheduleObject), err
}

func (s schedules) get(ctx context.Context, name string) (*object, error) {
	resp, err := s.api.GetSchedule(client.AsStored(ctx), &rowlockv1.GetScheduleRequest{Name: name})
	return scheduleObject(resp.GetSchedule()), err
}

// valuesOf takes each stored payload that differs from the entry's only in its spelling, as can happen
// after an export. The servers compare bytes, so they would otherwise see a changed schedule, and
// treat its unfinished runs as outdated.
func (schedules) valuesOf(entry *clusterfile.Entry, stored *object) values {
	written, _ := entry.Definition.(*rowlockv1.PutScheduleRequest)
	fields := scheduleValues(written)
	if fields["task"] == stored.values["task"] {
		return fields
	}

	current, _ := stored.values.decode(clusterfile.KindSchedule).(*rowlockv1.PutScheduleRequest)
	to := clusterfile.Templates(written)
	from := clusterfile.Templates(current)
	for i := range min(len(to), len(from)) {
		if clusterfile.SameJSON(to[i].GetPayload(), from[i].GetPayload()) {
			to[i].Payload = from[i].GetPayload()
		}
	}
	return scheduleValues(written)
}

func (s schedules) put(ctx context.Context, w write) (*object, error) {
	resumes := w.stored.values[fieldPaused] != "" && w.values[fieldPaused] == ""
	if resumes && !w.dryRun {
		return s.putAndResume(ctx, w)
	}

	req, _ := w.values.decode(clusterfile.KindSchedule).(*rowlockv1.PutScheduleRequest)
	req.Name = w.entry.Name
	req.Etag = w.etag
	req.Declared = w.declared
	req.DryRun = w.dryRun
	req.SkipIfEnded = true
	req.RequestId = rand.Text()
	resp, err := s.api.PutSchedule(client.AsStored(ctx), req)

	result := scheduleObject(resp.GetSchedule())
	result.warnings = resp.GetWarnings()
	result.skipped = resp.GetSkipped()
	return result, err
}

// putAndResume stores a schedule whose file no longer pauses it. A put cannot resume a schedule, so
// this takes three requests. The declaration keeps the pause until the last of them. Otherwise, after
// a failure, the file's own pause would look like someone else's, and never end.
func (s schedules) putAndResume(ctx context.Context, w write) (*object, error) {
	paused := w
	paused.values = maps.Clone(w.values)
	paused.values[fieldPaused] = w.stored.values[fieldPaused]
	paused.declared = proto.CloneOf(w.declared)
	paused.declared.Fields[fieldPaused] = digest(paused.values[fieldPaused])
	result, err := s.put(ctx, paused)
	if err != nil {
		return nil, err
	}
	if !result.declared.GetOwnsPause() { // someone has paused it since it was read
		return nil, client.ErrChanged
	}

	resume := &rowlockv1.ResumeScheduleRequest{Name: w.entry.Name, RequestId: rand.Text()}
	if _, err := s.api.ResumeSchedule(ctx, resume); err != nil {
		return nil, err
	}

	// Only the declaration is left to write. Whatever has happened since, even a new pause, stays.
	return result, client.RetryChanged(ctx, func() error {
		current, err := s.get(ctx, w.entry.Name)
		if err != nil || current.declared.GetOwner() != w.declared.GetOwner() {
			return err
		}
		_, err = s.put(ctx, write{entry: w.entry, stored: current, values: current.values, etag: current.etag, declared: w.declared})
		return err
	})
}

func (s schedules) prune(ctx context.Context, stored *object) error {
	_, err := s.api.DeleteSchedule(ctx, &rowlockv1.DeleteScheduleRequest{
		Name:      stored.name,
		Etag:      stored.etag,
		RequestId: rand.Text(),
	})
	return err
}

// Schedules returns the definitions of the schedules whose names have a prefix, with their payloads.
func (c *Cluster) Schedules(ctx context.Context, prefix string) ([]*rowlockv1.Schedule, error) {
	s := schedules{rowlockv1.NewScheduleServiceClient(c.client.Conn())}
	err := c.RequireDeclarations(ctx)
	if err == nil {
		return s.all(ctx, &rowlockv1.ListSchedulesRequest{Prefix: prefix, Definitions: true})
	}
	if errors.Is(err, client.ErrUnavailable) {
		return nil, err
	}

	// Below protocol.LevelETags, a list omits the payloads.
	all, err := s.all(ctx, &rowlockv1.ListSchedulesRequest{Prefix: prefix})
	if err != nil {
		return nil, err
	}
	err = fanout.Each(ctx, len(all), func(ctx context.Context, i int) error {
		resp, err := s.api.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: all[i].GetName()})
		all[i] = resp.GetSchedule()
		if errors.Is(err, client.ErrNotFound) {
			return nil
		}
		return err
	})
	return slices.DeleteFunc(all, func(s *rowlockv1.Schedule) bool { return s == nil }), err
}

// ScheduleNames returns the names of the schedules that have a prefix.
func (c *Cluster) ScheduleNames(ctx context.Context, prefix string) (names []string, err error) {
	s := schedules{rowlockv1.NewScheduleServiceClient(c.client.Conn())}
	all, err := s.all(ctx, &rowlockv1.ListSchedulesRequest{Prefix: prefix})
	for _, schedule := range all {
		names = append(names, schedule.GetName())
	}
	return names, err
}
