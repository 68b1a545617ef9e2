package outbox

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestListMatchesASortedSlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var l list
	var want []*entry
	for step := range 20_000 {
		position := random.Int64N(4 * listChunk)
		i, found := slices.BinarySearchFunc(want, position, func(e *entry, p int64) int { return cmp.Compare(e.position, p) })
		padded := slices.Concat([]*entry{nil}, want[max(0, i-1):min(len(want), i+1)], []*entry{nil})
		at := min(i, 1)
		if l.len != len(want) || l.before(position) != padded[at] || l.from(position) != padded[at+1] || (l.at(position) != nil) != found {
			t.Fatalf("step %d: the entries around %d are wrong", step, position)
		}
		if found {
			l.remove(want[i])
			want = slices.Delete(want, i, i+1)
		} else if step < 10_000 {
			want = slices.Insert(want, i, &entry{position: position})
			l.insert(want[i])
		}
		if step%500 == 0 && !slices.Equal(l.page(-1, len(want)+1), want) {
			t.Fatalf("step %d: the list has other entries", step)
		}
	}
}

// simulation plays the table and the servers for a backlog, in fake time.
type simulation struct {
	backlog
	now      time.Time
	position int64
	requests []*entry
}

func (s *simulation) insert(queue string, keys ...key) {
	s.position++
	s.put(&entry{position: s.position, id: fmt.Sprint(s.position), keys: keys}, queue, 0, s.now)
}

// run sends batches for the given time. fits decides each request.
func (s *simulation) run(d time.Duration, fits func(*entry) bool) {
	for end := s.now.Add(d); s.now.Before(end); {
		t := s.nextBatch(s.now)
		if len(t.chains) == 0 {
			s.now = s.now.Add(s.idleFor(s.now, end.Sub(s.now)))
		}
		claimed := map[string]*outboxRow{}
		for _, c := range t.chains {
			for _, e := range c.rows {
				s.requests = append(s.requests, e)
				if !fits(e) {
					claimed[e.id] = &outboxRow{noRoom: true}
					s.put(&entry{position: e.position, id: e.id, keys: e.keys, version: version{state: noRoom}}, e.lane.queue, probeInterval, s.now)
					break
				}
				claimed[e.id] = &outboxRow{enqueued: true}
				s.remove(e)
			}
		}
		t.adjustLanes(claimed, s.now)
		s.reconsider(t.rows()...)
	}
}

func never(*entry) bool  { return false }
func always(*entry) bool { return true }

func TestFullQueueIsProbedOnceASecondAndResumes(t *testing.T) {
	for _, keys := range []int{1, 4, 200, 5000} {
		var s simulation
		for n := range 5000 {
			s.insert("full", key(n%keys))
		}
		s.run(time.Millisecond, never)
		s.requests = nil
		s.run(time.Hour, never)
		probed := map[key]bool{}
		for _, e := range s.requests {
			probed[e.keys[0]] = true
		}
		if len(s.requests) != 3600 || len(probed) < min(keys, 2000) {
			t.Errorf("%d keys: got %d probes of %d keys in an hour, want one a second, in rotation", keys, len(s.requests), len(probed))
		}
		s.insert("other")
		s.run(time.Millisecond, func(e *entry) bool { return e.lane.queue == "other" })
		if s.rows.len != 5000 {
			t.Errorf("%d keys: the row of another queue waits", keys)
		}
		if s.run(2*time.Second, always); s.rows.len > 0 {
			t.Errorf("%d keys: %d rows are left two seconds after the queue has room", keys, s.rows.len)
		}
	}
}

func TestNewRowsAreTriedAtOnceAndDoNotPostponeProbes(t *testing.T) {
	var s simulation
	for range 2000 {
		s.insert("full")
	}
	s.run(time.Millisecond, never)
	if len(s.requests) != 2000 {
		t.Fatalf("got %d requests, want one for each of 2000 rows", len(s.requests))
	}
	s.requests = nil
	for range 600 {
		s.insert("full")
		s.run(100*time.Millisecond, never)
	}
	byState := map[state]int{}
	for _, e := range s.requests {
		byState[e.state]++
	}
	if byState[waiting] != 600 || byState[noRoom] != 60 {
		t.Errorf("got %d first tries and %d retries in a minute, want 600 and 60", byState[waiting], byState[noRoom])
	}
}

func TestOversizedRowDoesNotSlowItsQueue(t *testing.T) {
	var s simulation
	fits := func(e *entry) bool { return e.position > 1 }
	s.insert("q", 0)
	s.run(time.Minute, fits)
	for n := range 5000 {
		s.insert("q", key(n%5))
	}
	if s.run(time.Second, fits); s.rows.len != 1001 {
		t.Errorf("%d rows are left after a second, want only the 1001 of the oversized row's key", s.rows.len)
	}
}

func TestRefusalsAreProportionalToAcceptedRows(t *testing.T) {
	const rows, perSecond = 5000, 10
	var s simulation
	for range rows {
		s.insert("q")
	}
	accepted := 0
	s.run((rows/perSecond+1)*time.Second, func(*entry) bool {
		if accepted >= perSecond*(1+int(s.now.Sub(time.Time{})/time.Second)) {
			return false
		}
		accepted++
		return true
	})
	if s.rows.len > 0 || len(s.requests) > 4*rows { // the first try, two refused retries and the accepted one
		t.Errorf("%d rows are left after %d requests, want none after at most %d", s.rows.len, len(s.requests), 4*rows)
	}
}

func TestRowsInDoubtAreProbedWithTheirChainsDespiteABacklog(t *testing.T) {
	var s simulation
	for range 2000 {
		s.insert("q")
	}
	s.run(time.Millisecond, never)
	for position := range int64(10) {
		s.put(&entry{position: 5000 + position, keys: []key{1}, version: version{state: noRoom, inDoubt: true}}, "q", 0, s.now)
	}
	longest := 0
	for range kinds {
		longest = max(longest, len(s.nextBatch(s.now.Add(probeInterval)).rows()))
	}
	if longest != 10 {
		t.Errorf("the longest of the next probes has %d rows, want the 10 rows in doubt", longest)
	}
}

// TestRowsAreSentInOrder has rows with up to two keys, which arrive out of order and are refused at random.
func TestRowsAreSentInOrder(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var s simulation
		unsent := map[int64][]key{}
		fits := func(e *entry) bool {
			for position, keys := range unsent {
				if position < e.position && slices.ContainsFunc(keys, func(k key) bool { return slices.Contains(e.keys, k) }) {
					t.Fatalf("seed %d: row %d is sent before row %d", seed, e.position, position)
				}
			}
			if random.IntN(5) == 0 {
				return false
			}
			delete(unsent, e.position)
			return true
		}
		for _, position := range random.Perm(300) {
			keys := []key{key(random.IntN(8)), key(8 + random.IntN(30))}[random.IntN(2):][:random.IntN(2)]
			if random.IntN(3) == 0 {
				keys = []key{key(random.IntN(8)), key(8 + random.IntN(30))}
			}
			s.position, unsent[int64(position)+1] = int64(position), keys
			s.insert("q", keys...)
			s.run(time.Duration(random.IntN(40)/39)*time.Second, fits)
		}
		if s.run(time.Hour, fits); len(unsent) > 0 || s.rows.len > 0 {
			t.Errorf("seed %d: %d rows were never sent", seed, len(unsent))
		}
	}
}

func TestGapIsOpenWhileItsWritersMayCommit(t *testing.T) {
	var g gaps
	want := func(open ...int64) {
		t.Helper()
		g.close()
		var got []int64
		for position := range int64(10) {
			if g.contain(position) {
				got = append(got, position)
			}
		}
		if !slices.Equal(got, open) {
			t.Errorf("got the open positions %v, want %v", got, open)
		}
	}
	g.add(1, 3)
	want(1, 2, 3)
	g.count([][]string{{"a"}})
	g.fill([]int64{2})
	g.add(5, 5)
	g.count([][]string{{"a"}, {"b"}})
	want(1, 3, 5)
	g.count([][]string{{""}, {"b"}}) // a is prepared
	want(1, 3, 5)
	g.count([][]string{{"b"}, {"c"}})
	g.add(7, 7)
	want(5, 7)
	g.count(nil)
	want()
}
