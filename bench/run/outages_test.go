//go:build system

package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func TestMeasuresOfAnIncident(t *testing.T) {
	recovered := incident{
		start:    100,
		end:      110,
		calls:    executions{{sent: 100, end: 114}, {sent: 105, end: 111}},
		failures: []float64{100, 101, 105},
	}
	var stalled incident
	for i := range 20 {
		stalled.calls = append(stalled.calls, &execution{})
		stalled.unrelated = append(stalled.unrelated, &execution{sent: float64(i), start: 20})
	}
	stalled.calls[0].end = 1

	for name, c := range map[string]struct{ got, want float64 }{
		"catch-up":                    {recovered.catchUp(), 4},
		"failed so far":               {recovered.failedBefore(102), 2},
		"unfinished during arrivals":  {recovered.unfinishedAt(102), 1},
		"unfinished during recovery":  {recovered.unfinishedAt(112), 1},
		"wait":                        {stalled.wait(), 19},
		"stuck, without the bad call": {stalled.stuckTasks(), 18},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestOutageTargetAppliesToTheBreaker(t *testing.T) {
	dead := score{name: "dead", target: 1, of: incident.deadLetters}
	for want, incidents := range map[string][]incident{
		"| `s` | dead | 9 | 8 | 1 | 1 |\n":            {{dead: 9}, {dead: 8}, {dead: 1}},
		"| `s` | dead | 0 | 0 | 2 | 1 **missed** |\n": {{}, {}, {dead: 2}},
	} {
		if got := dead.row("s", incidents); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestServiceFailsUntilItIsRestored(t *testing.T) {
	timedOut, cancel := context.WithCancel(t.Context())
	cancel()

	for fault, want := range map[fault]int{refuseAll: 100, refuseBad: 2, hangAll: 100} {
		service := startService(fault)
		t.Cleanup(service.close)

		refused := 0
		for index := range 200 {
			if index == 100 {
				service.restore()
			}
			request := httptest.NewRequestWithContext(timedOut, http.MethodGet, service.url(index), nil)
			response := httptest.NewRecorder()
			service.respond(response, request)
			if response.Code != http.StatusOK {
				refused++
			}
		}
		if counted := len(service.failures()); refused != want || counted != want {
			t.Errorf("fault %d: refused %d calls and counted %d, want %d", fault, refused, counted, want)
		}
	}
}

func TestPagesHaveEveryScenario(t *testing.T) {
	for _, file := range []string{"../METHOD.md", "../README.md"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, scenario := range scenarios {
			if !strings.Contains(string(text), "| `"+scenario.name+"` |") {
				t.Errorf("%s lacks %s", file, scenario.name)
			}
		}
	}
}
