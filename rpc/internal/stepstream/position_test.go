package stepstream

import (
	"math/rand/v2"
	"testing"
)

func TestPositionRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		shift := random.IntN(33)
		p := position{random.Uint32() >> shift, runID{random.Uint64() >> (2 * shift), random.Uint32() >> shift}, random.Uint32() >> shift}
		if got, err := parsePosition(p.String()); got != p || err != nil {
			t.Fatalf("%s: got %s, %v", p, got, err)
		}
	}
	for _, text := range []string{"1.2.3", "1.2.3.4.5", "1.2.3.-4", "1.2.3.04", "1.2.3.4294967296", " 1.2.3.4"} {
		if p, err := parsePosition(text); err == nil {
			t.Errorf("%q is accepted as %s", text, p)
		}
	}
}
