package chaos

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

// base is an arbitrary fixed time.
var base = time.Date(2026, 5, 4, 10, 15, 0, 0, time.UTC)

// at returns the time that is the given number of seconds after base.
func at(seconds float64) time.Time { return base.Add(time.Duration(seconds * float64(time.Second))) }

// found returns a task in state s.
func found(s client.State) *client.TaskInfo { return &client.TaskInfo{Queue: plainQueue, State: s} }

// TestAuditFindsContradictions checks that an acknowledged task must exist, and that a task that a restore discarded must not.
func TestAuditFindsContradictions(t *testing.T) {
	done := record{queue: plainQueue, acked: at(1), doneBegan: at(2), doneAcked: at(3)}
	for name, c := range map[string]struct {
		observation observation
		want        string
	}{
		"there":                  {observation{record{queue: plainQueue}, found(client.Pending)}, ""},
		"gone":                   {observation{record{queue: plainQueue}, nil}, "does not exist"},
		"in another queue":       {observation{record{queue: streamQueue}, found(client.Pending)}, "is in plain"},
		"completed":              {observation{done, found(client.Completed)}, ""},
		"no longer completed":    {observation{done, found(client.Pending)}, "completion acknowledged"},
		"taken away":             {observation{record{fate: lost}, nil}, ""},
		"there again":            {observation{record{fate: lost}, found(client.Pending)}, "a restore discarded it"},
		"there or not: not":      {observation{record{fate: open}, nil}, ""},
		"there or not: it is so": {observation{record{fate: open}, found(client.Pending)}, ""},
	} {
		t.Run(name, func(t *testing.T) { expect(t, c.observation.problem(), c.want) })
	}
}

// TestAuditOfRestoredState checks which operations a restored state must or must not contain. Operations near the restore point may go either way.
func TestAuditOfRestoredState(t *testing.T) {
	r := record{queue: plainQueue, began: at(10), acked: at(11), doneBegan: at(20), doneAcked: at(21)}
	for name, c := range map[string]struct {
		moment float64
		found  *client.TaskInfo
		want   string
	}{
		"before its call":               {9, nil, ""},
		"before its call, and there":    {9, found(client.Pending), "its call began"},
		"during its call":               {10.5, nil, ""},
		"during its call, and there":    {10.5, found(client.Pending), ""},
		"just after its call":           {11.1, nil, ""},
		"after its call":                {12, found(client.Pending), ""},
		"after its call, and gone":      {12, nil, "isn't in the state"},
		"completed before its time":     {12, found(client.Completed), "the call that completed it began"},
		"during its completion":         {20.5, found(client.Running), ""},
		"during its completion, done":   {20.5, found(client.Completed), ""},
		"after its completion":          {22, found(client.Completed), ""},
		"after its completion, running": {22, found(client.Running), "completion acknowledged"},
	} {
		t.Run(name, func(t *testing.T) {
			l := observation{r, c.found}
			expect(t, l.problemAt(at(c.moment)), c.want)
		})
	}
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if (want == "") != (got == "") || !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestLedgerDetectsViolations checks that the ledger reports duplicate IDs, reused or decreasing tokens, and leases of completed tasks.
func TestLedgerDetectsViolations(t *testing.T) {
	l := newLedger()
	now := time.Now()
	later := now.Add(time.Hour)
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	for _, id := range []string{"A", "B"} {
		if err := l.accept(id, plainQueue, true, now, 0); err != nil {
			t.Fatal(err)
		}
	}
	refused(l.accept("A", plainQueue, true, now, 0), "the same ID")
	if err := l.lease("A", 5, now); err != nil {
		t.Fatal(err)
	}
	if err := l.lease("A", 4, now); err != nil {
		t.Errorf("a lease whose answer came late: %v", err)
	}
	refused(l.lease("B", 5, now), "given out for")
	refused(l.lease("A", 3, later), "after token 5")
	if !l.hold("A", 5) || l.hold("A", 6) {
		t.Error("one lease of a task is kept, and no second")
	}
	if _, ok := l.overtaken("A", 6, now.Add(-time.Hour)); ok {
		t.Error("a lease was overtaken by an earlier one")
	}
	if kept, ok := l.overtaken("A", 6, later); !ok || kept.token != 5 {
		t.Errorf("overtaken: %+v", kept)
	}
	l.complete("A", now, 0)
	refused(l.lease("A", 9, later), "handed out")

	// Restore to a time before the completion.
	l.restore(now, now)
	l.settle("A", live, false, 1)
	if err := l.lease("A", 10, later); err != nil {
		t.Errorf("after the restore: %v", err)
	}
	l.complete("A", now, 0) // this call began before the restore
	if err := l.lease("A", 11, later.Add(time.Hour)); err != nil {
		t.Errorf("a completion of before the restore counts: %v", err)
	}
}

// TestEveryStepCanBeChosen checks that every step can be found by its name and has a positive weight.
func TestEveryStepCanBeChosen(t *testing.T) {
	for _, name := range stepNames(false) {
		if s := stepNamed(name); s.name != name || s.long < 1 || s.do == nil || (s.single > 0) != (s.title != "") {
			t.Errorf("step %s: %+v", name, s)
		}
	}
	if err := (config{binary: ".", length: time.Second, plan: []string{"unknown"}}).check(); err == nil {
		t.Error("-plan accepts a step of any name")
	}
}
