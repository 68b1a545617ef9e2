package task

import (
	"math/bits"
	"strings"
)

// IsPattern reports whether name is a queue pattern. Queue names never contain '*'.
func IsPattern(name string) bool { return strings.Contains(name, "*") }

// MatchAnyQueue reports whether one of the patterns matches a queue; see MatchQueue.
func MatchAnyQueue(patterns []string, queue string) bool {
	for _, pattern := range patterns {
		if MatchQueue(pattern, queue) {
			return true
		}
	}
	return false
}

// MatchQueue reports whether a queue name matches a name or pattern. Each '*' matches zero or more
// characters.
func MatchQueue(pattern, queue string) bool {
	first, rest, found := strings.Cut(pattern, "*")
	if !found {
		return pattern == queue
	}
	queue, ok := strings.CutPrefix(queue, first)
	for ok {
		var part string
		part, rest, found = strings.Cut(rest, "*")
		if !found {
			return strings.HasSuffix(queue, part)
		}
		_, queue, ok = strings.Cut(queue, part)
	}
	return false
}

// PatternsOverlap reports whether some name matches both of two names or patterns.
func PatternsOverlap(a, b string) bool {
	if !IsPattern(a) || !IsPattern(b) {
		return MatchQueue(a, b) || MatchQueue(b, a)
	}
	// The stars of each pattern can match everything between the other's first and last star.
	headA, _, _ := strings.Cut(a, "*")
	headB, _, _ := strings.Cut(b, "*")
	tailA := a[strings.LastIndexByte(a, '*')+1:]
	tailB := b[strings.LastIndexByte(b, '*')+1:]
	return (strings.HasPrefix(headA, headB) || strings.HasPrefix(headB, headA)) &&
		(strings.HasSuffix(tailA, tailB) || strings.HasSuffix(tailB, tailA))
}

// pattern is a queue pattern that sessions serve, with the set of matching queues. New queues are
// added to the set as they are created.
type pattern struct {
	text     string
	sessions int
	queues   numberSet
}

// patterns holds the patterns that at least one session serves.
type patterns struct {
	all     map[string]*pattern
	pending numberSet // the queues with pending tasks
}

func newPatterns() patterns { return patterns{all: map[string]*pattern{}} }

// acquire attaches a new or loaded session to its patterns, creating them if necessary.
func (p *patterns) acquire(s *session, queues []*queue) {
	for i := range s.queues {
		sq := &s.queues[i]
		if !sq.isPattern {
			continue
		}
		x := p.all[sq.name]
		if x == nil {
			x = &pattern{text: sq.name}
			p.all[x.text] = x
			for _, q := range queues[1:] {
				x.join(q)
			}
		}
		x.sessions++
		sq.pattern = x
	}
}

// release detaches an ending session from its patterns, and drops the patterns that no other
// session serves.
func (p *patterns) release(s *session) {
	for i := range s.queues {
		if x := s.queues[i].pattern; x != nil {
			x.sessions--
			if x.sessions == 0 {
				delete(p.all, x.text)
			}
		}
	}
}

// join adds a new queue to the patterns that match it.
func (p *patterns) join(q *queue) {
	for _, x := range p.all {
		x.join(q)
	}
}

// leave removes a deleted queue from all patterns.
func (p *patterns) leave(q *queue) {
	for _, x := range p.all {
		x.queues.remove(q.number)
	}
}

func (x *pattern) join(q *queue) {
	if q.number != 0 && MatchQueue(x.text, q.name) {
		x.queues.add(q.number)
	}
}

// eachPending calls fn for the queues that s.queues[i] serves, until fn returns false. For a
// pattern, it visits only queues with pending tasks, in order of creation, starting after the queue
// that was served last and wrapping around.
func (m *Machine) eachPending(s *session, i int, fn func(q *queue) bool) {
	m.eachOf(m.patterns.pending, s, i, fn)
}

// eachOf is like eachPending, but restricts a pattern's queues to the given set instead of the
// queues with pending tasks. fn may remove the current queue from the set.
func (m *Machine) eachOf(some numberSet, s *session, i int, fn func(q *queue) bool) {
	sq := &s.queues[i]
	if sq.pattern == nil {
		if q := m.queueNames[sq.name]; q != nil {
			fn(q)
		}
		return
	}
	own := &sq.pattern.queues
	for n := own.next(some, sq.lastServed+1); n != 0; n = own.next(some, n+1) {
		if s.entry(m.queues[n]) == i && !fn(m.queues[n]) {
			return
		}
	}
	for n := own.next(some, 0); n != 0 && n <= sq.lastServed; n = own.next(some, n+1) {
		if s.entry(m.queues[n]) == i && !fn(m.queues[n]) {
			return
		}
	}
}

// entry returns the index in s.queues through which the session serves q, or -1. An exact name
// takes precedence over patterns, and a longer pattern over a shorter one.
func (s *session) entry(q *queue) int {
	found := -1
	for i := range s.queues {
		sq := &s.queues[i]
		switch {
		case sq.name == q.name:
			return i
		case sq.pattern != nil && sq.pattern.queues.has(q.number) && (found < 0 || len(sq.name) > len(s.queues[found].name)):
			found = i
		}
	}
	return found
}

// numberSet is a bit set of positive numbers.
type numberSet []uint64

func (s *numberSet) add(n uint32) {
	for int(n/64) >= len(*s) {
		*s = append(*s, 0)
	}
	(*s)[n/64] |= 1 << (n % 64)
}

func (s numberSet) remove(n uint32) {
	if int(n/64) < len(s) {
		s[n/64] &^= 1 << (n % 64)
	}
}

func (s numberSet) has(n uint32) bool { return int(n/64) < len(s) && s[n/64]&(1<<(n%64)) != 0 }

// next returns the lowest number at or above from that is in both sets, or 0.
func (s numberSet) next(other numberSet, from uint32) uint32 {
	word := int(from / 64)
	mask := ^uint64(0) << (from % 64)
	for ; word < min(len(s), len(other)); word++ {
		if both := s[word] & other[word] & mask; both != 0 {
			return uint32(word*64 + bits.TrailingZeros64(both))
		}
		mask = ^uint64(0)
	}
	return 0
}
