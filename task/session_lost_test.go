package task_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// loseSession opens a session, and lets it expire after the given time.
func (d *direct) loseSession(open *task.OpenSession, after task.Duration) {
	id := uint64(d.do(open)[0].Items[0].ID)
	d.clock += after
	d.do(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: id}}})
}

func TestLostSessionsAreLimitedInBytes(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	labels := []task.Label{{Key: "k", Value: strings.Repeat("v", 500<<10)}}
	for i := range 6 {
		d.loseSession(&task.OpenSession{Worker: fmt.Sprint("w", i), Labels: labels}, 0)
		if i == 2 {
			d.reload() // so that the oldest are deleted from the state file too
		}
	}
	d.reload()

	var names []string
	for lost := range d.view().LostSessions() {
		names = append(names, lost.Worker)
	}
	same(t, "lost workers", names, []string{"w5", "w4", "w3", "w2"})
}

func TestSessionWithShortTTLWasLastSeenOneTTLAgo(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.loseSession(&task.OpenSession{Worker: "w", TTL: second}, hour)
	lost := slices.Collect(d.view().LostSessions())[0]
	same(t, "silence", lost.LostAt-lost.SeenAt, second)
}

func TestRewindTimeCorrectsLostSessions(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.leap(lead)
	d.loseSession(&task.OpenSession{Worker: "w"}, 0)
	d.rewindTo(start)
	d.reload()
	lost := slices.Collect(d.view().LostSessions())[0]
	same(t, "times", []task.Time{lost.OpenedAt, lost.SeenAt, lost.LostAt}, []task.Time{start, start, start})
}
