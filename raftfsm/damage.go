package raftfsm

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

// Damage describes a member whose files differ from what it has written. The member keeps running
// and voting, but avoids leadership.
type Damage struct {
	// Problem is the error that revealed the damage.
	Problem string
	// Confirmed reports that a scrub has found the damage. Until then, only a read has.
	Confirmed bool
	// Files are the damaged files. They are known only on the member itself, once it has completed a
	// scrub since its start.
	Files DamagedFiles
	// Remedy says what an operator should do, or what self-repair is doing.
	Remedy string
}

// DamagedFiles says which of a member's files are damaged.
type DamagedFiles struct{ State, Log, Votes, Identity bool }

// String describes the damage and its remedy.
func (d *Damage) String() string {
	text := fmt.Sprintf("%s (%s): %s", d.summary(), d.Problem, d.Remedy)
	return strings.ReplaceAll(text, "; ", ", ") // a semicolon separates a member's problems
}

func (d *Damage) summary() string {
	if d.Confirmed {
		return "its files are damaged"
	}
	return "its files may be damaged"
}

// damageMark holds a member's Damage. A read that finds damage sets the mark and requests a scrub,
// which confirms or clears it.
//
// Invariant: only a scrub that began after the mark was set can clear it. An earlier one may have
// passed the place before it was damaged.
type damageMark struct {
	dir    string
	logger *slog.Logger

	current    atomic.Pointer[Damage]    // without its Remedy; nil if the files are believed to be intact
	repair     atomic.Pointer[string]    // see Node.ReportRepair
	repairedAt atomic.Pointer[time.Time] // see Condition.RepairedAt
	scrub      chan struct{}             // requests a scrub
	marked     chan struct{}             // wakes leaderHealth
}

// newDamageMark returns the mark that dir has stored, if any.
func newDamageMark(dir string, logger *slog.Logger) *damageMark {
	m := &damageMark{
		dir:    dir,
		logger: logger,
		scrub:  make(chan struct{}, 1),
		marked: make(chan struct{}, 1),
	}
	m.loadRepair()
	if stored := store.ReadDamageMark(dir); stored != nil {
		m.current.Store(&Damage{Problem: stored.Problem, Confirmed: true})
		m.requestScrub()
	}
	return m
}

// loadRepair reads the time of the last repair, which ends with a restart or with a scrub that passes.
func (m *damageMark) loadRepair() {
	var at time.Time
	if note := store.LastRepair(m.dir); note != nil {
		at = note.At
	}
	m.repairedAt.Store(&at)
}

// suspect marks the member until a scrub has decided. It never blocks.
func (m *damageMark) suspect(err error) {
	if m.current.CompareAndSwap(nil, &Damage{Problem: store.ProblemOf(err)}) {
		m.logger.Error("this member's files may be damaged; scrubbing them", "error", err)
		m.requestScrub()
		notify(m.marked)
	}
}

func (m *damageMark) requestScrub() { notify(m.scrub) }

// confirm records the damage that a scrub has found.
func (m *damageMark) confirm(err error, files DamagedFiles) {
	damage := &Damage{Problem: store.ProblemOf(err), Confirmed: true, Files: files}
	m.current.Store(damage)
	notify(m.marked)
	m.save(&store.DamageMark{Problem: damage.Problem})
}

// clear removes the mark after a scrub has passed. before is the mark at the start of that scrub.
func (m *damageMark) clear(before *Damage) {
	m.loadRepair()
	if before == nil || !m.current.CompareAndSwap(before, nil) {
		return
	}
	m.repair.Store(nil)
	m.save(nil)
	m.logger.Info("this member's files are intact")
}

// recordFatal stores the error that ends the node if it is damage, so that the next start knows.
func (m *damageMark) recordFatal(err error) {
	if errors.Is(err, store.ErrCorrupt) {
		m.save(&store.DamageMark{Problem: store.ProblemOf(err), Fatal: true})
	}
}

func (m *damageMark) save(mark *store.DamageMark) {
	if err := store.SetDamageMark(m.dir, mark); err != nil {
		m.logger.Warn("cannot store the health of this member's files", "error", err)
	}
}

// notify signals a channel of capacity one, unless a signal is pending.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Damage returns the damage of this member's files, or nil if none is known.
func (n *Node) Damage() *Damage {
	current := n.damage.current.Load()
	if current == nil {
		return nil
	}

	damage := *current
	switch repair := n.damage.repair.Load(); {
	case !damage.Confirmed && n.space.Low() != nil:
		damage.Remedy = "free disk space, so that a scrub can check them"
	case !damage.Confirmed:
		damage.Remedy = "wait for the scrub that checks them"
	case repair != nil:
		damage.Remedy = *repair + ". To repair it by hand, " + n.remedy()
	default:
		damage.Remedy = n.remedy()
	}
	return &damage
}

// ReportRepair says what self-repair is doing or waiting for. The text begins Damage.Remedy until
// the damage is gone.
func (n *Node) ReportRepair(text string) { n.damage.repair.Store(&text) }

// remedy returns what an operator should do about this member's damage.
func (n *Node) remedy() string {
	switch vanished, alone := store.Vanished(n.config.DataDir), n.hasOnlyCopy(); {
	case vanished && alone:
		return "restore a backup"
	case alone:
		return "restore a backup, or stop the server and run 'rowlock check --repair'"
	case len(n.otherVoters(n.servers())) == 0:
		return "promote a standby, demote this member, and then stop it and run 'rowlock cluster rebuild'"
	case vanished:
		return "restart the member with --join"
	}
	return "stop the damaged member and run 'rowlock cluster rebuild'"
}

// hasOnlyCopy reports whether every other member, if any, is known never to have received the state.
func (n *Node) hasOnlyCopy() bool {
	return !slices.ContainsFunc(n.servers(), func(s raft.Server) bool {
		peer := n.peerMonitor.status(s.ID)
		return !n.isSelf(s.ID) && (s.Suffrage == raft.Voter || peer.at.IsZero() || peer.AppliedIndex > 0)
	})
}
