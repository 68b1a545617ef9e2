package statehash

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type record struct {
	Part
	id    uint64
	value byte
}

func (r *record) HashNow(struct{}) uint64 { return Of(r.id, []byte{r.value}) }

func TestSumEqualsTheHashOfAllRecords(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var sum Sum[struct{}]
	var records []*record
	for id := range uint64(5000) {
		switch action := r.IntN(6); {
		case action < 2 || len(records) == 0:
			added := &record{id: id}
			records = append(records, added)
			sum.Changed(added)
		case action == 2:
			changed := records[r.IntN(len(records))]
			changed.value++
			sum.Changed(changed)
		case action == 3:
			i := r.IntN(len(records))
			sum.Drop(records[i])
			records = slices.Delete(records, i, i+1)
		case action == 4 && sum.Stale() > 0:
			sum.RehashOldest(struct{}{})
		}

		if id%50 != 0 {
			continue
		}
		want := uint64(0)
		for _, each := range records {
			want += each.HashNow(struct{}{})
		}
		if got := sum.Total(struct{}{}); got != want {
			t.Fatalf("after %d changes, the sum is %x, not %x", id, got, want)
		}
	}
}
