package worker

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestPaceConformance runs the cases that sdk/conformance/README.md describes.
func TestPaceConformance(t *testing.T) {
	data, err := os.ReadFile("../sdk/conformance/prefetch.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name  string
		Slots int
		Fixed *int
		Steps [][]any
	}
	if err := json.Unmarshal(data, &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) { runPace(t, &pace{slots: c.Slots, fixed: c.Fixed}, c.Steps) })
	}
}

func runPace(t *testing.T, p *pace, steps [][]any) {
	now := time.Now()
	var waiting *lease
	for _, step := range steps {
		number := func(i int) int { return int(step[i].(float64)) }
		duration := func(i int) time.Duration { return time.Duration(number(i)) * time.Millisecond }
		switch step[0] {
		case "run":
			for range number(1) {
				p.start(now)
				p.finish(now, duration(2))
				now = now.Add(duration(2))
			}
		case "start":
			for range number(1) {
				p.start(now)
			}
		case "pass":
			now = now.Add(duration(1))
		case "lease":
			waiting = &lease{given: &rowlockv1.LeasedTask{FeatureLevel: uint32(number(1))}, received: now, handlerTime: p.handlerTime(now)}
			waiting.task.Timeout = duration(2)
		case "return":
			p.reset()
		case "prefetch":
			if got := p.prefetch(); got != number(1) {
				t.Errorf("%v: got %d", step, got)
			}
		case "patience":
			if got := p.patience(waiting, now); got != duration(1) {
				t.Errorf("%v: got %v", step, got)
			}
		default:
			t.Fatalf("unknown step %v", step)
		}
	}
}

func TestPrefetchStaysWithinTheServersLimit(t *testing.T) {
	p := pace{slots: 64, recent: 1e6}
	if got := p.steadyPrefetch(); got != maxHeld-64 {
		t.Errorf("got %d, want %d", got, maxHeld-64)
	}
}

// TestTaskWithAFreeSlotIsNotReturned is about a pause of the whole machine, after which a handler is about to take the task.
func TestTaskWithAFreeSlotIsNotReturned(t *testing.T) {
	lt := newTestTable(2)
	lt.receive(leased(1, 2, 3), time.Now())
	lt.take(nil)
	lt.returnOverdue(time.Now().Add(time.Hour))
	var m rowlockv1.WorkRequest
	lt.fill(&m)
	if len(m.GetOutcomes()) != 1 || m.GetOutcomes()[0].GetToken() != 3 {
		t.Errorf("got %v, want only the third task returned", m.GetOutcomes())
	}
}
