package raftfsm

import (
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// archiveCondition is the archiver's state, as reported in the status and in metrics.
type archiveCondition struct {
	mu      sync.Mutex // guards the fields below
	active  bool       // whether the archiver is running
	since   time.Time  // when archiving began
	end     logarchive.Link
	success time.Time // when the archive was last complete
	problem string    // error of the last attempt, or empty
	failing time.Time // when the series of failures began, if problem is set
	damaged bool      // the last attempt found a damaged file, if problem is set
	foreign bool      // the last attempt found another history at the destination
}

func (c *archiveCondition) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active = true
	c.since = time.Now()
	c.end = logarchive.Link{}
	c.problem = ""
	c.foreign = false
}

func (c *archiveCondition) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active = false
}

func (c *archiveCondition) reach(end logarchive.Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end = end
}

func (c *archiveCondition) succeed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.success = time.Now()
	c.problem = ""
	c.foreign = false
}

// wait records that archiving is on hold, which is not a failure.
func (c *archiveCondition) wait() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.since = time.Now()
	c.end = logarchive.Link{}
	c.problem = ""
	c.foreign = false
}

func (c *archiveCondition) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.problem == "" {
		c.failing = time.Now()
	}
	c.problem = err.Error()
	c.damaged = errors.Is(err, archive.ErrDamaged)
	c.foreign = errors.Is(err, ErrOtherHistory)
}

func (c *archiveCondition) sawOtherHistory() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.foreign
}

// ArchiveStatus is one member's view of the log archive.
type ArchiveStatus struct {
	// To is the destination that this member is configured with.
	To string
	// Every is how often new entries are archived.
	Every time.Duration
	// Active reports that this member is archiving, which only the leader does. Other members know
	// only the last replicated values of Index and At. While a full backup is restarting the
	// archive, those values already refer to that backup, although it is not yet written.
	Active bool
	// Index is the last entry that is known to be archived, or 0 if there is none. At is the state
	// time at that entry.
	Index uint64
	At    task.Time
	// Lag is an upper bound on the age of the oldest change that is not archived. It approximates
	// the data loss if all members are lost.
	Lag time.Duration
	// Success is when this member last had all applied entries archived.
	Success time.Time
	// Problem is the error of the last attempt, or empty if it succeeded.
	Problem string
	// Damaged reports that a file at the destination is damaged, if Problem is set.
	Damaged bool
	// FailingSince is when this member's series of failures began, if Problem is set.
	FailingSince time.Time
	// OtherHistory reports that the last attempt failed because the destination has archives of
	// another history. Nothing is written to it.
	OtherHistory bool
}

// archiveMetrics holds the archiver's counters.
type archiveMetrics struct {
	objects, bytes, failures, gaps prometheus.Counter
}

// archive creates the archiver's counters. They stay zero if archiving is not configured.
func (m *metrics) archive() *archiveMetrics {
	return &archiveMetrics{
		objects:  m.counter("rowlock_archive_objects_total", "Log archives written by this member."),
		bytes:    m.counter("rowlock_archive_bytes_total", "Bytes of log archives written by this member."),
		failures: m.counter("rowlock_archive_failures_total", "Failed attempts to archive the log. They are retried."),
		gaps: m.counter("rowlock_archive_gaps_total", "Gaps in the log archive, caused by compaction before archiving or by "+
			"removed archives. Points within a gap cannot be restored."),
	}
}
