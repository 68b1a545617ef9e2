package clock

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	month = 30 * 24 * time.Hour
	// A voter with this offset does not respond.
	down = time.Duration(1)
)

// voters simulates the clocks of a cluster, as seen by one member.
type voters struct {
	*Agreement
	t       *testing.T
	offsets []time.Duration // from the real time; the first is the member's own
	standby bool
}

// newVoters starts a member whose state is a day old.
func newVoters(t *testing.T, offsets ...time.Duration) *voters {
	v := &voters{t: t, offsets: offsets}
	state := time.Now().Add(-24 * time.Hour).UnixMicro()
	v.Agreement = NewAgreement("0", func() time.Time { return time.Now().Add(v.offsets[0]) }, func() task.Time { return state },
		func() bool { return len(v.offsets) == 1 })
	return v
}

// run polls the voters every second for d.
func (v *voters) run(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second) // fixed wait: simulated time
		var ids []string
		for i := range v.offsets {
			if i > 0 || !v.standby {
				ids = append(ids, strconv.Itoa(i))
			}
		}
		for i, offset := range v.offsets {
			v.Measure(strconv.Itoa(i), func() (time.Time, bool) {
				return time.Now().Add(offset), offset != down
			})
			v.Update(ids) // as a member does after each response
		}
	}
}

// expect checks the verdict, and the offset of the estimate from the real time.
func (v *voters) expect(verdict Verdict, offset time.Duration) {
	v.t.Helper()
	if got, _ := v.Judge(); got != verdict || (time.Until(v.Now())-offset).Abs() > 10*time.Second {
		v.t.Fatalf("clocks %v: got verdict %d and offset %s, want %d and %s", v.offsets, got, time.Until(v.Now()), verdict, offset)
	}
}

// TestMajorityDecidesTime checks each set of clocks twice: as the clocks of a member that starts with a day-old state, and as a change
// while the member runs.
func TestMajorityDecidesTime(t *testing.T) {
	const state = -24 * time.Hour
	type offsets = []time.Duration
	for name, x := range map[string]struct {
		clocks           offsets
		standby          bool
		verdict          Verdict
		starting, change time.Duration
	}{
		"own clock ahead":            {clocks: offsets{month, 0, 0}, verdict: Wrong},
		"own clock behind":           {clocks: offsets{-month, 0, 0}, verdict: Wrong},
		"another clock ahead":        {clocks: offsets{0, month, 0}, verdict: Right},
		"another clock behind":       {clocks: offsets{0, -month, 0}, verdict: Right},
		"within the tolerance":       {clocks: offsets{4 * time.Second, 0, 0}, verdict: Right},
		"two of five ahead":          {clocks: offsets{month, month, 0, 0, 0}, verdict: Wrong},
		"half of four ahead":         {clocks: offsets{month, month, 0, 0}, verdict: Disputed},
		"one of two ahead":           {clocks: offsets{month, 0}, verdict: Disputed},
		"one of two behind":          {clocks: offsets{-month, 0}, verdict: Disputed, starting: state},
		"one ahead and one down":     {clocks: offsets{month, 0, down}, verdict: Disputed},
		"two different wrong clocks": {clocks: offsets{0, month, 2 * month}, verdict: Disputed},
		"all others ahead":           {clocks: offsets{0, month, month}, verdict: Wrong, starting: month, change: month},
		"majority down":              {clocks: offsets{month, down, down}, verdict: Unknown, starting: state},
		"all ahead":                  {clocks: offsets{month, month, month}, verdict: Right, starting: month, change: month},
		"all set back":               {clocks: offsets{-month, -month, -month}, verdict: Right, starting: -month, change: -month},
		"standby ahead":              {clocks: offsets{month, 0}, standby: true, verdict: Wrong},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newVoters(t, x.clocks...)
				v.standby = x.standby
				v.run(5 * time.Second)
				v.expect(x.verdict, x.starting)

				v = newVoters(t, make(offsets, len(x.clocks))...)
				v.standby = x.standby
				v.run(time.Second)
				v.offsets = x.clocks
				v.run(10 * time.Minute)
				v.expect(x.verdict, x.change)
			})
		})
	}
}

// TestSuccessiveWrongClocksAreNoMajority has a clock go wrong just after another was corrected, whose last reading still counts.
func TestSuccessiveWrongClocksAreNoMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVoters(t, 0, month, 0)
		v.run(5 * time.Second)
		v.offsets = []time.Duration{month, 0, 0}
		v.Update([]string{"0", "1", "2"})
		if ahead := time.Until(v.Now()); ahead > Tolerance {
			t.Errorf("the estimate is %s ahead, want 0", ahead)
		}
		v.run(5 * time.Second)
		v.expect(Wrong, 0)
	})
}

func TestOnlyVoterFollowsItsClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVoters(t, -12*month) // the machine boots without the time
		for _, offset := range []time.Duration{0, 10 * time.Minute, month, -month, 0} {
			v.run(time.Second)
			v.offsets[0] = offset
			v.expect(Right, offset)
		}
		v.run(time.Second)
		v.offsets = []time.Duration{month, 0} // a second voter has just joined
		v.expect(Right, 0)
	})
}

// TestSlowResponseIsNoWrongClock checks that the time that a response takes neither moves the estimate nor counts against a clock.
func TestSlowResponseIsNoWrongClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVoters(t, 0, 0)
		v.run(time.Second)
		v.Measure("1", func() (time.Time, bool) {
			defer time.Sleep(time.Minute) // fixed wait: simulates a frozen process
			return time.Now(), true
		})
		v.Update([]string{"0", "1"})
		v.expect(Right, 0)
	})
}

// TestClocksThatJumpTogetherAreNotWrong covers machines that wake up. The leader would otherwise transfer leadership.
func TestClocksThatJumpTogetherAreNotWrong(t *testing.T) {
	for _, jump := range []time.Duration{time.Minute, -time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			v := newVoters(t, 0, 0, 0)
			v.run(time.Second)
			v.offsets = []time.Duration{jump, jump, jump}
			v.expect(Unknown, 0)
			v.run(2 * time.Second)
			v.expect(Right, jump)
			v.offsets[0] = 0
			v.run(time.Second)
			v.expect(Wrong, jump)
		})
	}
}
