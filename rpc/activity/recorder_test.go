package activity

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func wantText(t *testing.T, want string, got ...any) {
	t.Helper()
	if text := fmt.Sprint(got...); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

// ends returns the ends of the steps in seconds since the epoch of the tests.
func ends(a *pb.GetActivityResponse) (seconds []int64) {
	for _, at := range a.GetAt() {
		seconds = append(seconds, at.GetSeconds()-epoch)
	}
	return seconds
}

func TestSteps(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	c.enqueue("idle", "", 5)
	c.work("mail", "send", 3, 2*time.Second, task.OutcomeComplete)
	c.pass(10 * time.Second)
	c.work("mail", "send", 2, time.Second, task.OutcomeFailPermanent)
	c.pass(50 * time.Second)
	c.enqueue("idle", "", 1)

	a := m.get(&pb.GetActivityRequest{})
	wantText(t, "10 [10 20 30 40 50 60] [10 10 10 10 10 10]", a.GetStepSeconds(), ends(a), a.GetObservedSeconds())
	wantText(t, "[8 2 0 0 0 0] [3 0 0 0 0 0] [0 2 0 0 0 0] [0 2 0 0 0 0]",
		a.GetEnqueued(), a.GetCompleted(), a.GetFailedAttempts(), a.GetDeadLettered())
	wantText(t, "[5 5 5 5 5 5] [0 2 2 2 2 2] [10 20 30 40 50 60]", a.GetPending(), a.GetDeadLetter(), a.GetOldestPendingSeconds())
	if median := a.GetRanMedianSeconds()[0]; median < 1.75 || median > 2.25 {
		t.Errorf("the median is %g s, want 2 s", median)
	}
	a = m.get(&pb.GetActivityRequest{Seconds: day, IncludeCurrent: true})
	wantText(t, "60 [60 120] [60 4] [10 1] [5 5]", a.GetStepSeconds(), ends(a), a.GetObservedSeconds(), a.GetEnqueued(), a.GetPending())
	a = m.get(&pb.GetActivityRequest{Queue: "mail"})
	wantText(t, "60 [5] [0] [2] [5]", a.GetStepSeconds(), a.GetEnqueued(), a.GetPending(), a.GetDeadLetter(), a.GetEnded())
}

// TestUnobservedTimeIsOmitted checks that time without a leader or a running process is omitted instead of reported as zero.
func TestUnobservedTimeIsOmitted(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	c.pass(15 * time.Second)
	m.isolated = true
	c.pass(30 * time.Second)
	m.isolated = false
	c.pass(10 * time.Second)
	c.now = c.now.Add(time.Minute) // the process is suspended
	c.pass(10 * time.Second)
	a := m.get(&pb.GetActivityRequest{})
	wantText(t, "[10 20 50 60 120] [10 6 10 10 10]", ends(a), a.GetObservedSeconds())
}

func TestCleanRestartWithinAStep(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	for range 3 {
		c.enqueue("q", "", 7)
		c.pass(time.Second)
		m.stop()
		m.start(len(c.log))
	}
	m.wantEnqueued(21)
}

// TestReplayIsNotCountedTwice crashes with each possible checkpoint. Entries before the checkpoint are lost only if they were not saved.
func TestReplayIsNotCountedTwice(t *testing.T) {
	for checkpoint := range 9 {
		c := newCluster(t, 1)
		m := c.members[0]
		for range 8 { // two entries in each step; the last two are not saved
			c.pass(4 * time.Second)
			c.enqueue("q", "", 1)
			if len(c.log) < 8 {
				c.pass(time.Second)
			}
		}
		m.crash()
		m.start(checkpoint)
		m.wantEnqueued(uint64(8 - max(checkpoint-6, 0)))
	}
}

// TestLateEntries covers a follower whose clock is ahead, so that it applies entries of a step that it considers ended.
func TestLateEntries(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	m.config.Now = func() time.Time { return c.now.Add(25 * time.Second) }
	for range 30 {
		c.enqueue("q", "", 1)
		c.pass(time.Second)
	}
	wantText(t, "[10 10 10 0 0]", m.get(&pb.GetActivityRequest{}).GetEnqueued())
}

// TestMembersConverge takes down one member at a time in every way, and expects complete and identical histories.
func TestMembersConverge(t *testing.T) {
	for seed := range uint64(3) {
		random, c := rand.New(rand.NewPCG(seed, 0)), newCluster(t, 3)
		total := 0
		load := func() {
			for range 6 + random.IntN(5) {
				n, outcome := 1+random.IntN(5), []task.OutcomeKind{task.OutcomeComplete, task.OutcomeFailPermanent}[random.IntN(2)]
				took := time.Duration(2000+random.IntN(2000)) * time.Millisecond
				c.work(fmt.Sprint("q", random.IntN(3)), fmt.Sprint("k", random.IntN(3)), n, took, outcome)
				total += n
			}
		}
		for i := range 9 {
			m := c.members[i%3]
			switch random.IntN(4) {
			case 0:
				m.stop()
				load()
				m.start(m.applied)
			case 1:
				m.crash()
				load()
				m.start(random.IntN(m.applied + 1))
			case 2: // replaced by an empty member that receives a snapshot
				m.crash()
				os.Remove(m.path)
				load()
				m.start(len(c.log))
			case 3:
				m.isolated = true
				load()
				m.isolated = false
			}
			load()
			c.synchronize()
		}
		c.pass(20 * time.Second)
		c.synchronize()
		for _, m := range c.members {
			m.wantEnqueued(uint64(total))
			for _, tier := range tiers {
				req := &pb.GetActivityRequest{Seconds: float64(tier.span), IncludeCurrent: true, GroupBy: byKind}
				if got, want := m.get(req), c.members[0].get(req); !proto.Equal(got, want) {
					t.Errorf("seed %d: member %s has\n%v\nbut member 0 has\n%v", seed, m.id, got, want)
				}
			}
		}
	}
}

// TestHistoryIsRetainedForSevenDays checks retention, and that a new member receives a history that takes several responses.
func TestHistoryIsRetainedForSevenDays(t *testing.T) {
	c := newCluster(t, 2)
	m, joiner := c.members[0], c.members[1]
	joiner.crash()
	for i := range 100 {
		c.enqueue(fmt.Sprintf("%0100d", i), "", 1) // their backlog makes each step large
	}
	for range 8 * 6 {
		c.enqueue("q", "", 1)
		m.save(m.record())
		c.now = c.now.Add(4 * time.Hour)
	}
	c.pass(10 * time.Minute)
	wantText(t, "[0 5 42]", m.enqueued())
	if n := len(m.history.all()); n > 42+5+11+1+61 {
		t.Errorf("%d steps are retained", n)
	}
	joiner.start(len(c.log))
	c.synchronize()
	wantText(t, "[0 5 42]", joiner.enqueued())
	if got, want := ends(joiner.get(&pb.GetActivityRequest{})), ends(m.get(&pb.GetActivityRequest{})); len(got) != len(want) {
		t.Errorf("the new member has %d short steps, want %d", len(got), len(want))
	}
}
