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

// api is a fake API that returns a configured response and counts requests.
type api struct {
	mu     sync.Mutex // guards the fields below
	body   string
	status map[string]int // by caller name; 0 means 200
	takes  time.Duration
	calls  int
}

func (a *api) ask(_ context.Context, c Call, caller *Caller) Answer {
	a.mu.Lock()
	a.calls++
	body, status, takes := c.Path+" "+a.body, a.status[caller.Shown.Get("Name")], a.takes
	a.mu.Unlock()
	time.Sleep(takes) // fixed wait: the simulated duration of the request
	if status == 0 {
		status = http.StatusOK
	}
	return Answer{Status: status, Body: []byte(body)}
}

func (a *api) setBody(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.body = text
}

func (a *api) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer func() { a.calls = 0 }()
	return a.calls
}

func named(name string) *Caller { return &Caller{Shown: http.Header{"Name": {name}}} }

// updates returns a follower's new responses, in the order of its calls.
func updates(f *Follower) (out string) {
	answers := f.Changed()
	for i := range f.calls {
		if a, ok := answers[i]; ok {
			out += fmt.Sprintf("%d %s;", a.Status, a.Body)
		}
	}
	return out
}

func second() {
	synctest.Sleep(refreshInterval)
}

// TestCallIsRefreshedOncePerSecond checks that a call is made once a second regardless of its number of followers, and that followers
// receive only changes.
func TestCallIsRefreshedOncePerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{body: "one"}
		h := New(a.ask)
		defer h.Stop()
		var all []*Follower
		for i := range 10 {
			all = append(all, h.Follow(named(fmt.Sprint(i)), []Call{{Path: "queues"}, {Path: "status"}}))
		}
		second()
		for _, f := range all {
			if got := updates(f); got != "200 queues one;200 status one;" {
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
		if got := updates(all[3]); got != "" {
			t.Errorf("got update %q, want none", got)
		}
		a.setBody("two")
		second()
		if got := updates(all[9]); got != "200 queues two;200 status two;" {
			t.Errorf("after a change: %q", got)
		}
		for _, f := range all {
			f.Close()
		}
		a.count()
		second()
		if n := a.count(); n != 0 || len(h.calls) != 0 {
			t.Errorf("without followers: %d requests and %d calls, want 0", n, len(h.calls))
		}
	})
}

// TestFirstResponseIsFresh checks that a new follower gets no response from before it subscribed, but does get a first response even if
// nothing has changed.
func TestFirstResponseIsFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{body: "old"}
		h := New(a.ask)
		defer h.Stop()
		first := h.Follow(named("a"), []Call{{Path: "queues"}})
		defer first.Close()
		second()
		a.setBody("new")
		late := h.Follow(named("b"), []Call{{Path: "queues"}})
		defer late.Close()
		if got := updates(late); got != "" {
			t.Errorf("from before: %q", got)
		}
		second()
		if got := updates(late); got != "200 queues new;" {
			t.Errorf("then: %q", got)
		}
		latest := h.Follow(named("c"), []Call{{Path: "queues"}})
		defer latest.Close()
		second()
		if got := updates(latest); got != "200 queues new;" {
			t.Errorf("first response of an unchanged call: %q", got)
		}
	})
}

// TestRevokedFollowerDoesNotAffectOthers checks that one follower's invalid credentials do not affect others, and that calls with different
// sights are separate.
func TestRevokedFollowerDoesNotAffectOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{body: "x", status: map[string]int{"gone": http.StatusUnauthorized}}
		h := New(a.ask)
		defer h.Stop()
		gone := h.Follow(named("gone"), []Call{{Path: "queues", Sight: "all"}})
		defer gone.Close()
		good := h.Follow(named("good"), []Call{{Path: "queues", Sight: "all"}})
		defer good.Close()
		other := h.Follow(named("gone"), []Call{{Path: "queues", Sight: "some"}})
		defer other.Close()
		second()
		if got := updates(good); got != "200 queues x;" {
			t.Errorf("the good one: %q", got)
		}
		if got := updates(other); got != "401 queues x;" {
			t.Errorf("the one alone: %q", got)
		}
	})
}

// TestSlowCallsAreRefreshedLessOften checks that a call that takes 100 ms is repeated only every ten seconds.
func TestSlowCallsAreRefreshedLessOften(t *testing.T) {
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

// TestWaitingForTheClusterDelaysNoRefresh makes calls take three seconds for a while, as they do during an election or without a quorum.
func TestWaitingForTheClusterDelaysNoRefresh(t *testing.T) {
	for name, c := range map[string]struct {
		call   Call
		status int
		lasts  time.Duration
	}{
		"an election":     {Call{Path: "queues"}, http.StatusOK, 2 * time.Second},
		"no quorum":       {Call{Path: "queues"}, http.StatusServiceUnavailable, 12 * time.Second},
		"a frozen member": {Call{Path: "status", Cheap: true}, http.StatusOK, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := time.Now().Add(c.lasts)
				h := New(func(context.Context, Call, *Caller) Answer {
					if time.Now().After(end) {
						return Answer{Status: http.StatusOK, Body: []byte("new")}
					}
					time.Sleep(3 * time.Second) // fixed wait: the simulated duration of the request
					return Answer{Status: c.status, Body: []byte("old")}
				})
				defer h.Stop()
				f := h.Follow(named("a"), []Call{c.call})
				defer f.Close()
				time.Sleep(c.lasts + 5*time.Second)
				if got := updates(f); got != "200 new;" {
					t.Errorf("five seconds later: got %q, want the new response", got)
				}
			})
		})
	}
}

func TestSlowCallsOfOneTeamDoNotDelayAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(func(ctx context.Context, c Call, _ *Caller) Answer {
			if c.Path != "queues" {
				<-ctx.Done()
			}
			return Answer{Status: http.StatusOK, Body: []byte(c.Path)}
		})
		defer h.Stop()
		for i := range 2 * maxConcurrentCalls {
			h.Follow(&Caller{Team: "billing.*"}, []Call{{Path: fmt.Sprint("slow", i)}})
		}
		synctest.Wait()
		mail := h.Follow(&Caller{Team: "mail.*"}, []Call{{Path: "queues"}})
		synctest.Wait()
		if got := updates(mail); got != "200 queues;" {
			t.Errorf("the other team got %q, want its response at once", got)
		}
	})
}
