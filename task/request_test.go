package task_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// TestMayHaveForgotten checks that requests dropped by age or count are reported as possibly forgotten.
func TestMayHaveForgotten(t *testing.T) {
	d := newDirect(t)
	m := d.machine()
	m.TightenRequests(2)
	request := func(id string) {
		d.clock += hour
		d.do(&task.Request{ID: id, Command: &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}})
	}
	request("a")
	if m.View().MayHaveForgotten("b", start) {
		t.Error("MayHaveForgotten is true below the count limit")
	}
	request("b")
	request("c")
	for _, x := range []struct {
		id    string
		since task.Time
		want  bool
	}{{"a", start + hour, true}, {"b", start, false}, {"d", start + 2*hour, true}, {"d", start + 2*hour + 1, false}} {
		if m.View().MayHaveForgotten(x.id, x.since) != x.want {
			t.Errorf("%s since %s: not %v", x.id, clock(x.since), x.want)
		}
	}
	d.clock += day
	d.do(&task.Tick{})
	if !m.View().MayHaveForgotten("b", start+hour) || m.View().MayHaveForgotten("d", d.clock-hour) {
		t.Error("after a day, MayHaveForgotten does not depend on the age alone")
	}
}

func (r random) owner() string { return some(r, "owner", "", "mail", "billing") }

// request wraps a command in a request whose ID and owner often collide with earlier ones.
func (r random) request(c task.Command) task.Command {
	q := &task.Request{ID: some(r, "request", requestIDs...), Owner: r.owner(), Command: c}
	q.SkipShared = q.Owner != "" && r.number("skip shared", 0, 3) == 3
	return q
}

// recorded returns the owner's response for a request ID, or otherwise the shared one, unless that has the leases of another session.
func (m *model) recorded(c *task.Request) (shared *modelRequest) {
	for _, r := range m.requests {
		switch {
		case r.id == c.ID && r.owner == c.Owner:
			return r
		case r.id == c.ID && r.owner == "" && !c.SkipShared:
			shared = r
		}
	}
	if lease, ok := c.Command.(*task.Lease); ok && shared != nil {
		for _, l := range m.answerAgain(shared).Leased {
			if m.live[l.ID].Session != lease.Session {
				return nil
			}
		}
	}
	return shared
}

// TestRequestOwnersMatchTheModel sends colliding request and producer IDs, and restarts one replica from its checkpoints.
func TestRequestOwnersMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, worker, worker, r.openProducer())
		for range r.number("entries", 3, 10) {
			g.apply(t, 1, r.enqueue(), r.request(some(r, "command", r.lease, r.enqueue, r.openProducer)()))
			if err := g.replicas[1].checkpoint(); err != nil {
				t.Fatal(err)
			}
			if err := g.replicas[1].restart(); err != nil {
				t.Fatal(err)
			}
		}
		g.check(t)
	})
}
