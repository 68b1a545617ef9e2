package webhook

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

// simulation runs a queue through a breaker in virtual time, one request at a time. Each request takes 10 ms.
type simulation struct {
	now, probeAt    time.Duration
	paused          bool
	requests        int
	completed, dead int
}

func (s *simulation) PauseWorker(_ string, d time.Duration) { s.paused, s.probeAt = true, s.now+d }
func (s *simulation) ResumeWorker()                         { s.paused = false }

func simulate(tasks int, maxOutage time.Duration, respond func(task int, now time.Duration) observationKind) *simulation {
	type entry struct {
		id  int
		due time.Duration
	}
	s, b, epoch := &simulation{}, newBreaker("endpoint", maxOutage), time.Unix(1_800_000_000, 0)
	queue := make([]entry, tasks)
	for i := range queue {
		queue[i].id = i
	}
	for len(queue) > 0 && s.now < 24*time.Hour {
		next := queue[0]
		if queue, s.now = queue[1:], max(s.now, next.due); s.paused {
			s.now = max(s.now, s.probeAt)
		}
		began, kind := s.now+1, respond(next.id, s.now)
		s.now += 10 * time.Millisecond
		s.requests++
		switch delay, postpone := b.observe(s, strconv.Itoa(next.id), observation{kind: kind}, epoch.Add(began), epoch.Add(s.now)); {
		case postpone || kind == busy:
			next.due = s.now + delay
			at, _ := slices.BinarySearchFunc(queue, next.due+1, func(e entry, due time.Duration) int { return int(e.due - due) })
			queue = slices.Insert(queue, at, next)
		case kind == working:
			s.completed++
		default:
			s.dead++
		}
	}
	return s
}

func TestBreakerSeparatesOutagesFromBadTasks(t *testing.T) {
	type responder = func(int, time.Duration) observationKind
	outage := func(kind observationKind, d time.Duration) responder {
		return func(_ int, now time.Duration) observationKind {
			if now < d {
				return kind
			}
			return working
		}
	}
	bad := func(is func(task int) bool) responder {
		return func(task int, _ time.Duration) observationKind {
			if is(task) {
				return ambiguous
			}
			return working
		}
	}
	const second, minute, forever = time.Second, time.Minute, 48 * time.Hour
	for _, row := range []struct {
		name                  string
		tasks, dead, requests int
		within, maxOutage     time.Duration
		respond               responder
	}{
		{"404 for 5 s", 500, 0, 560, 11 * second, 0, outage(ambiguous, 5*second)},
		{"404 for 9 min", 500, 0, 1300, 11 * minute, 0, outage(ambiguous, 9*minute)},
		{"404 for 5 s with one task", 1, 0, 10, 10 * second, 0, outage(ambiguous, 5*second)},
		{"503 for 1 min", 500, 0, 600, 2 * minute, 0, outage(busy, minute)},
		{"503 for 1 min with old tasks", 500, 4, 600, 2 * minute, 0, outage(busyTooLong, minute)},
		{"refused for 5 h", 1, 0, 2000, 301 * minute, 0, outage(unreachable, 300*minute)},
		{"refused beyond MaxOutage", 500, 500, 600, 25 * second, 15 * second, outage(unreachable, forever)},
		{"one bad task alone", 1, 1, 10, 11 * second, 0, outage(ambiguous, forever)},
		{"only bad tasks", 100, 100, 600, 20 * minute, 0, outage(ambiguous, forever)},
		{"every other task is bad", 500, 250, 1100, 25 * second, 0, bad(func(i int) bool { return i%2 == 0 })},
		{"nine in ten are bad", 500, 450, 1500, 40 * second, 0, bad(func(i int) bool { return i%10 != 9 })},
		{"bad tasks come first", 500, 100, 750, 45 * second, 0, bad(func(i int) bool { return i < 100 })},
		{"backends return one by one after 1 min", 500, 0, 1200, 3 * minute, 0, func(task int, now time.Duration) observationKind {
			return outage(ambiguous, minute+time.Duration(task%2)*5*second)(task, now)
		}},
		{"one of two backends gives 404 for 5 s", 500, 0, 800, 20 * second, 0, func(_ int, now time.Duration) observationKind {
			return outage([]observationKind{ambiguous, working}[now/(10*time.Millisecond)%2], 5*second)(0, now)
		}},
	} {
		s := simulate(row.tasks, row.maxOutage, row.respond)
		if s.dead != row.dead || s.completed != row.tasks-row.dead || s.requests > row.requests || s.now > row.within || s.paused {
			t.Errorf("%s: got %+v after %s, want %d dead, the rest completed, at most %d requests and %s, and no pause",
				row.name, *s, s.now, row.dead, row.requests, row.within)
		}
	}
}
