package rpc

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// maxGroups limits the groups that one request tracks.
const maxGroups = 10_000

// ListDeadLetterGroups scans the dead letters, and groups them by queue, kind and error fingerprint.
func (s *operationService) ListDeadLetterGroups(ctx context.Context, req *pb.ListDeadLetterGroupsRequest) (*pb.ListDeadLetterGroupsResponse, error) {
	if req.GetQueue() != "" {
		if err := message.CheckQueue("", "queue", req.GetQueue()); err != nil {
			return nil, err
		}
	}
	limit, err := pageLimit(req.GetLimit())
	if err != nil {
		return nil, err
	}
	f, err := compile("where", req.GetWhere())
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
	dead := newSearch(s.node, selected, f, s.now())
	g := groups{by: map[groupKey]*group{}, bySchedule: req.GetBySchedule()}
	err = s.node.Read(ctx, true, func(v *raftfsm.View) error {
		g.workers = readKnownWorkers(permit.From(ctx), v)
		return nil
	})
	if err != nil {
		return nil, err
	}
	out := &pb.ListDeadLetterGroupsResponse{}
	out.Complete, err = dead.all(ctx, searchUntil(ctx), func(ctx context.Context, read raftfsm.Reader) error {
		return dead.scan.Each(ctx, read, func(t *task.Task) {
			out.TasksTotal++
			g.add(t)
		})
	})
	if err != nil {
		return nil, err
	}
	out.GroupsTotal, out.Groups = uint64(len(g.by)), g.largest(limit)
	return out, nil
}

// groups counts dead letters by queue, kind and error fingerprint, and optionally by schedule.
type groups struct {
	bySchedule bool
	by         map[groupKey]*group
	prints     filter.Prints
	workers    knownWorkers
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
		x, key.schedule = &group{first: t.FinishedAt}, strings.Clone(key.schedule)
		g.by[key] = x
	}
	x.tasks++
	x.workers.add(t, g.workers)
	x.first = min(x.first, t.FinishedAt)
	if t.FinishedAt >= x.last {
		x.last, x.example, x.text, x.reason = t.FinishedAt, t.ID, append(x.text[:0], filter.LastError(t)...), t.Reason
	}
}

// largest returns up to limit groups with the most tasks. Among groups of equal size, the most recent comes first.
func (g *groups) largest(limit int) []*pb.DeadLetterGroup {
	out := make([]*pb.DeadLetterGroup, 0, len(g.by))
	for key, x := range g.by {
		out = append(out, &pb.DeadLetterGroup{
			Fingerprint: key.print.String(), Queue: key.queue, Kind: key.kind, Tasks: x.tasks,
			FirstAt: message.Timestamp(x.first), LastAt: message.Timestamp(x.last),
			ExampleId: x.example.String(), ExampleError: string(x.text), ExampleReason: x.reason.String(),
			ExampleSummary: message.ErrorSummary(string(x.text)),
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
