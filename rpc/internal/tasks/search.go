package tasks

import (
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// searchPageTime is how long SearchTasks scans before it returns a page.
const searchPageTime = 100 * time.Millisecond

// searchPhases are the groups of states that a search scans, in order. A text search starts with
// the dead letters, which are few and the most likely target.
func searchPhases(text bool) [][]task.State {
	finished := []task.State{task.Completed, task.Cancelled}
	if text {
		return [][]task.State{{task.DeadLetter}, {task.Scheduled, task.Blocked, task.Pending, task.Running}, finished}
	}
	return [][]task.State{slices.Clone(liveStates), finished}
}

// taskSearch is a validated SearchTasks request.
type taskSearch struct {
	listing
	phases       [][]task.State
	phase        int
	since, until task.Time
	ids          []task.ID // if any, the only tasks to consider, newest first
}

// SearchTasks returns the matches that it finds within searchPageTime.
func (s *Service) SearchTasks(ctx context.Context, req *pb.SearchTasksRequest) (*pb.SearchTasksResponse, error) {
	q, err := newTaskSearch(req)
	if err != nil {
		return nil, err
	}
	if q.within, err = permit.From(ctx).Search(q.queue, q.filter); err != nil {
		return nil, err
	}
	q.now = s.now().UnixMicro()
	out := &pb.SearchTasksResponse{Lag: node.Lag(s.node, req)}
	if err := s.node.Read(ctx, req.GetStale(), func(v *raftfsm.View) error {
		out.Total = q.total(v)
		return nil
	}); err != nil {
		return nil, err
	}

	p := &taskPage{listing: q.listing, until: search.Until(ctx), yield: time.Now().Add(searchPageTime), preview: int(req.GetPayloadPreviewBytes())}
	read := q.scan
	if len(q.ids) > 0 {
		read = q.readByID
	}
	if out.Visited, err = read(ctx, s.node, p); err != nil {
		return nil, err
	}
	out.Tasks = p.tasks
	out.NextCursor = p.next
	if !p.omit && p.preview == 0 {
		if err := addJournals(ctx, s.node, out.GetTasks()...); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// scan fills a page from the phases that remain.
func (q *taskSearch) scan(ctx context.Context, n node.Reader, p *taskPage) (visited uint64, err error) {
	p.finishedSince = q.since
	p.finishedUntil = q.until
	for phase := q.phase; phase < len(q.phases) && p.next == ""; phase++ {
		p.states = q.phases[phase]
		p.seen = 0
		p.skipped = 0
		if phase > q.phase {
			p.at = page.Cursor{Kind: page.Search + byte(phase), Query: q.at.Query}
		}
		switch {
		case len(p.states) == 0:
		case visited > 0 && p.full():
			p.next = p.at.String()
		case p.states[0].Finished():
			err = p.readNewest(ctx, n, true)
		default:
			err = p.readWhere(ctx, n, true)
		}
		if err != nil {
			return 0, err
		}
		visited += uint64(p.seen + p.skipped)
	}
	return visited, nil
}

func newTaskSearch(req *pb.SearchTasksRequest) (*taskSearch, error) {
	l, err := newListing(&pb.ListTasksRequest{
		Queue: req.GetQueue(), Kind: req.GetKind(), Where: req.GetWhere(), Limit: req.GetLimit(), OmitPayload: req.GetOmitPayload(),
		NewestFirst: true,
	})
	if err != nil {
		return nil, err
	}
	text := filter.Search(req.GetText())
	q := &taskSearch{listing: l, phases: searchPhases(text != "")}
	var since, until time.Time
	if since, err = searchBound("since", req.GetSince()); err != nil {
		return nil, err
	}
	if until, err = searchBound("until", req.GetUntil()); err != nil {
		return nil, err
	}
	if !since.IsZero() {
		q.since = since.UnixMicro()
	}
	if !until.IsZero() {
		q.until = until.UnixMicro() + 1 // rounded up: the filter applies the exact bound
		if !since.Before(until) {
			return nil, fault.Invalid("since must be before until")
		}
	}
	if where := filter.And(text, filter.Between(since, until), req.GetWhere()); where != req.GetWhere() {
		if q.filter, err = search.Compile("text", where); err != nil {
			return nil, err
		}
	}
	for i, w := range req.GetStates() {
		st, err := message.RequestedState(i, w)
		if err != nil {
			return nil, err
		}
		q.states = append(q.states, st)
	}
	for i := range q.phases {
		q.phases[i] = slices.DeleteFunc(q.phases[i], func(st task.State) bool { return len(q.states) > 0 && !slices.Contains(q.states, st) })
	}
	if q.ids, err = searchedIDs(req.GetIds()); err != nil {
		return nil, err
	}
	// The hash omits the time range, so that a cursor stays valid for a range that is relative to
	// now.
	words := []string{q.queue, q.kind, text, req.GetWhere(), strconv.Itoa(len(q.phases))}
	query := page.Hash(slices.Concat(q.phases...), append(words, req.GetIds()...)...)
	for q.phase = range q.phases {
		if q.at, err = page.Parse(req.GetCursor(), page.Search+byte(q.phase), query); err == nil {
			break
		}
	}
	return q, err
}

func searchBound(field string, t *timestamppb.Timestamp) (time.Time, error) {
	if t == nil {
		return time.Time{}, nil
	}
	if t.CheckValid() != nil {
		return time.Time{}, fault.Invalid("%s is not a valid time", field)
	}
	return t.AsTime(), nil
}

// total estimates how many tasks the whole search visits.
func (q *taskSearch) total(v *raftfsm.View) (n uint64) {
	if len(q.ids) > 0 {
		return uint64(len(q.ids))
	}
	for _, states := range q.phases {
		switch {
		case len(states) == 0:
		case !states[0].Finished():
			n += v.Total(&task.ListFilter{Queue: q.queue, Within: q.within, Kind: q.kind, States: states})
		default:
			for _, queue := range v.Queues("", math.MaxInt) {
				from, before := q.historyRange(v, &queue)
				n += before - from
			}
		}
	}
	return n
}
