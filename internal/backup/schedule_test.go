package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// member is a Schedule whose leadership the test controls.
type member struct {
	*Schedule
	registry *prometheus.Registry
	leads    atomic.Bool
}

// clock is a fake clock that the members' schedules share.
type clock struct{ at atomic.Int64 }

func (c *clock) now() time.Time          { return time.Unix(c.at.Load(), 0) }
func (c *clock) advance(d time.Duration) { c.at.Add(int64(d / time.Second)) }

func newMember(t *testing.T, n *raftfsm.Node, b bucket.Bucket, c *clock) *member {
	m := &member{registry: prometheus.NewRegistry()}
	m.Schedule = &Schedule{
		Source: source(n), To: b, ClusterID: func() string { return n.Status().ClusterID }, Leads: m.leads.Load, Every: 24 * time.Hour,
		Policy: Policy{Daily: 2}, TempDir: t.TempDir(), Now: c.now, Logger: slog.New(slog.DiscardHandler),
	}
	must(t, m.Register(m.registry))
	m.leads.Store(true)
	return m
}

// value returns the value of a metric, and whether it is exported.
func (m *member) value(t *testing.T, name string) (v float64, ok bool) {
	t.Helper()
	families, err := m.registry.Gather()
	must(t, err)
	for _, f := range families {
		if f.GetName() == name {
			for _, x := range f.GetMetric() {
				v += x.GetGauge().GetValue() + x.GetCounter().GetValue()
			}
			return v, true
		}
	}
	return 0, false
}

func saves(t *testing.T, b bucket.Bucket) []Entry {
	t.Helper()
	list, err := List(t.Context(), b, "", archive.Keys{})
	must(t, err)
	return list
}

// TestScheduleWaitsForTheLogToStart checks that the schedule adopts the archiver's backup, and saves none before or after it.
func TestScheduleWaitsForTheLogToStart(t *testing.T) {
	n, b, c := startNode(t), directory(t), &clock{}
	c.at.Store(time.Now().Unix())
	m, starting := newMember(t, n, b, c), true
	m.LogStarting = func() bool { return starting }
	m.poll(t.Context())
	if list := saves(t, b); len(list) > 0 || m.Status().Checked {
		t.Fatalf("got %d backups and %+v before the log has started", len(list), m.Status())
	}
	first, err := Save(t.Context(), source(n), b, SaveOptions{Now: c.now})
	must(t, err)
	enqueue(t, n, "mail", 1)
	starting = false
	m.poll(t.Context())
	if list := saves(t, b); len(list) != 1 || list[0].Name != first.Name || list[0].Verified.IsZero() {
		t.Errorf("got %+v, want only %s, verified", list, first.Name)
	}
}

// TestScheduleBacksUpDailyAcrossLeaders checks that one backup is taken per day regardless of leader changes, that each is verified, and
// that old ones are pruned.
func TestScheduleBacksUpDailyAcrossLeaders(t *testing.T) {
	n := startNode(t)
	b, c := directory(t), &clock{}
	c.at.Store(time.Now().Unix())
	one, two := newMember(t, n, b, c), newMember(t, n, b, c)
	two.leads.Store(false)
	step := func() {
		t.Helper()
		enqueue(t, n, "mail", 1)
		one.poll(t.Context())
		two.poll(t.Context())
	}
	step()
	step() // no backup is due
	if list := saves(t, b); len(list) != 1 || !list[0].Good() || list[0].Verified.IsZero() {
		t.Fatalf("%+v", list)
	}
	one.leads.Store(false)
	two.leads.Store(true)
	c.advance(23 * time.Hour)
	step() // the new leader finds the existing backup
	if list := saves(t, b); len(list) != 1 {
		t.Fatalf("got %d backups after a leader change, want 1", len(list))
	}
	if _, ok := one.value(t, "rowlock_backup_last_success_timestamp_seconds"); ok {
		t.Error("a follower exports the backup metrics")
	}
	c.advance(2 * time.Hour)
	step()
	list := saves(t, b)
	if len(list) != 2 {
		t.Fatalf("got %d backups after a day, want 2", len(list))
	}
	for _, name := range []string{"rowlock_backup_last_success_timestamp_seconds", "rowlock_backup_last_verified_timestamp_seconds"} {
		if v, _ := two.value(t, name); v != unix(list[1].At()) {
			t.Errorf("%s is %v, want %v", name, v, unix(list[1].At()))
		}
	}
	c.advance(25 * time.Hour)
	step()
	if list = saves(t, b); len(list) != 2 || list[0].Index == 0 {
		t.Errorf("got %d backups after two days, want 2", len(list))
	}
}

// gone is a bucket whose Put fails with err, if that is set.
type gone struct {
	bucket.Bucket
	err error
}

func (g *gone) Put(ctx context.Context, name string, r io.Reader) (int64, error) {
	if g.err != nil {
		return 0, g.err
	}
	return g.Bucket.Put(ctx, name, r)
}

// TestScheduleLeavesOtherHistoryAlone checks that nothing is saved or pruned at a destination that belongs to another history, and that a
// metric reports this.
func TestScheduleLeavesOtherHistoryAlone(t *testing.T) {
	n := startNode(t)
	b, c := directory(t), &clock{}
	c.at.Store(time.Now().Unix())
	m := newMember(t, n, b, c)
	var refusal error
	m.SameHistory = func(context.Context, bucket.Bucket, archive.Keys) error { return refusal }
	m.poll(t.Context())
	before := saves(t, b)
	refusal = raftfsm.ErrOtherHistory // changes after the destination was listed
	enqueue(t, n, "mail", 1)
	m.Policy = Policy{Last: 1}
	m.pruneDue = true
	for range 3 {
		c.advance(25 * time.Hour)
		m.poll(t.Context())
	}
	if err := m.prune(t.Context()); !errors.Is(err, raftfsm.ErrOtherHistory) {
		t.Errorf("prune: %v", err)
	}
	if after := saves(t, b); len(after) != 1 || after[0].Name != before[0].Name {
		t.Errorf("got %d backups at another history's destination, want only the original", len(after))
	}
	if v, _ := m.value(t, "rowlock_backup_other_history"); v != 1 {
		t.Error("rowlock_backup_other_history is not 1")
	}
	refusal = nil
	c.advance(25 * time.Hour)
	m.poll(t.Context())
	if v, _ := m.value(t, "rowlock_backup_other_history"); v != 0 || len(saves(t, b)) != 1 || saves(t, b)[0].Name == before[0].Name {
		t.Errorf("got %d backups after the conflict ended, want 1 new backup and no conflict metric", len(saves(t, b)))
	}
}

// TestScheduleRetriesAfterFailure checks that a failure is counted and retried after a delay.
func TestScheduleRetriesAfterFailure(t *testing.T) {
	n := startNode(t)
	c := &clock{}
	c.at.Store(time.Now().Unix())
	g := &gone{Bucket: directory(t), err: errors.New("gone")}
	m := newMember(t, n, g, c)
	m.poll(t.Context())
	m.poll(t.Context())
	if v, _ := m.value(t, "rowlock_backup_failures_total"); v != 1 {
		t.Errorf("%v failures", v)
	}
	g.err = nil
	c.advance(retryAfter + time.Second)
	m.poll(t.Context())
	if list := saves(t, g); len(list) != 1 {
		t.Errorf("%d backups", len(list))
	}
	// A backup that the members do not agree on also counts as a failure.
	m.Source = func(ctx context.Context) (*State, error) {
		s, err := source(n)(ctx)
		if err == nil {
			s.Verdict = func(context.Context) (*archive.Agreed, string, error) { return nil, "nobody answers", nil }
		}
		return s, err
	}
	enqueue(t, n, "mail", 1)
	c.advance(25 * time.Hour)
	m.poll(t.Context())
	if v, _ := m.value(t, "rowlock_backup_failures_total"); v != 2 {
		t.Errorf("%v failures", v)
	}
}

// TestScheduleAbortsOnLeadershipLoss checks that a member abandons its backup when it loses leadership, without counting a failure.
func TestScheduleAbortsOnLeadershipLoss(t *testing.T) {
	n := startNode(t)
	c := &clock{}
	c.at.Store(time.Now().Unix())
	b := directory(t)
	m := newMember(t, n, b, c)
	m.Source = func(ctx context.Context) (*State, error) {
		m.leads.Store(false)
		<-ctx.Done() // simulates a large state
		return nil, ctx.Err()
	}
	m.poll(t.Context())
	if v, _ := m.value(t, "rowlock_backup_failures_total"); v != 0 {
		t.Errorf("%v failures", v)
	}
	if list := saves(t, b); len(list) != 0 {
		t.Errorf("%+v", list)
	}
}

// archiving returns a member that expects its log to be archived at the backup destination. The test does the archiving.
func archiving(t *testing.T) (*member, *raftfsm.Node, *shelf, *clock) {
	t.Helper()
	s, c := &shelf{Bucket: directory(t), t: t}, &clock{}
	c.at.Store(time.Now().Unix())
	n := startNode(t)
	m := newMember(t, n, s, c)
	m.Log = true
	m.registry = prometheus.NewRegistry()
	must(t, m.Register(m.registry))
	enqueue(t, n, "mail", 1)
	return m, n, s, c
}

// archive archives the log after the given index, and returns the last archived index.
func (s *shelf) archive(n *raftfsm.Node, behind uint64) uint64 {
	s.t.Helper()
	all, err := n.ReadIndex(s.t.Context())
	must(s.t, err)
	must(s.t, n.AwaitApplied(s.t.Context(), all))
	b, err := logarchive.NewBatch(logarchive.Link{Index: behind}, archive.Options{})
	must(s.t, err)
	last, err := n.ReadLog(behind, 1<<20, b.Add)
	must(s.t, err)
	object, m, err := b.Seal(archive.Manifest{ClusterID: n.Status().ClusterID, Timeline: archive.Timeline0, Created: time.Now()})
	must(s.t, err)
	_, err = s.Put(s.t.Context(), m.Name().String(), bytes.NewReader(object))
	must(s.t, err)
	return last
}

// TestScheduleVerifiesLogBeforePruning checks that the log up to each backup is replayed once it is archived, and that old backups are
// pruned only afterwards.
func TestScheduleVerifiesLogBeforePruning(t *testing.T) {
	m, n, s, c := archiving(t)
	proved := func() float64 {
		v, _ := m.value(t, "rowlock_backup_log_verified_timestamp_seconds")
		return v
	}
	m.poll(t.Context())
	if v := proved(); v != 0 || !m.logCheckDue {
		t.Fatalf("the log is verified up to %v before it is archived, want 0", v)
	}
	enqueue(t, n, "mail", 1)
	end := s.archive(n, s.line().Fulls[0].Index)
	m.poll(t.Context()) // the next check of the log is not due yet
	if proved() != 0 {
		t.Error("the log was verified before the next check was due")
	}
	c.advance(logPause)
	m.poll(t.Context())
	first := proved()
	if first == 0 || m.logCheckDue {
		t.Fatalf("the log is verified up to %v", first)
	}
	other := newMember(t, n, s, c)
	other.Log, other.metrics.archivesLog = true, true
	must(t, other.refresh(t.Context()))
	if v, _ := other.value(t, "rowlock_backup_log_verified_timestamp_seconds"); v != first {
		t.Errorf("the next leader reports the log as verified up to %v, want %v", v, first)
	}
	enqueue(t, n, "mail", 5)
	m.Policy = Policy{Last: 1}
	c.advance(25 * time.Hour)
	m.poll(t.Context())
	if n := len(s.line().Fulls); n != 2 {
		t.Fatalf("got %d full backups before the log is verified, want 2", n)
	}
	s.archive(n, end)
	c.advance(firstLogPause)
	m.poll(t.Context())
	if v, _ := m.value(t, "rowlock_backup_failures_total"); proved() <= first || v != 0 || len(s.line().Fulls) != 1 {
		t.Errorf("verified up to %v (previously %v) with %v failures and %d full backups, want progress, 0 and 1",
			proved(), first, v, len(s.line().Fulls))
	}
}

// TestScheduleReportsLogGap checks that missing entries between two backups count as one failure and prevent pruning.
func TestScheduleReportsLogGap(t *testing.T) {
	m, n, s, c := archiving(t)
	m.poll(t.Context())
	enqueue(t, n, "mail", 1)
	end := s.archive(n, s.line().Fulls[0].Index)
	enqueue(t, n, "mail", 1)
	enqueue(t, n, "mail", 1)
	m.Policy = Policy{Last: 1}
	c.advance(25 * time.Hour)
	m.poll(t.Context())
	s.archive(n, end+1)
	for range 3 {
		c.advance(retryAfter + time.Second)
		m.poll(t.Context())
	}
	if v, _ := m.value(t, "rowlock_backup_failures_total"); v != 1 {
		t.Errorf("%v failures", v)
	}
	if v, _ := m.value(t, "rowlock_backup_log_verified_timestamp_seconds"); v != 0 {
		t.Errorf("the log is verified up to %v", v)
	}
	if n := len(s.line().Fulls); n != 2 {
		t.Errorf("got %d full backups, want 2", n)
	}
}

// TestScheduleVerifiesExistingBackup checks that a new leader verifies a backup that its predecessor saved but did not verify.
func TestScheduleVerifiesExistingBackup(t *testing.T) {
	n := startNode(t)
	b, c := directory(t), &clock{}
	c.at.Store(time.Now().Unix())
	enqueue(t, n, "mail", 1)
	_, err := Save(t.Context(), source(n), b, SaveOptions{Now: c.now})
	must(t, err)
	m := newMember(t, n, b, c)
	m.poll(t.Context())
	if list := saves(t, b); len(list) != 1 || list[0].Verified.IsZero() {
		t.Errorf("%+v", list)
	}
	if v, _ := m.value(t, "rowlock_backup_last_verified_timestamp_seconds"); v == 0 {
		t.Error("the metrics do not report the backup as verified")
	}
}

// TestUndecryptableBackupIsNotReportedVerified checks that a backup that the member cannot decrypt counts as saved, but as verified only
// after another process marks it.
func TestUndecryptableBackupIsNotReportedVerified(t *testing.T) {
	n := startNode(t)
	c := &clock{}
	c.at.Store(time.Now().Unix())
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	for _, readable := range []bool{false, true} {
		m := newMember(t, n, directory(t), c)
		m.Archive.Recipients = []age.Recipient{identity.Recipient()}
		if readable {
			m.Keys.Identities = []age.Identity{identity}
		}
		m.registry = prometheus.NewRegistry()
		must(t, m.Register(m.registry))
		m.poll(t.Context())
		if v, _ := m.value(t, "rowlock_backup_last_success_timestamp_seconds"); v == 0 {
			t.Error("there is no backup")
		}
		if v, _ := m.value(t, "rowlock_backup_last_verified_timestamp_seconds"); (v != 0) != readable {
			t.Errorf("readable %t: verified at %v", readable, v)
		}
		if v, ok := m.value(t, "rowlock_backup_trial_restores"); !ok || (v == 1) != readable {
			t.Errorf("readable %t: trial restores %v", readable, v)
		}
		if readable {
			continue
		}
		e := saves(t, m.To)[0]
		must(t, Mark(t.Context(), m.To, e.Name, e.Manifest, c.now())) // as a host that has the key would
		c.advance(refreshInterval)
		m.poll(t.Context())
		if v, _ := m.value(t, "rowlock_backup_last_verified_timestamp_seconds"); v == 0 {
			t.Error("a verification by another process is not reported after a refresh")
		}
	}
}
