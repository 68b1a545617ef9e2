package output

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestFloodKeepsOtherTeamsOutput(t *testing.T) {
	c := testConfig(t.TempDir())
	for round := range uint64(2) {
		s := open(t, c)
		for i := range 2 * maxActive {
			write(t, s, Record{Task: 1, Token: 1 + round, Sequence: uint32(i), Data: []byte("quiet"), Team: fmt.Sprint("team", i%(maxActive-1))})
		}
		for i := range uint32(100) {
			write(t, s, Record{Task: 2, Token: 1 + round, Sequence: i, Data: make([]byte, 32<<10), Team: "billing.*"})
		}
		got, _, err := s.Read(Query{Task: 1, Bytes: 1 << 20})
		if want := 2 * maxActive * int(round+1); err != nil || len(got) != want || s.Bytes() > c.Bytes+minSegment {
			t.Errorf("got %d records of the quiet teams in %d bytes and error %v, want %d within the limit", len(got), s.Bytes(), err, want)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestManyTeamsShareASegment(t *testing.T) {
	s := open(t, testConfig(t.TempDir()))
	defer s.Close()
	for i := range uint32(3 * maxActive) {
		write(t, s, Record{Task: 1, Token: 1, Sequence: i, Data: []byte("x"), Team: fmt.Sprint("team", i)})
	}
	if got, _, _ := s.Read(Query{Task: 1, Bytes: 1 << 20}); len(got) != 3*maxActive || len(s.segments) != maxActive+1 {
		t.Errorf("got %d records in %d segments, want %d in %d", len(got), len(s.segments), 3*maxActive, maxActive+1)
	}
}

func TestSegmentNamesRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 100 {
		number, team := random.Uint64(), random.Uint32()*uint32(random.IntN(2))
		if n, of, ok := parseSegmentName(segmentName(number, team)); !ok || n != number || of != team {
			t.Errorf("got %d, %d, %t, want %d, %d", n, of, ok, number, team)
		}
	}
}

func TestOtherFilesAreNotSegments(t *testing.T) {
	for _, name := range []string{"1.output", "cafe.output", "2024-01.output", "0000000000000001", "0000000000000001-00000000.output"} {
		if _, _, ok := parseSegmentName(name); ok {
			t.Errorf("%s was taken for a segment, want it left alone", name)
		}
	}
}
