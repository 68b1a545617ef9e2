package operations

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// maxGroups limits the groups that one request tracks.
const maxGroups = 10_000

// One request counts up to maxGroupSchedules schedules in all of its groups, and the response names
// shownGroupSchedules for each group.
const maxGroupSchedules, shownGroupSchedules = 100_000, 10

// ListDeadLetterGroups scans the dead letters, and groups them by queue, kind and error fingerprint.
func (s *Service) ListDeadLetterGroups(ctx context.Context, req *pb.ListDeadLetterGroupsRequest) (*pb.ListDeadLetterGroupsResponse, error) {
	if req.GetQueue() != "" {
		if err := message.CheckQueue("", "queue", req.GetQueue()); err != nil {
			return nil, err
		}
	}
	limit, err := page.Limit(req.GetLimit())
	if err != nil {
		return nil, err
	}
	f, err := search.Compile("where", req.GetWhere())
	if err != nil {
		return nil, err
	}
	within, err := permit.From(ctx).Search(req.GetQueue(), f)
	if err != nil {
		return nil, err
	}
	if err := s.checkQueueExists(ctx, req.GetQueue()); err != nil {
		return nil, err
	}
	selected := raftfsm.Scan{Queue: req.GetQueue(), Within: within, Kind: req.GetKind(), States: []task.State{task.DeadLetter}}
	dead := search.New(s.node, selected, f, s.now())
	g := groups{by: map[groupKey]*group{}, bySchedule: req.GetBySchedule()}
	err = s.node.Read(ctx, true, func(v *raftfsm.View) error {
		g.workers = readKnownWorkers(permit.From(ctx), v)
		return nil
	})
	if err != nil {
		return nil, err
	}
	out := &pb.ListDeadLetterGroupsResponse{}
	out.Complete, err = dead.All(ctx, search.Until(ctx), func(ctx context.Context, read raftfsm.Reader) error {
		return dead.Scan.Each(ctx, read, func(t *task.Task) {
			out.TasksTotal++
			g.add(t)
		})
	})
	if err != nil {
		return nil, err
	}
	out.GroupsTotal = uint64(len(g.by))
	out.Groups = g.largest(limit)
	return out, nil
}

// groups counts dead letters by queue, kind and error fingerprint, and optionally by schedule.
type groups struct {
	bySchedule bool
	by         map[groupKey]*group
	prints     filter.Prints
	workers    knownWorkers
	schedules  int // the sum of len(group.schedules)
}

type groupKey struct {
	queue, kind, schedule string
	print                 filter.Print
}

type group struct {
	tasks       uint64
	first, last task.Time
	example     task.ID
	text        []byte // the example's error
	reason      task.Reason
	workers     groupWorkers
	schedules   map[string]*pb.ScheduleFailures
}

func (g *groups) add(t *task.Task) {
	key := groupKey{queue: t.Queue, kind: t.Kind, print: g.prints.Of(t)} // queue and kind are separate strings, so the key can outlive t
	if g.bySchedule {
		key.schedule = t.Schedule
	}
	x := g.by[key]
	if x == nil {
		if len(g.by) == maxGroups {
			return
		}
		x = &group{first: t.FinishedAt}
		key.schedule = strings.Clone(key.schedule)
		g.by[key] = x
	}
	x.tasks++
	x.workers.add(t, g.workers)
	g.addSchedule(x, t.Schedule)
	x.first = min(x.first, t.FinishedAt)
	if t.FinishedAt >= x.last {
		x.last = t.FinishedAt
		x.example = t.ID
		x.text = append(x.text[:0], filter.LastError(t)...)
		x.reason = t.Reason
	}
}

func (g *groups) addSchedule(x *group, name string) {
	s := x.schedules[name]
	if s == nil {
		if name == "" || g.schedules == maxGroupSchedules {
			return
		}
		if x.schedules == nil {
			x.schedules = map[string]*pb.ScheduleFailures{}
		}
		s = &pb.ScheduleFailures{Name: strings.Clone(name)} // the scan reuses the task's memory
		x.schedules[s.GetName()] = s
		g.schedules++
	}
	s.Tasks++
}

// largestSchedules returns the schedules with the most dead letters in the group.
func (x *group) largestSchedules() []*pb.ScheduleFailures {
	all := slices.SortedFunc(maps.Values(x.schedules), func(a, b *pb.ScheduleFailures) int {
		return cmp.Or(cmp.Compare(b.GetTasks(), a.GetTasks()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return all[:min(len(all), shownGroupSchedules)]
}

// largest returns up to limit groups with the most tasks. Among groups of equal size, the most
// recent comes first.
func (g *groups) largest(limit int) []*pb.DeadLetterGroup {
	out := make([]*pb.DeadLetterGroup, 0, len(g.by))
	for key, x := range g.by {
		out = append(out, &pb.DeadLetterGroup{
			Fingerprint: key.print.String(), Queue: key.queue, Kind: key.kind, Tasks: x.tasks,
			FirstAt: message.Timestamp(x.first), LastAt: message.Timestamp(x.last),
			ExampleId: x.example.String(), ExampleError: string(x.text), ExampleReason: x.reason.String(),
			ExampleSummary: message.ErrorSummary(string(x.text)), Schedules: x.largestSchedules(), SchedulesTotal: uint32(len(x.schedules)),
		})
		x.workers.describe(out[len(out)-1])
		if g.bySchedule {
			out[len(out)-1].Schedule = &key.schedule
		}
	}
	slices.SortFunc(out, func(a, b *pb.DeadLetterGroup) int {
		return cmp.Or(cmp.Compare(b.GetTasks(), a.GetTasks()), b.GetLastAt().AsTime().Compare(a.GetLastAt().AsTime()),
			cmp.Compare(a.GetFingerprint(), b.GetFingerprint()), cmp.Compare(a.GetQueue(), b.GetQueue()), cmp.Compare(a.GetKind(), b.GetKind()),
			cmp.Compare(a.GetSchedule(), b.GetSchedule()))
	})
	return out[:min(limit, len(out))]
}
