package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/schedule/cronfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/exec"
)

// reimport compares converted crontab entries with the schedules of earlier imports.
type reimport struct {
	p *cli.Program
	c *cli.Connection
	// keepSettings preserves the stored settings that a crontab cannot express.
	keepSettings bool
}

// match renames each crontab entry to the stored schedule that runs its command, if any. It returns the names of the imported schedules
// whose entries are gone.
func (r reimport) match(ctx context.Context, entries []entry) (removed []string, err error) {
	groups, others := map[string][]entry{}, map[string]bool{}
	for _, e := range entries {
		if _, ok := crontabEntry(e, ""); ok && e.importPrefix != nil && strings.HasPrefix(e.GetName(), *e.importPrefix) {
			groups[*e.importPrefix] = append(groups[*e.importPrefix], e)
		} else {
			others[e.GetName()] = true
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(groups)) {
		stored, err := r.storedCommands(ctx, prefix)
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(stored, func(name string, _ *rowlockv1.Schedule) bool { return others[name] })
		removed = append(removed, r.matchGroup(prefix, groups[prefix], stored)...)
	}
	return removed, nil
}

// matchGroup matches the entries of one prefix.
func (r reimport) matchGroup(prefix string, entries []entry, stored map[string]*rowlockv1.Schedule) (removed []string) {
	var before, after []cronfile.Entry
	queues := map[string]bool{}
	for _, e := range entries {
		converted, _ := crontabEntry(e, prefix)
		after, queues[e.GetTask().GetQueue()] = append(after, converted), true
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if e, ok := crontabEntry(stored[name], prefix); ok && e.Imported() {
			before = append(before, e)
		} else if !ok && queues[stored[name].GetTask().GetQueue()] {
			fmt.Fprintf(r.p.Stderr, "Warning: cannot read the command of schedule %s, so an entry may duplicate it: "+
				"check --payload-keys and the token's role.\n", name)
		}
	}
	names, left := cronfile.Match(after, before)
	for i, e := range entries {
		e.Name = prefix + names[i]
		if s := stored[e.GetName()]; s != nil && r.keepSettings {
			keepSettings(e, s)
		}
	}
	for _, name := range left {
		if queues[stored[prefix+name].GetTask().GetQueue()] { // another queue belongs to another crontab
			removed = append(removed, prefix+name)
		}
	}
	return removed
}

// keepSettings takes everything but the times, queue and command from the stored schedule.
func keepSettings(e entry, stored *rowlockv1.Schedule) {
	spec, task := proto.CloneOf(stored.GetSpec()), proto.CloneOf(stored.GetTask())
	spec.Expression, spec.TimeZone = e.GetSpec().GetExpression(), e.GetSpec().GetTimeZone()
	task.Queue, task.Payload = e.GetTask().GetQueue(), e.GetTask().GetPayload()
	e.Spec, e.Task, e.Misfire, e.Overlap, e.HistoryTicks = spec, task, stored.GetMisfire(), stored.GetOverlap(), stored.GetHistoryTicks()
	e.MaxRuns, e.MaxFailures, e.DeadlineSeconds = stored.GetMaxRuns(), stored.GetMaxFailures(), stored.GetDeadlineSeconds()
}

// crontabEntry reads a schedule as a crontab entry.
func crontabEntry(s interface {
	GetName() string
	GetSpec() *rowlockv1.ScheduleSpec
	GetTask() *rowlockv1.NewTask
}, prefix string,
) (e cronfile.Entry, ok bool) {
	zone := strings.TrimPrefix(s.GetSpec().GetTimeZone(), "UTC") // UTC is the default
	e = cronfile.Entry{Name: strings.TrimPrefix(s.GetName(), prefix), Times: s.GetSpec().GetExpression(), Zone: zone}
	return e, json.Unmarshal(s.GetTask().GetPayload(), &e.Command) == nil && e.Command.Command != ""
}

// storedCommands returns the schedules of crontab commands that have a prefix, with their payloads, by name.
func (r reimport) storedCommands(ctx context.Context, prefix string) (map[string]*rowlockv1.Schedule, error) {
	var found []*rowlockv1.Schedule
	for request := (&rowlockv1.ListSchedulesRequest{Limit: 1000, Prefix: prefix}); ; {
		page, err := r.c.ScheduleAPI.ListSchedules(ctx, request)
		if err != nil {
			return nil, err
		}
		found = append(found, page.GetSchedules()...)
		if request.Cursor = page.GetNextCursor(); request.GetCursor() == "" {
			break
		}
	}
	found = slices.DeleteFunc(found, func(s *rowlockv1.Schedule) bool { return s.GetTask().GetKind() != exec.CrontabKind })
	err := forEachConcurrently(ctx, len(found), func(ctx context.Context, i int) error {
		response, err := r.c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: found[i].GetName()})
		if err != nil {
			return fmt.Errorf("schedule %s: %w", found[i].GetName(), err)
		}
		found[i] = response.GetSchedule()
		return nil
	})
	stored := map[string]*rowlockv1.Schedule{}
	for _, s := range found {
		stored[s.GetName()] = s
	}
	return stored, err
}
