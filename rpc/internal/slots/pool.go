// Package slots shares a member's limited resources between teams, by the rule of task.MayTake.
package slots

import (
	"container/list"
	"context"
	"sync"

	"github.com/rowlock/rowlock/task"
)

// Pool counts the slots that each team holds. It is safe for concurrent use.
type Pool struct {
	limit int

	mu       sync.Mutex // guards the fields below
	total    int
	held     map[task.Team]int
	waiting  map[task.Team]*list.List // of *waiter, oldest first; never empty, and only for teams that may not take a slot
	arrivals uint64
}

type waiter struct {
	arrival  uint64
	admitted chan struct{}
}

// New returns a pool of which one team can hold limit slots.
func New(limit int) *Pool {
	return &Pool{limit: limit, held: map[task.Team]int{}, waiting: map[task.Team]*list.List{}}
}

// Take takes n slots if the team may take any, and reports whether it did.
func (p *Pool) Take(team task.Team, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.take(team, n)
}

func (p *Pool) take(team task.Team, n int) bool {
	if !task.MayTake(p.held[team], p.total, p.limit) {
		return false
	}
	p.held[team] += n
	p.total += n
	return true
}

// Wait takes one slot as soon as the team may. The teams that hold the fewest slots are served first.
func (p *Pool) Wait(ctx context.Context, team task.Team) error {
	p.mu.Lock()
	if p.take(team, 1) {
		p.mu.Unlock()
		return nil
	}
	if p.waiting[team] == nil {
		p.waiting[team] = list.New()
	}
	p.arrivals++
	w := &waiter{arrival: p.arrivals, admitted: make(chan struct{})}
	place := p.waiting[team].PushBack(w)
	p.mu.Unlock()

	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.admitted:
		p.release(team, 1)
	default:
		p.dequeue(team, place)
	}
	return ctx.Err()
}

// Release returns n slots.
func (p *Pool) Release(team task.Team, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release(team, n)
}

func (p *Pool) release(team task.Team, n int) {
	p.total -= n
	p.held[team] -= n
	if p.held[team] == 0 {
		delete(p.held, team)
	}
	for len(p.waiting) > 0 {
		next, place := p.next()
		if !p.take(next, 1) {
			return
		}
		p.dequeue(next, place)
		close(place.Value.(*waiter).admitted)
	}
}

// next returns the oldest waiter among the teams that hold the fewest slots.
func (p *Pool) next() (team task.Team, place *list.Element) {
	arrival := func(e *list.Element) uint64 { return e.Value.(*waiter).arrival }
	for t, queue := range p.waiting {
		if e := queue.Front(); place == nil || p.held[t] < p.held[team] || (p.held[t] == p.held[team] && arrival(e) < arrival(place)) {
			team = t
			place = e
		}
	}
	return team, place
}

func (p *Pool) dequeue(team task.Team, place *list.Element) {
	p.waiting[team].Remove(place)
	if p.waiting[team].Len() == 0 {
		delete(p.waiting, team)
	}
}
