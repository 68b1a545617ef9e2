package store

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// A check reads the files of a stopped member, or a copy of a state file (an image), and reports
// what is wrong with them. Unlike Open, it does not stop at the first damaged record: it lists each
// problem as a Finding, and continues with what is still readable. It changes nothing.
//
// This file has the entry points, the report and the check of the member's identity. The state file
// is checked in check_state.go and the log in check_log.go. The repair is in repair.go.

// Finding describes damage or an inconsistency in a member's files.
type Finding struct {
	File  string    `json:"file"`            // state.db, raft.db, raft-log, identity.json or diverged
	Part  string    `json:"part"`            // a bucket, or another part of the file or state
	Tasks []task.ID `json:"tasks,omitempty"` // the affected tasks, if known; at most 100
	Text  string    `json:"text"`
	// Grave means that the member's data cannot be trusted, so the member must not serve. Otherwise
	// the damage is limited, for example to individual tasks, and reading the damaged data returns
	// an error.
	Grave bool `json:"grave"`
}

// String formats the finding as one line.
func (f Finding) String() string { return f.File + ": " + f.Part + ": " + f.Text }

// maxNamed is the maximum number of tasks listed in a finding.
const maxNamed = 100

// defaultMostFindings is the default of CheckOptions.Most.
const defaultMostFindings = 1000

// CheckOptions configures a check.
type CheckOptions struct {
	// SupportedLevel is the highest feature level to accept. Zero means task.SupportedLevel.
	SupportedLevel uint32
	// Most is the maximum number of findings to report. Zero means 1,000. Further findings are only
	// counted.
	Most int
	// Progress is called at the start of each phase. It may be nil.
	Progress func(phase string)
	// Replay, if set, applies each command entry after the state file's position to the loaded
	// state, until it returns false or an error. The error becomes a finding of the part
	// PartReplay, except that task.ErrNewerLevel ends the check.
	Replay func(m *task.Machine, entry *raft.Log) (more bool, err error)
}

// PartReplay is the Finding.Part of a log entry that is intact but cannot be applied.
const PartReplay = "replay"

// CheckReport is the result of a check.
type CheckReport struct {
	Position   Position // the last log entry that the state file includes
	Hash       uint64   // state hash, or 0 if the state cannot be loaded
	Loaded     bool     // whether the state could be loaded
	LiveTasks  uint64
	Records    uint64 // number of records in the state file
	LogEntries uint64
	LaterTasks uint64 // tasks enqueued by log entries after Position; not included in LiveTasks
	Findings   []Finding
	Total      int // number of findings, including those omitted from Findings
}

// Sound reports whether the check found no problems.
func (r *CheckReport) Sound() bool { return r.Total == 0 }

// Damage returns the first finding of damage to the state file or the log, or nil. A divergence, an
// entry that cannot be applied and the absent log of a restored directory are not damage.
func (r *CheckReport) Damage() *Finding {
	for i := range r.Findings {
		f := &r.Findings[i]
		if f.File != "identity.json" && f.File != "diverged" && f.Part != PartReplay && f.Text != noLog {
			return f
		}
	}
	return nil
}

// check holds the state of one check.
type check struct {
	CheckOptions
	CheckReport

	ctx    context.Context // context of the call that runs the check
	chunks map[uint32]span // range of the history chunks seen so far, by queue number
	loaded *task.Machine   // nil if the state cannot be loaded

	// The history of finished tasks is stored in chunks, and each value of its index lists the
	// locations of some tasks. unconfirmed is the number of index values whose last location has
	// not been found in a chunk yet. If it is zero once all chunks have been read, the index values
	// need not be looked up one by one, which would read every chunk again.
	unconfirmed uint64
	index       *cursor // over the history_id bucket; nil until the first chunk
}

func newCheck(ctx context.Context, o CheckOptions) *check {
	o.Most = cmp.Or(o.Most, defaultMostFindings)
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return &check{CheckOptions: o, ctx: ctx, chunks: map[uint32]span{}}
}

// add counts a finding, and lists it unless the report is full.
func (c *check) add(f Finding) {
	c.Total++
	if len(c.Findings) < c.Most {
		c.Findings = append(c.Findings, f)
	}
}

// addGrave adds a finding that forbids the member to serve.
func (c *check) addGrave(file, part, text string) {
	c.add(Finding{File: file, Part: part, Text: text, Grave: true})
}

// CheckDir verifies the files of a stopped member without changing them. It checks every page and
// checksum, the indexes against the tasks, the state machine's invariants, the log, and that the
// log continues from the state file.
//
// Problems with the files are returned in the report. An error means that the check could not run;
// for example, ErrLocked means that the member is running.
func CheckDir(ctx context.Context, dir string, o CheckOptions) (*CheckReport, error) {
	d := Dir(dir)
	lock, err := lockDir(d)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // nothing was written

	c := newCheck(ctx, o)
	c.checkIdentity(dir)
	if err := c.checkStateFile("state.db", d.State()); err != nil {
		return nil, err
	}
	if err := c.log(d); err != nil {
		return nil, err
	}
	return &c.CheckReport, nil
}

// CheckImage runs the state file checks of CheckDir on the image at path.
func CheckImage(ctx context.Context, path string, o CheckOptions) (*CheckReport, error) {
	c := newCheck(ctx, o)
	if err := c.checkStateFile("state.db", path); err != nil {
		return nil, err
	}
	return &c.CheckReport, nil
}

// checkIdentity checks that the member has an identity, and that it is not marked as diverged: as
// having a state that differs from the cluster's.
func (c *check) checkIdentity(dir string) {
	_, found, err := LoadIdentity(dir)
	switch {
	case err != nil:
		c.addGrave("identity.json", "identity", err.Error())
	case !found:
		c.addGrave("identity.json", "identity", "missing: the directory has no member identity")
	}

	reason, diverged, err := Divergence(dir)
	if err != nil {
		reason = err.Error()
		diverged = true
	}
	if diverged {
		text := "the state differs from the one that the cluster agreed on: " + reason
		c.addGrave("diverged", "state", text)
	}
}

// addIfStructural records err as a finding if it means that the file is damaged, missing or in an
// unknown format. It returns any other error.
func (c *check) addIfStructural(file string, err error) error {
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrFormat) || errors.Is(err, os.ErrNotExist) {
		c.addGrave(file, partStructure, err.Error())
		return nil
	}
	return err
}
