package live

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// api answers with what it is told to, and counts.
type api struct {
	mu     sync.Mutex // guards what follows
	said   string
	status map[string]int // by the caller's name; 0: 200
	takes  time.Duration
	asked  int
}

func (a *api) ask(_ context.Context, c Call, caller *Caller) Answer {
	a.mu.Lock()
	a.asked++
	body, status, takes := c.Path+" "+a.said, a.status[caller.Shown.Get("Name")], a.takes
	a.mu.Unlock()
	time.Sleep(takes) // fixed wait: the simulated duration of the request
	if status == 0 {
		status = http.StatusOK
	}
	return Answer{Status: status, Body: []byte(body)}
}

func (a *api) say(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.said = text
}

func (a *api) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer func() { a.asked = 0 }()
	return a.asked
}

func named(name string) *Caller { return &Caller{Shown: http.Header{"Name": {name}}} }

// told is what a follower hears, in the order of its calls.
func told(f *Follower) (out string) {
	answers := f.Changed()
	for i := range f.calls {
		if a, ok := answers[i]; ok {
			out += fmt.Sprintf("%d %s;", a.Status, a.Body)
		}
	}
	return out
}

func second() {
	time.Sleep(every)
	synctest.Wait()
}

// TestOncePerSecond: however many follow a call, it is made once a second, and each hears of changes only.
func TestOncePerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{said: "one"}
		h := New(a.ask)
		defer h.Stop()
		var all []*Follower
		for i := range 10 {
			all = append(all, h.Follow(named(fmt.Sprint(i)), []Call{{Path: "queues"}, {Path: "status"}}))
		}
		second()
		for _, f := range all {
			if got := told(f); got != "200 queues one;200 status one;" {
				t.Fatalf("at first: %q", got)
			}
		}
		a.count()
		for range 10 {
			second()
		}
		if n := a.count(); n != 20 {
			t.Errorf("%d calls in ten seconds, want 20", n)
		}
		if got := told(all[3]); got != "" {
			t.Errorf("nothing has changed, but told was %q", got)
		}
		a.say("two")
		second()
		if got := told(all[9]); got != "200 queues two;200 status two;" {
			t.Errorf("after a change: %q", got)
		}
		for _, f := range all {
			f.Close()
		}
		a.count()
		second()
		if n := a.count(); n != 0 || len(h.calls) != 0 {
			t.Errorf("%d calls for nobody, %d are kept", n, len(h.calls))
		}
	})
}

// TestFirstAnswerIsNew: who comes later hears nothing that was asked before, but does hear what hasn't changed.
func TestFirstAnswerIsNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{said: "old"}
		h := New(a.ask)
		defer h.Stop()
		first := h.Follow(named("a"), []Call{{Path: "queues"}})
		defer first.Close()
		second()
		a.say("new")
		late := h.Follow(named("b"), []Call{{Path: "queues"}})
		defer late.Close()
		if got := told(late); got != "" {
			t.Errorf("from before: %q", got)
		}
		second()
		if got := told(late); got != "200 queues new;" {
			t.Errorf("then: %q", got)
		}
		latest := h.Follow(named("c"), []Call{{Path: "queues"}})
		defer latest.Close()
		second()
		if got := told(latest); got != "200 queues new;" {
			t.Errorf("unchanged, but not told yet: %q", got)
		}
	})
}

// TestOtherCaller: where one follower isn't let in any more, the others go on; sights are apart.
func TestOtherCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{said: "x", status: map[string]int{"gone": http.StatusUnauthorized}}
		h := New(a.ask)
		defer h.Stop()
		gone := h.Follow(named("gone"), []Call{{Path: "queues", Sight: "all"}})
		defer gone.Close()
		good := h.Follow(named("good"), []Call{{Path: "queues", Sight: "all"}})
		defer good.Close()
		other := h.Follow(named("gone"), []Call{{Path: "queues", Sight: "some"}})
		defer other.Close()
		second()
		if got := told(good); got != "200 queues x;" {
			t.Errorf("the good one: %q", got)
		}
		if got := told(other); got != "401 queues x;" {
			t.Errorf("the one alone: %q", got)
		}
	})
}

// TestCostlyCallsAreRare: what takes a tenth of a second isn't asked for again for a hundred times as long.
func TestCostlyCallsAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{takes: 100 * time.Millisecond}
		h := New(a.ask)
		defer h.Stop()
		f := h.Follow(named("a"), []Call{{Path: "tasks"}})
		defer f.Close()
		for range 60 {
			second()
		}
		if n := a.count(); n < 5 || n > 7 {
			t.Errorf("%d calls in a minute, want 6", n)
		}
	})
}
