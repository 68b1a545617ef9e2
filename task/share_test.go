package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestTeamOf(t *testing.T) {
	for want, patterns := range map[task.Team][]string{
		"":           nil,
		"*":          {"a", "*", "b.*"},
		"a.*,b":      {"b", "a.x", "a.*", "a.y.*", "b"},
		"a*":         {"a**", "a*"},
		"*.x,a.*,ab": {"ab", "a.*", "*.x"},
	} {
		same(t, fmt.Sprint("team of ", patterns), task.TeamOf(patterns...), want)
	}
	teams := task.NewTeams([]string{"*", "a.*", "a.b.*", "a.*.x", "c"})
	for queue, want := range map[string]task.Team{"a.q": "a.*", "a.b.q": "a.b.*", "a.q.x": "a.*.x", "c": "c", "cc": "*"} {
		same(t, "team of queue "+queue, teams.Of(queue), want)
	}
}

// TestEachTeamLeavesRoomForTheNext lets one team after another take all that it can.
func TestEachTeamLeavesRoomForTheNext(t *testing.T) {
	var got []int
	for total := 0; len(got) < 10; {
		held := 0
		for ; task.MayTake(held, total, 256); total++ {
			held++
		}
		got = append(got, held)
	}
	same(t, "slots of each team", got, []int{256, 64, 32, 16, 8, 4, 2, 1, 1, 0})
}

func newSharing(t *testing.T) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return d
}

func TestOperationsHaveAReserve(t *testing.T) {
	d := newSharing(t)
	fill := func(team task.Team, queue string) (n int) {
		c := retryDead()
		for c.Team, c.Plan.Queue = team, queue; d.do(c)[0].Code == task.OK; n++ {
			d.reload()
		}
		return n
	}
	got := []int{fill("a.*", "a.1"), fill("a.*", "a.2"), fill("", "b.1"), fill("b.*", "b.1"), fill("c.*", "c.1")}
	same(t, "operations of each team", got, []int{100, 0, 0, 25, 13})
	if found := d.machine().Check(5); len(found) > 0 {
		t.Error(found)
	}
}

func TestFloodEvictsOnlyItsOwnProducers(t *testing.T) {
	d := newSharing(t)
	open := func(owner string) uint64 {
		d.machine().TightenEviction(5)
		d.clock += second
		return uint64(d.created(&task.OpenProducer{Owner: owner}))
	}
	sequence := uint64(0)
	use := func(producer uint64, owner string) task.Code {
		d.clock, sequence = d.clock+second, sequence+1
		return d.do(&task.Enqueue{Producer: producer, Sequence: sequence, Owner: owner, Tasks: []task.NewTask{{Queue: "q"}}})[0].Code
	}
	mail, busy, idle := open(""), open("billing"), open("billing")
	same(t, "claiming a producer", use(mail, "mail"), task.OK)
	for i := range 20 {
		open("billing")
		same(t, "the flooding owner's busy producer", use(busy, "billing"), task.OK)
		if i%7 == 6 {
			d.reload()
		}
	}
	same(t, "the flooding owner's idle producer", use(idle, "billing"), task.UnknownProducer)
	same(t, "the other owner's producer", use(mail, "mail"), task.OK)
}
