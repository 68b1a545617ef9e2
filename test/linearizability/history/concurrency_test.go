package history

import (
	"math/rand/v2"
	"testing"

	"github.com/anishathalye/porcupine"
)

// TestManyUnansweredOutcomesAreDecided checks a task that was leased again and again during faults, with no response to any outcome.
func TestManyUnansweredOutcomesAreDecided(t *testing.T) {
	for last, valid := range map[State]bool{Waiting: true, Cancelled: false} {
		list, now := []Operation{at(enqueued(), 0, 1)}, 2.0
		for token := range uint64(100) {
			list = append(list, at(leased(token+1), now, now+1))
			for range 10 {
				now += 2
				list = append(list, at(ended(Complete, token+1, Unknown), now, 0), at(failed(token+1, Unknown), now, 0))
			}
		}
		if r := check(append(list, at(seen(last, 0), now+2, now+3))); r.Undecided > 0 || (r.Err() == nil) != valid {
			t.Errorf("finally %s: got %d undecided tasks and %d violations, want valid = %t", last, r.Undecided, len(r.Violations), valid)
		}
	}
}

// TestBoundKeepsTheVerdict compares random histories with and without the bound on concurrency.
func TestBoundKeepsTheVerdict(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(5000) {
		random := rand.New(rand.NewPCG(seed, 0))
		list, token := []Operation{at(enqueued(), 0, 0.5), at(leased(1), 0.5, 1)}, uint64(1)
		for i := range 6 {
			old := 1 + random.Uint64N(token)
			o := []Operation{
				leased(token + 1), failed(old, Unknown), failed(old, Unknown), ended(End, old, Unknown), ended(Complete, old, Unknown),
				ended(Complete, old, Refused), seen(Waiting, 0), seen(Completed, old),
			}[random.IntN(8)]
			token = max(token, o.Token)
			list = append(list, at(o, float64(i+1), float64(i+1+random.IntN(3))))
		}
		var unbounded []porcupine.Operation
		for i, o := range list {
			if o.Answer == Unknown {
				o.Return = never
			}
			unbounded = append(unbounded, porcupine.Operation{Input: &list[i], Call: int64(o.Call), Return: int64(o.Return)})
		}
		want := porcupine.CheckOperations(model(), unbounded)
		if got := porcupine.CheckOperations(model(), events(list)); got != want {
			t.Fatalf("seed %d: got linearizable = %t, want %t:\n%s", seed, got, want, describe(list))
		}
		verdicts[want]++
	}
	if min(verdicts[true], verdicts[false]) < 100 {
		t.Errorf("the verdicts are too one-sided to compare: %v", verdicts)
	}
}
