package work

import (
	"fmt"
	"testing"
)

func TestWaitListIsRoundRobin(t *testing.T) {
	a, b, c := &leaseRequester{session: 1}, &leaseRequester{session: 2}, &leaseRequester{session: 3}
	l := &waitList{requesters: []*leaseRequester{a, b, c}}
	visit := func(n int) (order []uint64) {
		for place, t := range l.inTurn {
			order = append(order, t.session)
			l.advancePast(place)
			if len(order) == n {
				break
			}
		}
		return order
	}
	for _, want := range [][]uint64{{1, 2}, {3, 1}, {2, 3, 1}} {
		if got := visit(len(want)); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("visited %v, want %v", got, want)
		}
	}
	l.remove(a)
	if got := visit(5); len(got) != 2 {
		t.Errorf("visited %v", got)
	}
	l.remove(b)
	l.remove(c)
	l.remove(c)
	if got := visit(5); got != nil {
		t.Errorf("visited %v", got)
	}
}
