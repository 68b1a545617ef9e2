package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

const (
	// rescrubInterval is how often a damaged member checks whether the damage is still there. The
	// damaged record may have been deleted, or a snapshot may have replaced the file.
	rescrubInterval = 10 * time.Minute
	// minScrubPause is the shortest pause after a scrub. The pause lasts as long as the scrub did, so
	// that reads that keep failing cannot keep the disk busy.
	minScrubPause = time.Second
)

// scrubber verifies a member's files: periodically, to find the damage in data that nothing reads,
// and on request, to confirm or clear the member's damageMark.
type scrubber struct {
	node    *Node
	seconds prometheus.Histogram

	active  atomic.Bool               // a scrub is reading
	running longlock.Mutex            // held during a scrub
	last    atomic.Pointer[time.Time] // end of the last complete scrub; the zero time if none
}

func newScrubber(n *Node) *scrubber {
	s := &scrubber{node: n}
	s.last.Store(new(store.LastScrub(n.config.DataDir)))

	s.seconds = n.metrics.histogram("rowlock_scrub_seconds",
		"Duration of complete scrubs of this member's files.", transferSeconds())
	n.metrics.gauge("rowlock_scrub_last_timestamp_seconds",
		"Unix time at which this member last completed a scrub, or 0 if it never has.",
		func() float64 { return float64(max(s.last.Load().Unix(), 0)) })
	n.metrics.gauge("rowlock_scrub_running", "1 while this member is scrubbing its files.",
		func() float64 { return oneIf(s.active.Load()) })
	n.metrics.gauge("rowlock_damaged", "1 while this member's files have damage that a scrub has found.",
		func() float64 {
			damage := n.damage.current.Load()
			return oneIf(damage != nil && damage.Confirmed)
		})
	return s
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

// run scrubs whenever that is requested or due, until ctx is done.
func (s *scrubber) run(ctx context.Context) {
	n := s.node
	interval := vacuumCheckInterval
	if every := n.config.ScrubEvery; every > 0 {
		interval = min(interval, every)
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-n.damage.scrub:
		case <-tick.C:
			if !s.due() {
				continue
			}
		}

		began := time.Now()
		if err := n.Scrub(ctx); err != nil && ctx.Err() == nil {
			n.config.Logger.Warn("the scrub did not finish; retrying later", "error", err)
		}
		_ = sleep.For(ctx, max(time.Since(began), minScrubPause))
	}
}

// due reports whether a scrub should start although none was requested.
func (s *scrubber) due() bool {
	n := s.node
	if n.space.Low() != nil {
		return false
	}

	age := n.config.Now().Sub(*s.last.Load()).Abs() // the clock may have been ahead
	if damage := n.damage.current.Load(); damage != nil {
		return damage.Files == DamagedFiles{} || age >= rescrubInterval
	}

	every := n.config.ScrubEvery
	if every < 0 || age < every {
		return false
	}
	return every < vacuumSlot || vacuumTurn(n.servers(), identity.ServerID(n.identity), n.Now())
}

// Scrub verifies this member's files while it keeps running, and sets or clears its Damage. It
// returns an error only if it could not finish, as when disk space is low.
func (n *Node) Scrub(ctx context.Context) error {
	s := n.scrubber
	s.running.Lock()
	defer s.running.Unlock()

	began := time.Now()
	before := n.damage.current.Load()
	files, found, err := s.verify(ctx)
	if err != nil {
		return err
	}

	if found != nil {
		n.damage.confirm(found, files)
		n.config.Logger.Error("this member's files are damaged", "error", found, "manual_remedy", n.remedy())
	} else {
		n.damage.clear(before)
		n.config.Logger.Info("scrub passed", "after", time.Since(began))
	}

	now := n.config.Now()
	s.last.Store(&now)
	s.seconds.Observe(time.Since(began).Seconds())
	if err := store.SetLastScrub(n.config.DataDir, now); err != nil {
		n.config.Logger.Warn("cannot store the time of the scrub", "error", err)
	}
	return nil
}

// verify reads all files that the next start needs. It returns those that are damaged, with the
// first damage that it has found.
func (s *scrubber) verify(ctx context.Context) (files DamagedFiles, found, err error) {
	s.active.Store(true)
	defer s.active.Store(false)

	n := s.node
	options := store.ScrubOptions{Pacer: n.pacer, Abort: n.checkScrubSpace}
	checks := []struct {
		damaged *bool
		run     func() error
	}{
		{&files.State, func() error { return n.store.Scrub(ctx, options) }},
		{&files.Log, func() error { return n.log.Scrub(ctx, options) }},
		{&files.Votes, n.log.ScrubVotes},
		{&files.Identity, n.checkIdentityFile},
	}

	for _, check := range checks {
		err := cmp.Or(check.run(), ctx.Err())
		if err != nil && !store.IsDamage(err) {
			return files, nil, err
		}
		*check.damaged = err != nil
		found = cmp.Or(found, err)
	}
	return files, found, nil
}

// checkScrubSpace ends a scrub when disk space is low. The state file grows during a scrub, because
// it cannot reuse its free pages.
func (n *Node) checkScrubSpace() error {
	if n.space.Low() != nil {
		return fmt.Errorf("%w: too little is free for a scrub", ErrNoSpace)
	}
	return nil
}

// checkIdentityFile returns store.ErrCorrupt unless the identity file still names this member.
func (n *Node) checkIdentityFile() error {
	stored, ok, err := store.LoadIdentity(n.config.DataDir)
	intact := ok && identity.ServerID(stored) == identity.ServerID(n.identity)
	if intact || (err != nil && !errors.Is(err, store.ErrFormat)) {
		return err
	}
	return fmt.Errorf("%w: %s is missing or has been replaced",
		store.ErrCorrupt, store.Dir(n.config.DataDir).Identity())
}
