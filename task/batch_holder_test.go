package task

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestWindowRecordRoundTrips(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	number := func() uint64 { return random.Uint64() * random.Uint64N(2) }
	for range 1000 {
		entry := uniqueEntry{holder: ID(number()), until: random.Int64(), kind: KindDigest(number())}
		note := holderNote{incomplete: number() != 0, countedBy: ID(number())}
		queue := strings.Repeat("q", random.IntN(3))
		gotEntry, gotQueue, gotNote, err := readUnique(entry.append(nil, queue, note))
		if err != nil || gotEntry != entry || gotQueue != queue || gotNote != note {
			t.Fatalf("got %+v, %q, %+v, %v, want %+v, %q, %+v", gotEntry, gotQueue, gotNote, err, entry, queue, note)
		}
	}
}
