package webhook

import (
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

func (s *simulation) PauseWorker(_ string, d time.Duration)    { s.paused, s.probeAt = true, s.now+d }
func (s *simulation) ThrottleWorker(_ string, d time.Duration) { s.PauseWorker("", d) }
func (s *simulation) ResumeWorker()                            { s.paused = false }

// simulate runs tasks that have one attempt each.
func simulate(tasks int, maxOutage time.Duration, respond func(task int, now time.Duration) observationKind) *simulation {
	s, b, epoch := &simulation{}, &breaker{maxOutage: maxOutage}, time.Unix(1_800_000_000, 0)
	for s.completed+s.dead < tasks && s.now < 24*time.Hour {
		if s.paused {
			s.now = max(s.now, s.probeAt)
		}
		task := s.completed + s.dead
		began, kind := s.now+1, respond(task, s.now)
		s.now += 10 * time.Millisecond
		s.requests++
		switch {
		case b.observe(s, strconv.Itoa(task), observation{kind: kind}, epoch.Add(began), epoch.Add(s.now)):
		case kind == working:
			s.completed++
		default:
			s.dead++
		}
	}
	return s
}

func TestOnlyUnsentRequestsAreRepeated(t *testing.T) {
	type responder = func(int, time.Duration) observationKind
	outage := func(kind observationKind, d time.Duration) responder {
		return func(_ int, now time.Duration) observationKind {
			if now < d {
				return kind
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
		{"502 for 5 s", 500, 9, 500, 11 * second, 0, outage(failing, 5*second)},
		{"429 for 5 s", 500, 9, 500, 11 * second, 0, outage(limited, 5*second)},
		{"502 with one task", 1, 1, 1, second, 0, outage(failing, forever)},
		{"502 beyond MaxOutage", 500, 500, 500, 21 * second, 15 * second, outage(failing, forever)},
		{"refused for 5 h", 1, 0, 2000, 301 * minute, 0, outage(unreachable, 300*minute)},
		{"refused beyond MaxOutage", 500, 500, 600, 25 * second, 15 * second, outage(unreachable, forever)},
		{"four in five are bad", 500, 400, 500, 5 * second, 0, func(task int, _ time.Duration) observationKind {
			return []observationKind{failing, failing, failing, failing, working}[task%5]
		}},
	} {
		s := simulate(row.tasks, row.maxOutage, row.respond)
		if s.dead != row.dead || s.completed != row.tasks-row.dead || s.requests > row.requests || s.now > row.within || s.paused {
			t.Errorf("%s: got %+v after %s, want %d dead, the rest completed, at most %d requests and %s, and no pause",
				row.name, *s, s.now, row.dead, row.requests, row.within)
		}
	}
}
