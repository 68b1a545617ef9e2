package calendar

import (
	"log/slog"
	"math"
	"time"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

const (
	// fireBatch is the number of ticks after which no more schedules are added to a command. The
	// remaining schedules fire in later entries, so that other commands can run in between.
	fireBatch = 500
	// maxCounted is the number of late ticks up to which the count is exact.
	maxCounted = 1000
	// unlimited is the limit for a walk over all ticks.
	unlimited = math.MaxInt
)

// Scheduler builds the commands that fire due schedule ticks. It holds no state that a new leader
// would need, because the state machine stores each schedule's next tick and ignores any other
// tick.
type Scheduler struct {
	now    func() task.Time // the leader's clock
	read   func(fn func(m *task.Machine))
	logger *slog.Logger

	// broken holds the schedules whose ticks this member cannot compute, for example because only
	// newer members know the time zone. The value is the spec that failed, so that an updated
	// schedule is tried again. Only Commands uses it.
	broken map[string]task.ScheduleSpec
}

// New returns a Scheduler that gets the time from now and accesses the state machine through read.
func New(now func() task.Time, read func(fn func(m *task.Machine)), logger *slog.Logger) *Scheduler {
	return &Scheduler{now: now, read: read, logger: logger}
}

// Commands returns the commands that fire the due ticks, or nil if no tick is due.
func (s *Scheduler) Commands() []task.Command {
	var due []task.DueSchedule
	now := s.now()
	var level uint32
	s.read(func(m *task.Machine) {
		due = m.DueSchedules(now, fireBatch+len(s.broken))
		level = m.FeatureLevel()
	})
	var fire task.FireSchedules
	for i := range due {
		d := &due[i]
		if len(fire.Ticks) >= fireBatch {
			break
		}
		if spec, known := s.broken[d.Name]; known && spec == d.Spec {
			continue
		}
		parsed, err := cron.Stored(&d.Spec)
		if err != nil {
			s.markBroken(d, err)
			continue
		}
		from := len(fire.Ticks)
		// A quota postpones the stored due time, but lateness counts from the original one.
		delay := max(d.Due-parsed.Due(d.Name, time.UnixMicro(d.Nominal)).UnixMicro(), 0)
		d.Due -= delay
		fire.Ticks = appendTicks(fire.Ticks, parsed, d, now)
		if first := &fire.Ticks[from]; level >= task.LevelQuotaDelays && delay > 0 && first.Missed == 0 {
			s.catchUp(first, delay, now, now-d.Due > d.Policy.Grace)
		}
		for j := from; j < len(fire.Ticks); j++ {
			fire.Ticks[j].Offset = cron.Offset(&d.Spec, fire.Ticks[j].Nominal, level)
		}
	}
	if len(fire.Ticks) == 0 {
		return nil
	}
	return []task.Command{&fire}
}

// catchUp keeps the overlap policy from skipping ticks because a quota has postponed t by delay.
// Such a tick waits for the runs before it, and postpones its successor, by a microsecond if that
// is not due yet. A tick with no other delay ends the chain. So does a late tick, because the state
// machine must recognize its successors as late.
func (s *Scheduler) catchUp(t *task.ScheduleTick, delay task.Duration, now task.Time, late bool) {
	s.read(func(m *task.Machine) { t.OverQuota = m.RunsBlockTick(t.Schedule) })
	if delay > 1 && t.Next != 0 && !late {
		t.Due = max(t.Due+1, now)
	}
}

// markBroken logs that this member cannot fire a schedule, and skips the schedule until its spec
// changes. Another leader may be able to fire it.
func (s *Scheduler) markBroken(d *task.DueSchedule, err error) {
	if s.broken == nil {
		s.broken = map[string]task.ScheduleSpec{}
	}
	s.broken[d.Name] = d.Spec
	s.logger.Error("this leader cannot fire a schedule", "schedule", d.Name, "error", err)
}

// nominalTick is a tick's nominal time and due time. The zero value means that there is no tick.
type nominalTick struct{ nominal, due task.Time }

// calendar computes a schedule's ticks in state time.
type calendar struct {
	*cron.Schedule
	name string
}

// after returns the first tick after a nominal time.
func (c calendar) after(nominal task.Time) nominalTick {
	next, due := c.Tick(c.name, nominal)
	return nominalTick{next, due}
}

// appendTicks appends the next tick of d. If that tick is late, it applies the misfire policy to
// all late ticks instead: it appends one item for the missed ticks, followed by the ticks that may
// still fire.
func appendTicks(ticks []task.ScheduleTick, parsed *cron.Schedule, d *task.DueSchedule, now task.Time) []task.ScheduleTick {
	c := calendar{parsed, d.Name}
	add := func(from, next nominalTick, missed int, last task.Time) {
		ticks = append(ticks, task.ScheduleTick{
			Schedule: d.Name, Revision: d.Revision, Nominal: from.nominal, Next: next.nominal, Due: next.due, Missed: uint32(missed), Last: last,
		})
	}
	first := nominalTick{d.Nominal, d.Due}
	if now-d.Due <= d.Policy.Grace {
		add(first, c.after(first.nominal), 0, 0)
		return ticks
	}
	cut := now - d.Policy.Grace
	if d.PausedAt != 0 { // the ticks of a pause neither fire nor count as missed
		cut = min(cut, max(d.PausedAt, first.due)+1)
	}
	late, counted, next := c.late(first, cut, allowed(&d.Policy))
	fires := late[max(0, len(late)-allowed(&d.Policy)):]
	if missed := counted - len(fires); missed > 0 {
		following := next
		if len(fires) > 0 {
			following = fires[0]
		}
		add(first, following, missed, late[len(late)-len(fires)-1].nominal)
	}
	for i, t := range fires {
		following := next
		if i+1 < len(fires) {
			following = fires[i+1]
		}
		add(t, following, 0, 0)
	}
	return ticks
}

// allowed returns the number of late ticks that the misfire policy fires.
func allowed(p *task.SchedulePolicy) int {
	switch p.Misfire {
	case task.MisfireSkip:
		return 0
	case task.MisfireCatchUp:
		return int(min(p.CatchUp, task.MaxCatchUp))
	}
	return 1
}

// late examines the ticks, starting at first, that were due before cut. It returns the latest of
// these late ticks: more than keep of them, or all of them if there are at most keep. counted is
// the total number of late ticks, and may be only a lower bound if it exceeds maxCounted. next is
// the first tick that is not late.
func (c calendar) late(first nominalTick, cut task.Time, keep int) (ticks []nominalTick, counted int, next nominalTick) {
	head, next := c.walk(first, cut, maxCounted)
	if next.nominal == 0 || next.due >= cut {
		return head, len(head), next
	}
	// There are too many ticks to enumerate. Search backward from cut, doubling the span until it
	// contains enough ticks.
	for span := (next.nominal - first.nominal) / maxCounted * task.Duration(keep+2); ; span *= 2 {
		from := cut - span
		if from <= next.nominal {
			rest, end := c.walk(next, cut, unlimited)
			ticks = append(head, rest...)
			return ticks, len(ticks), end
		}
		if tail, end := c.walk(c.after(from), cut, unlimited); len(tail) > keep {
			return tail, len(head) + len(tail), end
		}
	}
}

// walk returns up to limit ticks, starting at t, that were due before cut, and the next tick.
func (c calendar) walk(t nominalTick, cut task.Time, limit int) (ticks []nominalTick, next nominalTick) {
	for t.nominal != 0 && t.due < cut && len(ticks) < limit {
		ticks = append(ticks, t)
		t = c.after(t.nominal)
	}
	return ticks, t
}
