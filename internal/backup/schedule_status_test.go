package backup

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// sharedFailure stands for the replicated state, and counts its changes.
type sharedFailure struct {
	Failure
	writes int
}

func (s *sharedFailure) Load() Failure { return s.Failure }

func (s *sharedFailure) Store(_ context.Context, f Failure) error {
	s.Failure = f
	s.writes++
	return nil
}

// TestFailureOutlivesLeader checks that a new leader reports the failure and the last backup of its predecessor, although it cannot read
// the destination, and that only changes are replicated.
func TestFailureOutlivesLeader(t *testing.T) {
	t.Parallel()
	n, b, c, shared := startNode(t), directory(t), &clock{}, &sharedFailure{}
	c.at.Store(time.Now().Unix())
	one, two := newMember(t, n, b, c), newMember(t, n, b, c)
	one.Failures, two.Failures = shared, shared
	enqueue(t, n, "mail", 1)
	one.poll(t.Context())
	good := one.Status()
	if !good.Checked || good.Last.IsZero() || good.Failure.String() != "" || shared.writes != 0 {
		t.Fatalf("after a backup: got %+v and %d writes, want a backup and no writes", good, shared.writes)
	}

	dir, away := strings.TrimPrefix(b.String(), "file://"), filepath.Join(t.TempDir(), "away")
	must(t, os.Rename(dir, away))
	must(t, os.WriteFile(dir, nil, 0o600))
	c.advance(25 * time.Hour)
	since := c.now()
	one.poll(t.Context())
	for _, when := range []string{"before", "after"} {
		st := two.Status()
		if !strings.Contains(st.Failure.String(), "not a directory") || !st.Failure.Since.Equal(since) || !st.Last.Equal(good.Last) {
			t.Errorf("%s the next leader's attempt: got %+v, want a failure since %v and the backup of %v", when, st, since, good.Last)
		}
		c.advance(time.Hour)
		two.poll(t.Context())
	}
	if shared.Damaged {
		t.Error("a missing destination counts as a damaged file")
	}
	const metric = "rowlock_backup_last_success_timestamp_seconds"
	if got, _ := two.value(t, metric); got != unix(good.Last) {
		t.Errorf("the next leader's %s is %v, want %v", metric, got, unix(good.Last))
	}
	two.leads.Store(false)
	two.poll(t.Context())
	if got, ok := two.value(t, metric); ok {
		t.Errorf("a follower's %s is %v, want none", metric, got)
	}
	two.leads.Store(true)

	must(t, os.Remove(dir))
	must(t, os.Rename(away, dir))
	c.advance(time.Hour)
	enqueue(t, n, "mail", 1)
	two.poll(t.Context())
	if st := two.Status(); st.Failure.String() != "" || shared.Step != "" || !st.Last.After(good.Last) {
		t.Errorf("after the repair: got %+v and the stored failure %q, want a new backup and no failure", st, shared.Failure)
	}
}

func TestFailureSaysThatAFileIsDamaged(t *testing.T) {
	m, n, s, c := archiving(t)
	shared := &sharedFailure{}
	m.Failures = shared
	m.poll(t.Context())
	enqueue(t, n, "mail", 20)
	s.archive(n, s.line().Fulls[0].Index)
	flip(s, s.line().Segments[0].Name)
	c.advance(logPause)
	m.poll(t.Context())
	if !m.Status().Failure.Damaged || !shared.Damaged {
		t.Errorf("got %#v and stored %#v, want both to be damaged", m.Status().Failure, shared.Failure)
	}
}
