package work

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// TestLeaseListedTooLateIsRevoked checks that a worker that lists a lease after its release was proposed is told that it lost the lease.
// The release may not be applied yet, but another worker is about to run the task.
func TestLeaseListedTooLateIsRevoked(t *testing.T) {
	u, now := &unlisted{}, time.Now()
	ours, held := []task.LeaseRef{{ID: 1, Token: 7}, {ID: 2, Token: 8}}, []lease{{id: 1, token: 7}, {id: 2, token: 8}}
	if lost := u.expire(ours[:1], now); len(lost) != 0 || len(u.receivedTooLate(ours, held)) != 0 {
		t.Errorf("released at once: %v", lost)
	}
	if lost := u.expire(ours[:1], now.Add(UnlistedFor)); len(lost) != 1 {
		t.Errorf("to be released are %v, want one", lost)
	}
	for range 2 {
		if late := u.receivedTooLate(ours, held); len(late) != 1 || late[0].token != 7 {
			t.Errorf("listed too late are %v, want lease 7", late)
		}
	}
	if late := u.receivedTooLate(ours[1:], held); len(late) != 0 || len(u.releasing) != 0 {
		t.Errorf("once it has been released, it is remembered: %v", late)
	}
}

func TestUnlistedLeaseExpiresAfterTheClockIsSetBack(t *testing.T) {
	var u unlisted
	missing, now := []task.LeaseRef{{ID: 1, Token: 7}}, time.Unix(1e9, 0)
	u.expire(missing, now.Add(48*time.Hour))
	u.expire(missing, now)
	if lost := u.expire(missing, now.Add(UnlistedFor)); len(lost) != 1 {
		t.Errorf("lost leases: got %v, want %v", lost, missing)
	}
}
