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
