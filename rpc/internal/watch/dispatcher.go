package watch

import (
	"context"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

// leaderCheckInterval is how often, at least, the dispatcher checks that this member is still the
// leader.
const leaderCheckInterval = 250 * time.Millisecond

// dispatcher scans each event once for all streams and waiting requests, and wakes only those that
// it concerns. The others cost nothing. The dispatcher is idle while there are no subscriptions.
type dispatcher struct {
	node  Node
	start chan struct{} // signalled when the first subscription is added

	mu      sync.Mutex // guards the fields below and the subscriptions' news; acquired before the state machine's lock
	index   index
	all     set
	at      task.Position // events have been scanned up to this position
	since   uint64        // the state machine's EventsSince, which changes when the state is replaced
	deposed chan struct{} // see notLeader
}

// subscription is the interest of one stream or waiting request.
type subscription struct {
	filter *task.EventFilter
	wants  func(*task.Event) bool // narrows the filter; called with the dispatcher's and the state machine's locks held
	woken  chan struct{}          // capacity 1
	news   news
}

// news is what the dispatcher has found for a subscription since the last collect.
type news struct {
	from, to task.Position // there is no event for the subscription after from, up to and including to
	woken    bool          // there may be one after to
	matched  bool          // there is one
}

// skip advances a position over the events that are known not to concern the subscription. The ring
// may have overwritten them by now.
func (n news) skip(at task.Position) task.Position {
	if at.Before(n.from) || n.to.Before(at) {
		return at
	}
	return n.to
}

func newDispatcher(n Node) *dispatcher {
	return &dispatcher{node: n, start: make(chan struct{}, 1), index: newIndex(), all: set{}, deposed: make(chan struct{})}
}

// subscribe returns a subscription that is woken by later events. The filter must not change.
func (d *dispatcher) subscribe(filter *task.EventFilter, wants func(*task.Event) bool) *subscription {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.all) == 0 {
		d.at = task.EndOf(d.node.Applied())
		d.node.Inspect(func(state task.View) { d.since = state.EventsSince() })
		signal(d.start)
	}
	s := &subscription{filter: filter, wants: wants, woken: make(chan struct{}, 1), news: news{from: d.at}}
	d.all[s] = struct{}{}
	d.index.update(s, true)
	return s
}

func (d *dispatcher) unsubscribe(s *subscription) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.all, s)
	d.index.update(s, false)
}

// collect returns a subscription's news. The next event for it wakes it again.
func (d *dispatcher) collect(s *subscription) news {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := s.news
	if !n.woken {
		n.to = d.at
	}
	s.news = news{from: d.at}
	return n
}

// notLeader returns a channel that is closed when the dispatcher next finds that this member is not
// the leader.
func (d *dispatcher) notLeader() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.deposed
}

// run scans events until ctx is done.
func (d *dispatcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		next, subscribed := d.next()
		if !subscribed {
			select {
			case <-d.start:
			case <-ctx.Done():
			}
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, leaderCheckInterval)
		more := d.node.AwaitApplied(bounded, next) == nil
		cancel()
		for more {
			more = d.scan()
		}
		if !d.node.Serving() {
			d.mu.Lock()
			close(d.deposed)
			d.deposed = make(chan struct{})
			d.mu.Unlock()
		}
	}
}

// next returns the index of the next entry to scan, and whether there are any subscriptions.
func (d *dispatcher) next() (uint64, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.at.Index + 1, len(d.all) > 0
}

// scan dispatches up to watchScan events, and reports whether there are more.
func (d *dispatcher) scan() (more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	applied := task.EndOf(d.node.Applied()) // Raft's own entries have no events, but advance the position
	var (
		next  task.Position
		since uint64
		err   error
	)
	d.node.Inspect(func(state task.View) {
		since = state.EventsSince()
		scanned := 0
		next, err = state.ScanEvents(d.at, func(e *task.Event) bool {
			scanned++
			if scanned > watchScan {
				return false
			}
			d.dispatch(e)
			return true
		})
	})
	if err != nil || since != d.since { // events were missed, so every subscriber must look for itself
		for s := range d.all {
			s.wake(d.at)
		}
		d.at = applied
		d.since = since
		return false
	}
	d.at = next
	if next.IsEnd() && next.Before(applied) {
		d.at = applied
	}
	return !next.IsEnd()
}

// dispatch wakes the subscriptions that an event concerns, and moves past it.
func (d *dispatcher) dispatch(e *task.Event) {
	for _, candidates := range d.index.candidates(e) {
		for s := range candidates {
			if !s.news.matched && s.filter.Matches(e) && s.wants(e) {
				s.news.matched = true
				s.wake(d.at)
			}
		}
	}
	d.at = e.Position
}

// wake tells the subscriber that there may be an event for it after a position.
func (s *subscription) wake(after task.Position) {
	if !s.news.woken {
		s.news.woken = true
		s.news.to = after
		signal(s.woken)
	}
}

// signal makes a channel of capacity 1 readable.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
