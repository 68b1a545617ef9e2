package journal

import (
	"math/rand/v2"
	"slices"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestCacheEvictsLeastRecentlyUsed(t *testing.T) {
	c := NewCache(25_000)
	journal := []*pb.JournalEntry{{Value: make([]byte, 10_000)}}
	for _, id := range []string{"a", "b", "a", "c"} {
		c.put(id, []byte("v"), journal)
	}
	c.put("unversioned", nil, journal)
	c.put("huge", []byte("v"), slices.Repeat(journal, 3))
	for id, want := range map[string]bool{"a": true, "b": false, "c": true, "unversioned": false, "huge": false} {
		if got := c.get(id).entries != nil; got != want {
			t.Errorf("%s is cached: %t, want %t", id, got, want)
		}
	}
}

func TestMergeRebuildsTheJournal(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var cached, fresh, want []*pb.JournalEntry
		var unchanged []*pb.NumberRange
		for n := uint32(1); n < 20; n++ {
			old, changed := &pb.JournalEntry{Number: n}, &pb.JournalEntry{Number: n}
			inCache, inRange, isFresh := r.IntN(4) > 0, r.IntN(2) == 0, r.IntN(3) == 0
			if inCache {
				cached = append(cached, old)
			}
			if inRange { // every page repeats the ranges
				unchanged = append([]*pb.NumberRange{{First: n, Last: n}}, append(unchanged, &pb.NumberRange{First: n, Last: n})...)
			}
			if isFresh {
				fresh, want = append(fresh, changed), append(want, changed)
			} else if inCache && inRange {
				want = append(want, old)
			}
		}
		if got := merge(cached, unchanged, fresh); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
}
