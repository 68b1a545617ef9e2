package task

import (
	"math/rand/v2"
	"reflect"
	"testing"
)

// TestRunLogRoundTrip checks that a log of random runs stays bounded and ordered, survives encoding, and that a truncated one is refused.
func TestRunLogRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(45, 6))
	for range 200 {
		var log runLog
		newest := ID(0)
		for range 1 + random.IntN(3*KeptRuns) {
			run := Run{
				ID: ID(1 + random.Uint64N(1<<40)), Nominal: random.Int64(), Created: random.Int64(), Ended: random.Int64(),
				Group: GroupKind(random.IntN(int(groupKinds))), State: []State{Completed, DeadLetter, Cancelled}[random.IntN(3)],
				Retried: random.IntN(2) == 0, Superseded: random.IntN(2) == 0,
			}
			if log.put(SupportedLevel, run); run.State == Completed {
				newest = max(newest, run.ID)
			}
		}
		if log.lastSuccess.ID != newest {
			t.Fatalf("the last success is %v, want %v", log.lastSuccess.ID, newest)
		}
		encoded := log.append(nil)
		var got runLog
		r := newReader(encoded)
		if got.read(&r); r.Done() != nil || !reflect.DeepEqual(got, log) {
			t.Fatalf("decoded %+v with error %v, want %+v", got, r.Done(), log)
		}
		r = newReader(encoded[:random.IntN(len(encoded))])
		if new(runLog).read(&r); r.Done() == nil {
			t.Fatalf("a truncated log of %d runs was accepted", len(log.ended))
		}
	}
}
