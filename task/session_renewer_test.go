package task

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestSessionRecordKeepsItsRenewer(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		want := session{
			ttl: Duration(random.IntN(3)), local: random.IntN(2) == 0, draining: random.IntN(2) == 0,
			renewer: strings.Repeat("r", random.IntN(2)*random.IntN(maxRenewer+1)),
		}
		record := want.append(nil)
		got, err := readSession(1, record)
		if err != nil || got.renewer != want.renewer || got.ttl != want.ttl || got.local != want.local || got.draining != want.draining {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
		if want.renewer == "" && record[0] > sessionVersionTerms {
			t.Fatalf("a session without a renewer has version %d, which 0.6.0 cannot read", record[0])
		}
	}
}
