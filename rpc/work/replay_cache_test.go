package work

import (
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

func noneEnded([]*response) []*response { return nil }

func cached(c *replayCache, session uint64, id string) bool {
	own, _ := c.acquire(session, id, false)
	c.release(own, nil, noneEnded)
	return len(own.previous) > 0
}

func TestReplayCacheIsBounded(t *testing.T) {
	for _, tc := range []struct{ sessions, payload, kept int }{{1, 0, maxSessionReplays}, {1, 1 << 20, 7}, {20, 1 << 20, 63}} {
		var c replayCache
		tasks, kept := []task.Leased{{Payload: make([]byte, tc.payload)}}, 0
		for i := range 200 {
			own, _ := c.acquire(uint64(i%tc.sessions), fmt.Sprint(i), false)
			c.release(own, tasks, noneEnded)
		}
		for i := range 200 {
			if cached(&c, uint64(i%tc.sessions), fmt.Sprint(i)) {
				kept++
			}
		}
		if kept != tc.kept || !cached(&c, uint64(199%tc.sessions), "199") || c.size() != kept*retainedBytes(&tasks[0]) {
			t.Errorf("%+v: kept %d responses, %d bytes", tc, kept, c.size())
		}
	}
}

func TestReplayCacheIgnoresResponsesOfEndedSessions(t *testing.T) {
	for _, sessions := range [][]uint64{nil, {1}} {
		var c replayCache
		own, _ := c.acquire(1, "a", false)
		c.forget(sessions)
		c.release(own, make([]task.Leased, 1), noneEnded)
		if cached(&c, 1, "a") || c.size() != 0 || len(c.sessions) != 0 {
			t.Errorf("forget(%v) left %d bytes of %d sessions", sessions, c.size(), len(c.sessions))
		}
	}
}

func TestResendSkipsPendingReleasesAndRestartsTheClock(t *testing.T) {
	var u unlisted
	now, refs := time.Now(), []task.LeaseRef{{ID: 1, Token: 1}, {ID: 2, Token: 2}}
	u.expire(refs[:1], now)
	u.expire(refs, now.Add(UnlistedFor))
	if kept := u.prepareResend([]task.Leased{{ID: 1, Token: 1}, {ID: 2, Token: 2}}); len(kept) != 1 || kept[0].Token != 2 {
		t.Errorf("resent %v", kept)
	}
	if lost := u.expire(refs[1:], now.Add(2*UnlistedFor)); len(lost) != 0 {
		t.Errorf("released %v right after it was resent", lost)
	}
}
