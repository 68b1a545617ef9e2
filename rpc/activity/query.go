package activity

import (
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	byQueue, byKind = "queue", "kind"
	// maxGroupedSteps bounds the size of a response with groups.
	maxGroupedSteps = 120
)

// groupedLengths are the lengths of steps in a response with groups. Each is a multiple of the
// shorter tiers' lengths.
var groupedLengths = [...]int64{shortStep, 30, minute, 5 * minute, 15 * minute, hour, 2 * hour}

// query turns stored steps into a response.
type query struct {
	queues  []string // names or patterns; nil means all
	kind    *string  // nil means all
	groupBy string
	limit   int
	length  int64 // length of a step in the response

	groups map[series]*group
}

// group accumulates one queue or kind.
type group struct {
	step, total sum
	out         *pb.ActivityGroup
}

// selects reports whether a row belongs to the response, and if not, whether it may hide events
// that do.
func (q *query) selects(r *row) (selected, hides bool) {
	switch {
	case q.queues != nil && r.queue == "":
		return false, true
	case q.queues != nil && !task.MatchAnyQueue(q.queues, r.queue):
		return false, false
	case q.kind != nil && r.other:
		return false, r.events() > 0
	}
	return q.kind == nil || r.kind == *q.kind, false
}

// groupOf names the group of a row.
func (q *query) groupOf(r *row) series {
	if q.groupBy == byQueue {
		return series{queue: r.queue, other: r.queue == ""}
	}
	return series{kind: r.kind, other: r.other}
}

// chooseGroups adds the groups to the response, and lengthens the steps to fit.
func (q *query) chooseGroups(steps []*step, out *pb.GetActivityResponse) {
	first := steps[0].start
	last := steps[len(steps)-1].start
	for _, length := range groupedLengths {
		if length > q.length && last/q.length-first/q.length >= maxGroupedSteps {
			q.length = length
		}
	}
	weights := map[series]weight{}
	for _, s := range steps {
		for r := range s.rows() {
			if selected, _ := q.selects(r); selected && r.events() > 0 {
				name := q.groupOf(r)
				weights[name] = weights[name].plus(r)
			}
		}
	}
	var names []*candidate
	other := series{other: true}
	for name, w := range weights {
		if name != other {
			names = append(names, &candidate{series: name, weight: w})
		}
	}
	names = fairest(names, q.limit, nil)
	if len(names) < len(weights) {
		names = append(names, &candidate{series: other})
	}
	q.groups = map[series]*group{}
	for _, name := range names {
		g := &group{out: &pb.ActivityGroup{Name: name.queue + name.kind, Other: name.other}}
		q.groups[name.series] = g
		out.Groups = append(out.Groups, g.out)
	}
}

// run builds the response from steps of one tier, which must be sorted oldest first.
func (q *query) run(steps []*step) *pb.GetActivityResponse {
	out := &pb.GetActivityResponse{}
	if q.groupBy != "" && len(steps) > 0 {
		q.chooseGroups(steps, out)
	}
	var total sum
	for len(steps) > 0 {
		i := containing(q.length, steps[0].start)
		n := slices.IndexFunc(steps, func(s *step) bool { return s.start >= i.end() })
		if n < 0 {
			n = len(steps)
		}
		q.addStep(out, i, steps[:n], &total)
		steps = steps[n:]
	}
	out.StepSeconds = float64(q.length)
	out.Total = total.view()
	for _, g := range q.groups {
		g.out.Total = g.total.view()
	}
	return out
}

// addStep appends the sum of the stored steps within an interval to the response.
func (q *query) addStep(out *pb.GetActivityResponse, i interval, steps []*step, total *sum) {
	var (
		s                  sum
		last               backlog
		observed           uint64
		sampled, truncated bool
	)
	for _, stored := range steps {
		s.backlog = backlog{}
		for r := range stored.rows() {
			selected, hides := q.selects(r)
			truncated = truncated || hides
			if !selected {
				continue
			}
			s.add(r)
			total.add(r)
			q.addToGroup(r)
		}
		observed += stored.observed
		if stored.samples > 0 && q.kind == nil {
			last = s.backlog
			sampled = true
		}
	}
	out.At = append(out.At, &timestamppb.Timestamp{Seconds: i.end()})
	out.ObservedSeconds = append(out.ObservedSeconds, float64(observed))
	out.BacklogKnown = append(out.BacklogKnown, sampled)
	out.Truncated = append(out.Truncated, truncated)
	appendCounts(out, &s)
	appendBacklog(out, &last)
	for _, g := range q.groups {
		g.endStep()
	}
}

func (q *query) addToGroup(r *row) {
	if q.groups == nil || r.events() == 0 {
		return
	}
	g := q.groups[q.groupOf(r)]
	if g == nil {
		g = q.groups[series{other: true}]
	}
	g.step.add(r)
	g.total.add(r)
}

func (g *group) endStep() {
	s := &g.step
	out := g.out
	out.Completed = append(out.Completed, narrow(s.completed))
	out.FailedAttempts = append(out.FailedAttempts, narrow(s.failed))
	out.Ended = append(out.Ended, narrow(s.ended))
	out.RanMedianSeconds = append(out.RanMedianSeconds, percentile(&s.ran, 50))
	out.RanP95Seconds = append(out.RanP95Seconds, percentile(&s.ran, 95))
	*s = sum{}
}

func appendCounts(out *pb.GetActivityResponse, s *sum) {
	out.Enqueued = append(out.Enqueued, narrow(s.enqueued))
	out.Completed = append(out.Completed, narrow(s.completed))
	out.DeadLettered = append(out.DeadLettered, narrow(s.deadLettered))
	out.FailedAttempts = append(out.FailedAttempts, narrow(s.failed))
	out.Started = append(out.Started, narrow(s.started))
	out.WaitedMedianSeconds = append(out.WaitedMedianSeconds, percentile(&s.waited, 50))
	out.WaitedP95Seconds = append(out.WaitedP95Seconds, percentile(&s.waited, 95))
	out.Ended = append(out.Ended, narrow(s.ended))
	out.RanMedianSeconds = append(out.RanMedianSeconds, percentile(&s.ran, 50))
	out.RanP95Seconds = append(out.RanP95Seconds, percentile(&s.ran, 95))
}

func appendBacklog(out *pb.GetActivityResponse, b *backlog) {
	out.Pending = append(out.Pending, narrow(b.pending))
	out.Running = append(out.Running, narrow(b.running))
	out.Scheduled = append(out.Scheduled, narrow(b.scheduled))
	out.Blocked = append(out.Blocked, narrow(b.blocked))
	out.DeadLetter = append(out.DeadLetter, narrow(b.dead))
	out.OldestPendingSeconds = append(out.OldestPendingSeconds, float64(b.oldestMillis)/1000)
}

func (s *sum) view() *pb.ActivityTotal {
	return &pb.ActivityTotal{
		Enqueued: s.enqueued, Completed: s.completed, DeadLettered: s.deadLettered, FailedAttempts: s.failed,
		Started: s.started, WaitedMedianSeconds: percentile(&s.waited, 50), WaitedP95Seconds: percentile(&s.waited, 95),
		Ended: s.ended, RanMedianSeconds: percentile(&s.ran, 50), RanP95Seconds: percentile(&s.ran, 95),
	}
}

// percentile returns a percentile of d, in seconds.
func percentile(d *task.Durations, percent uint64) float64 {
	return float64(d.Percentile(percent)) / second
}

func narrow(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }
