package members

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// leaderView is what a member knows about the leader.
type leaderView struct {
	leader          string
	silent, serving bool
}

// scriptedTracker is a node.Tracker whose view the test sets.
type scriptedTracker struct {
	mu      sync.Mutex
	view    leaderView
	changed chan struct{}
}

func (s *scriptedTracker) get() leaderView {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view
}

func (s *scriptedTracker) set(v leaderView) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.view, s.changed = v, make(chan struct{})
}

func (s *scriptedTracker) Serving() bool        { return s.get().serving }
func (s *scriptedTracker) OtherLeader() string  { return s.get().leader }
func (s *scriptedTracker) LeaderSilent() bool   { return s.get().silent }
func (s *scriptedTracker) FeatureLevel() uint32 { return task.MinLevel }
func (s *scriptedTracker) LeaderAPI() string    { return "" }

func (s *scriptedTracker) LeaderChanged() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func runForwarder(t *testing.T, first leaderView) (*Forwarder, *scriptedTracker) {
	s := &scriptedTracker{view: first, changed: make(chan struct{})}
	f := &Forwarder{node: s}
	go f.Run(t.Context())
	return f, s
}

func TestForwardedRequestsEndWithTheirLeader(t *testing.T) {
	silent := leaderView{leader: "a", silent: true}
	for name, test := range map[string]struct {
		views             []leaderView
		atOnce, afterward error
	}{
		"a transfer":                      {[]leaderView{{}, {leader: "b"}}, nil, errLeaderChanged},
		"a silence that ends":             {[]leaderView{silent, {leader: "a"}}, nil, nil},
		"a transfer after a silence":      {[]leaderView{silent, {leader: "a"}, {leader: "b"}}, nil, errLeaderChanged},
		"a silent leader and no other":    {[]leaderView{silent, {}}, nil, errLeaderChanged},
		"a silent leader and a successor": {[]leaderView{silent, {}, {leader: "b"}}, fault.ErrLeaderReplaced, fault.ErrLeaderReplaced},
		"this member is the successor":    {[]leaderView{silent, {}, {serving: true}}, fault.ErrLeaderReplaced, fault.ErrLeaderReplaced},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, s := runForwarder(t, leaderView{leader: "a"})
			call, done := withTenure(t.Context(), f.currentTenure().ctx)
			defer done()
			for _, v := range test.views {
				s.set(v)
				synctest.Wait()
			}
			atOnce := tenureError(call)
			time.Sleep(2 * tenureGrace)
			if afterward := tenureError(call); !errors.Is(atOnce, test.atOnce) || !errors.Is(afterward, test.afterward) {
				t.Errorf("%s: got %v and then %v, want %v and then %v", name, atOnce, afterward, test.atOnce, test.afterward)
			}
		})
	}
}

func TestRequestsAreNotForwardedToASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := runForwarder(t, leaderView{leader: "a", silent: true})
		ctx, cancel := context.WithTimeout(t.Context(), LeaderPatience)
		defer cancel()
		time.AfterFunc(time.Second, func() { s.set(leaderView{serving: true}) })
		if conn, _, err := f.leader(ctx); conn != nil || err != nil {
			t.Errorf("got %v and %v, want the request to be served by this member", conn, err)
		}
	})
}
