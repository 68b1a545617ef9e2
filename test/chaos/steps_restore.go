package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

// coverTimeout limits the wait for the archive to cover a restore point. It allows for members that have just been killed.
const coverTimeout = 20 * time.Second

// chooseRestorePoint chooses a restore point in the current timeline and waits until the archive covers it. It returns false on a timeout.
func (r *run) chooseRestorePoint(random *rand.Rand) (time.Time, bool) {
	ago := upTo(random, 6*time.Second)
	if random.IntN(4) == 0 {
		ago += 15 * time.Second
	}
	at := time.Now().Add(-ago)
	if earliest := r.resumed.Add(2 * clockSlack); at.Before(earliest) {
		at = earliest // earlier times belong to another timeline
	}
	err := until(r.ctx, coverTimeout, func(ctx context.Context) bool {
		from, to, err := r.coverage(ctx)
		if err != nil {
			return false
		}
		if from.After(r.resumed) && at.Before(from.Add(clockSlack)) {
			at = from.Add(clockSlack) // times before the newest covered span cannot be restored
		}
		return to.After(at) && !from.After(at)
	})
	if err != nil {
		r.say("%s isn't covered: nothing is restored", at.Format(timeFormat))
		r.tally.add("restore points not archived in time")
	}
	return at, err == nil
}

// coverage returns the newest span of time that the archive covers.
func (r *run) coverage(ctx context.Context) (from, to time.Time, err error) {
	dest, err := bucket.OpenDir(r.dest)
	if err != nil {
		return from, to, err
	}
	spans, err := logarchive.Spans(ctx, dest, "", archive.Keys{})
	if err != nil || len(spans) == 0 {
		return from, to, errors.Join(err, errors.New("the archive covers nothing"))
	}
	last := spans[len(spans)-1]
	return last.From.Time, last.To.Time, nil
}

// restoreSecondCluster restores an earlier state into new data directories, starts a second cluster on them, and audits that cluster.
func (r *run) restoreSecondCluster(random *rand.Rand) error {
	at, ok := r.chooseRestorePoint(random)
	if !ok {
		return errNotInjected
	}
	second, err := r.cluster.Restore(r.ctx, at)
	if err != nil {
		return err
	}
	return errors.Join(r.auditSecondCluster(second, at), second.Close())
}

func (r *run) auditSecondCluster(second Cluster, at time.Time) error {
	g, err := r.connect(second)
	if err != nil {
		return err
	}
	defer g.disconnect()
	if err := g.Start(r.ctx); err != nil {
		return err
	}
	if err := g.awaitHealthy(r.ctx); err != nil {
		return err
	}
	c, err := client.New(client.Config{Addrs: g.Addrs(), Dial: g.Dial})
	if err != nil {
		return err
	}
	defer c.Close()
	r.tally.add("second clusters restored")
	return r.auditAt(r.ctx, c, at)
}

// restoreCluster restores an earlier state into the running cluster, possibly during a fault, audits it, and resumes the cluster.
func (r *run) restoreCluster(random *rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	at, ok := r.chooseRestorePoint(random)
	if !ok {
		return nil
	}
	t := newTrouble(random)
	killAgain, victim, gap := random.IntN(2) == 0, random.IntN(size), upTo(random, 1500*time.Millisecond)
	began := time.Now()
	r.restoring.Store(true)
	defer r.restoring.Store(false)
	var a commandResult
	r.say("restore to %s %s", at.Format(timeFormat), t)
	err := r.during(t, func() (err error) {
		a, err = r.processes.command(r.ctx, 0, "backup", "restore", "--from", r.dest, "--to-time", at.UTC().Format(time.RFC3339Nano), "--yes", "-o", "json")
		return err
	})
	if err != nil {
		return err
	}
	r.say("restore: %d %s", a.code, strings.TrimSpace(a.stderr))
	if err := r.rebuildIfImageLost(t); err != nil {
		return err
	}
	s, came, err := r.outcome(a)
	if err != nil || !came {
		return err
	}
	r.tally.add("restores that took effect")
	r.ledger.restore(at, s.SuspendedSince)
	if err := r.auditRestore(r.ctx); err != nil {
		return err
	}
	api := rowlockv1.NewWorkerServiceClient(r.client.Conn())
	for _, kept := range r.ledger.takeHeld(began) {
		r.checkStaleOutcome(r.ctx, api, kept)
	}
	if killAgain {
		pause(r.ctx, gap)
		r.say("kill -9 %s while the cluster is suspended", name(victim))
		if err := r.cluster.Kill(victim); err != nil {
			return err
		}
		if err := r.cluster.Start(r.ctx, victim); err != nil {
			return err
		}
	}
	return r.resume()
}

// rejoinTimeout limits the wait for a member that was wiped during a restore to rejoin or to fail on the restore entry.
const rejoinTimeout = 20 * time.Second

// rebuildIfImageLost handles a member that was wiped during a restore and exited because it lost the restore's file. It rebuilds the member, as
// docs/runbook/restore.md advises.
func (r *run) rebuildIfImageLost(t trouble) error {
	if t.kind != wiped {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, rejoinTimeout)
	defer cancel()
	if r.cluster.awaitHealthy(ctx) == nil {
		return nil
	}
	n := r.processes.Node(t.member)
	if end := exitError(n); end == nil || !strings.Contains(end.Error(), raftfsm.ErrNoImage.Error()) {
		return nil // later checks report any other problem
	}
	r.tally.add("members that had lost the file of a restore")
	r.processes.expectExit(t.member)
	return r.rebuildNow(t.member)
}

// outcome reports whether a restore took effect, which the command's result cannot always tell. It waits until all members agree on the
// timeline, and checks that a successful command started a new one.
func (r *run) outcome(a commandResult) (s status, came bool, err error) {
	if a.code == failed {
		return s, false, fmt.Errorf("restore: exit code %d: %s", a.code, a.stderr)
	}
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return s, false, err
	}
	err = until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
		for i := range size {
			of, err := r.processes.status(ctx, i)
			if err != nil || i > 0 && (of.Timeline != s.Timeline || of.SuspendedSince != s.SuspendedSince) {
				return false
			}
			s = of
		}
		return true
	})
	if err != nil {
		return s, false, fmt.Errorf("the members do not agree on a timeline: %w; the last one's is %+v", err, s)
	}
	came = !r.timelines[s.Timeline.ID] && !s.SuspendedSince.IsZero()
	if a.code == 0 && !came {
		return s, false, fmt.Errorf("the restore has succeeded, and the cluster is not suspended in a new timeline: %+v", s)
	}
	r.timelines[s.Timeline.ID] = true
	return s, came, nil
}

// resume resumes the restored cluster.
func (r *run) resume() error {
	err := until(r.ctx, recoveryTimeout, func(ctx context.Context) bool {
		a, err := r.processes.command(ctx, 0, "cluster", "resume", "--yes")
		return err == nil && a.code == 0
	})
	if err != nil {
		return fmt.Errorf("the cluster can't be resumed: %w", err)
	}
	r.resumed = time.Now()
	r.say("resumed")
	return nil
}
