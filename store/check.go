package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/wal"
	"github.com/rowlock/rowlock/task"
)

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
	Position   Position
	Hash       uint64 // state hash, or 0 if the state cannot be loaded
	Loaded     bool
	LiveTasks  uint64
	Records    uint64 // number of records in the state file
	LogEntries uint64
	LaterTasks uint64 // tasks enqueued by log entries after Position; not included in LiveTasks
	Findings   []Finding
	Total      int // number of findings, including those omitted from Findings
}

// Sound reports whether the check found no problems.
func (r *CheckReport) Sound() bool { return r.Total == 0 }

// check holds the state of one check.
type check struct {
	CheckOptions
	CheckReport

	ctx    context.Context // context of the call that runs the check
	chunks map[uint32]span // range of the history chunks seen so far, by queue number
	loaded *task.Machine   // nil if the state cannot be loaded

	// unconfirmed is the number of index values whose last location has not been found in a chunk.
	// If none is left after the history, the index needs no lookups, which would read every chunk
	// again.
	unconfirmed uint64
	index       *cursor // over the history_id bucket; nil until the first chunk
}

func newCheck(ctx context.Context, o CheckOptions) *check {
	o.Most = cmp.Or(o.Most, 1000)
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return &check{CheckOptions: o, ctx: ctx, chunks: map[uint32]span{}}
}

func (c *check) add(f Finding) {
	c.Total++
	if len(c.Findings) < c.Most {
		c.Findings = append(c.Findings, f)
	}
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
	c.identity(dir)
	if err := c.state("state.db", d.State()); err != nil {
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
	if err := c.state("state.db", path); err != nil {
		return nil, err
	}
	return &c.CheckReport, nil
}

func (c *check) identity(dir string) {
	_, ok, err := LoadIdentity(dir)
	switch {
	case err != nil:
		c.add(Finding{File: "identity.json", Part: "identity", Text: err.Error(), Grave: true})
	case !ok:
		c.add(Finding{File: "identity.json", Part: "identity", Text: "missing: the directory has no member identity", Grave: true})
	}
	text, marked, err := Divergence(dir)
	if err != nil {
		text = err.Error()
		marked = true
	}
	if marked {
		c.add(Finding{File: "diverged", Part: "state", Text: "the state differs from the one that the cluster agreed on: " + text, Grave: true})
	}
}

// state checks a state file.
func (c *check) state(file, path string) error {
	c.Progress("pages")
	found := digests{}
	if err := checkPages(path, found); err != nil {
		return c.structural(file, err)
	}
	var db *bbolt.DB
	err := guard(func() (err error) {
		db, err = bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: boltOptions(0).Timeout})
		return err
	})
	if err != nil {
		return c.structural(file, openError(path, err))
	}
	h := newHandle(db)
	defer h.retire()
	var tx *bbolt.Tx
	err = guard(func() (err error) {
		if tx, err = db.Begin(false); err != nil {
			return err
		}
		c.Position, err = readPosition(tx)
		return err
	})
	if tx != nil {
		defer func() { _ = tx.Rollback() }()
	}
	if err != nil {
		return c.structural(file, err)
	}
	if err := guard(func() error { return found.compare(tx.Bucket([]byte(bucketMeta))) }); err != nil {
		c.add(Finding{File: file, Part: partDigests, Text: err.Error(), Grave: true})
	}
	c.Progress("records")
	if index := found[bucketHistoryID]; index != nil {
		c.unconfirmed = index.count
	}
	if err := c.records(file, tx); err != nil {
		return err
	}
	c.Progress("state")
	return c.machine(file, &View{handle: h, tx: tx, position: c.Position})
}

// structural records err as a finding if it means that the file is damaged, missing or in an
// unknown format. It returns any other error.
func (c *check) structural(file string, err error) error {
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrFormat) || errors.Is(err, os.ErrNotExist) {
		c.add(Finding{File: file, Part: partStructure, Text: err.Error(), Grave: true})
		return nil
	}
	return err
}

// machine loads the state machine, verifies its invariants and derived data, and checks each queue
// against its stored history.
func (c *check) machine(file string, v *View) error {
	l := task.NewLoader(cmp.Or(c.SupportedLevel, task.SupportedLevel))
	var m *task.Machine
	err := v.load(l)
	if err == nil {
		m, err = l.Machine()
	}
	if errors.Is(err, task.ErrNewerLevel) {
		return err
	}
	if err != nil {
		c.add(Finding{File: file, Part: "state", Text: "it can't be loaded: " + err.Error(), Grave: true})
		return nil //nolint:nilerr // it is a finding
	}
	c.Hash = m.Hash()
	c.LiveTasks = m.LiveTasks()
	c.Loaded = true
	for _, p := range m.Check(c.Most) {
		f := Finding{File: file, Part: p.Part, Text: p.Text, Grave: true}
		if p.ID != 0 {
			f.Tasks = []task.ID{p.ID}
		}
		c.add(f)
	}
	c.loaded = m
	after := ""
	for {
		queues := m.Queues(after, 1000)
		for i := range queues {
			c.history(file, &queues[i])
			after = queues[i].Name
		}
		if len(queues) < 1000 {
			return c.ctx.Err()
		}
	}
}

// history checks that the stored chunks cover the history range that the state records for q.
func (c *check) history(file string, q *task.Queue) {
	first := q.History.First
	next := q.History.Next
	if s := c.chunks[q.Number]; first < next && (s.first > first || s.next < next) {
		c.add(Finding{File: file, Part: bucketHistory, Text: fmt.Sprintf(
			"queue %s has the finished tasks %d to %d, but the file has %d to %d", q.Name, first, next-1, s.first, max(s.next, 1)-1)})
	}
}

// records verifies each record of a state file, and checks the history and its index against each
// other.
func (c *check) records(file string, tx *bbolt.Tx) error {
	for _, name := range append(dataBuckets(), bucketMeta) {
		bucket := tx.Bucket([]byte(name))
		if bucket == nil { // no record of this kind has been written
			continue
		}
		var previous chunk
		err := guard(func() error {
			isGarbage, _ := garbageIn(tx, name) // a damaged list is a finding of the meta bucket and of the state
			return forEach(bucket, passValues, func(k, v []byte) error {
				if isGarbage(k) {
					return nil
				}
				c.Records++
				if c.Records%4096 == 0 && c.ctx.Err() != nil {
					return c.ctx.Err()
				}
				if name == bucketHistoryID && c.unconfirmed == 0 {
					return nil
				}
				tasks, err := verifyRecord(tx, name, k, v)
				if name == bucketHistory && err == nil {
					tasks, err = c.chunk(tx, &previous, k, v)
				}
				if err != nil {
					c.add(Finding{File: file, Part: name, Tasks: tasks, Text: err.Error(), Grave: name != bucketPayload && name != bucketHistory && name != bucketTask})
				}
				return nil
			})
		})
		if err != nil && c.ctx.Err() != nil {
			return c.ctx.Err()
		}
		if err != nil {
			c.add(Finding{File: file, Part: name, Text: err.Error(), Grave: true})
		}
	}
	return nil
}

// verifyRecord verifies the checksums of one record. It also returns the IDs of the tasks in the
// record, if they can be determined.
func verifyRecord(tx *bbolt.Tx, bucket string, k, v []byte) ([]task.ID, error) {
	switch bucket {
	case bucketTask:
		if len(k) != 8 {
			return nil, corrupt(bucket, k, "key is not a task key")
		}
		return []task.ID{taskID(k)}, verifyTask(tx, k, v)
	case bucketPayload:
		_, err := unframe(bucket, k, v)
		if err == nil && (len(k) != 8 || tx.Bucket([]byte(bucketTask)).Get(k) == nil) {
			err = corrupt(bucket, k, "it belongs to no task")
		}
		if len(k) != 8 {
			return nil, err
		}
		return []task.ID{taskID(k)}, err
	case bucketHistory:
		return chunkIDs(k, v), verifyChunk(k, v)
	case bucketHistoryID:
		return nil, verifyIndex(tx, k, v)
	}
	_, err := unframe(bucket, k, v)
	return nil, err
}

// maxNamed is the maximum number of tasks listed in a finding.
const maxNamed = 100

// chunkIDs returns the IDs of up to maxNamed tasks of a chunk, or nil if the chunk cannot be decoded.
func chunkIDs(k, v []byte) (ids []task.ID) {
	c, err := decodeChunk(k, v)
	if err != nil {
		return nil
	}
	for i := range min(c.count(), maxNamed) {
		ids = append(ids, c.id(i))
	}
	return ids
}

// verifyIndex checks that the last location in an index value refers to a chunk of the same run and
// to a task of the same ID group. Trimming depends on this invariant; see index.go.
func verifyIndex(tx *bbolt.Tx, k, v []byte) error {
	x, err := decodeIndex(k, v)
	if err != nil {
		return err
	}
	queue := binary.BigEndian.Uint32(k[8:])
	run := binary.BigEndian.Uint64(k[12:])
	view := &View{tx: tx}
	last := run + uint64(x.largest)
	c, ok, err := view.historyOf(queue, lookUp, false).atOrBefore(last)
	if err != nil {
		return nil //nolint:nilerr // the chunk is a finding of its own
	}
	if !ok || !c.has(last) || c.run != run || uint64(c.id(c.position(last))>>groupBits) != binary.BigEndian.Uint64(k) {
		return corrupt(bucketHistoryID, k, "it points to no history chunk")
	}
	return nil
}

// chunk checks that a chunk directly follows the previous chunk of its queue, and that its tasks
// are indexed. It updates previous.
func (c *check) chunk(tx *bbolt.Tx, previous *chunk, k, v []byte) ([]task.ID, error) {
	x, err := decodeChunk(k, v)
	if err != nil {
		return nil, err
	}
	before := *previous
	*previous = chunk{queue: x.queue, first: x.first, run: x.run, entries: append([]byte(nil), x.entries...)}
	s, known := c.chunks[x.queue]
	if !known {
		s.first = x.first
	}
	s.next = x.last() + 1
	c.chunks[x.queue] = s
	if before.entries != nil && before.queue == x.queue && before.last()+1 != x.first {
		return nil, gap(before, x)
	}
	return c.indexed(tx, x)
}

// indexed checks that the index contains each task of x that has not been trimmed or deleted. It
// returns the missing tasks.
func (c *check) indexed(tx *bbolt.Tx, x chunk) ([]task.ID, error) {
	v := &View{tx: tx}
	mark, err := v.mark(x.queue)
	if err != nil {
		return nil, nil //nolint:nilerr // the mark is a finding of its own
	}
	if c.index == nil {
		c.index = newCursor(tx.Bucket([]byte(bucketHistoryID)), passValues, false)
	}

	var missing []task.ID
	var places index // of the current task's group, unless err is set
	for i := range x.count() {
		if group := x.id(i) >> groupBits; i == 0 || group != x.id(i-1)>>groupBits {
			key := indexKey(uint64(group), x.queue, x.run)
			places, err = decodeIndex(key[:], c.index.get(key[:]))
		}
		sequence := x.first + uint64(i)
		if err == nil && x.run+uint64(places.largest) == sequence {
			c.unconfirmed--
		}
		if gone, err := v.deleted(x.queue, sequence); sequence < mark || gone || err != nil {
			continue
		}
		if err == nil {
			if distance, ok := places.find(x.id(i)); ok && x.run+uint64(distance) >= sequence {
				continue
			}
		}
		if len(missing) < maxNamed {
			missing = append(missing, x.id(i))
		}
	}
	if len(missing) > 0 {
		return missing, fmt.Errorf("%w: the index is missing tasks of the history", ErrCorrupt)
	}
	return nil, nil
}

// The names of the log's files in findings.
const logFile, segmentsDir = "raft.db", "raft-log"

// EntriesFile returns the name of the file or directory, within the data directory, that holds the
// log's entries.
func (l *LogStore) EntriesFile() string {
	if l.Kind() == LogWAL {
		return segmentsDir
	}
	return logFile
}

// segmentsError is a failure to open the segments, as opposed to raft.db.
type segmentsError struct{ error }

func (e segmentsError) Unwrap() error { return e.error }

// log checks the log of a stopped member: its pages, each entry, and that there is no gap between
// the state file and the log.
func (c *check) log(d Dir) error {
	c.Progress("log")
	l, err := readLogFiles(d)
	if errors.Is(err, fs.ErrNotExist) && !errors.As(err, new(segmentsError)) {
		c.add(Finding{File: logFile, Part: partStructure, Grave: true, Text: "there is no log: this is normal for a restored directory that has never been started, which needs no repair; otherwise votes and entries are lost"})
		return nil
	}
	if l != nil {
		defer func() { _ = l.closeFiles() }() // opened read-only
	}
	if errors.As(err, new(segmentsError)) {
		return c.structural(segmentsDir, err)
	}
	if err != nil {
		return c.structural(logFile, err)
	}
	first := l.sizes.first
	last := l.sizes.last()
	if last == 0 {
		return nil
	}
	c.LogEntries = last - first + 1
	if at := c.Position.Index; c.Loaded && first > at+1 {
		c.add(Finding{File: l.EntriesFile(), Part: "entries", Grave: true, Text: fmt.Sprintf(
			"they begin at %d, but the state file ends at %d: the entries in between are missing", first, at)})
	}
	term := uint64(0)
	for i := first; i <= last; i++ {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		var entry raft.Log
		if err := l.getLog(i, &entry); err != nil {
			c.add(Finding{File: l.EntriesFile(), Part: "entries", Text: fmt.Sprintf("entry %d: %s", i, err), Grave: i > c.Position.Index})
			continue
		}
		if entry.Term < term {
			c.add(Finding{File: l.EntriesFile(), Part: "entries", Text: fmt.Sprintf("entry %d has term %d, but the previous entry has term %d", i, entry.Term, term), Grave: true})
		}
		term = entry.Term
		if i > c.Position.Index && entry.Type == raft.LogCommand {
			c.LaterTasks += uint64(task.Enqueued(entry.Data))
		}
	}
	return c.replay(l)
}

// replay applies the entries that the member would apply at its next start, up to the first
// unreadable one.
func (c *check) replay(l *LogStore) error {
	var entry raft.Log
	stale := l.getLog(c.Position.Index, &entry) == nil && entry.Term != c.Position.Term // Reconcile drops such a log
	if c.Replay == nil || c.loaded == nil || stale {
		return nil
	}
	c.Progress("replay")
	for i, more := c.Position.Index+1, true; more && c.ctx.Err() == nil && l.getLog(i, &entry) == nil; i++ {
		if entry.Type != raft.LogCommand {
			continue
		}
		var err error
		if more, err = c.Replay(c.loaded, &entry); errors.Is(err, task.ErrNewerLevel) {
			return err
		} else if err != nil {
			c.add(Finding{File: l.EntriesFile(), Part: PartReplay, Text: err.Error(), Grave: true})
			break
		}
	}
	return c.ctx.Err()
}

// readLogFiles opens the log of a stopped member read-only.
//
// It returns fs.ErrNotExist if there is no log, and ErrCorrupt if the files are damaged. With
// ErrCorrupt it may also return a LogStore that holds the entries before the damage. The caller
// must close the files of any non-nil LogStore.
func readLogFiles(d Dir) (*LogStore, error) {
	l := &LogStore{dir: d, conf: map[string]struct{}{}}
	walk := &logWalk{sizes: &l.sizes, keys: l.conf}
	if err := walk.check(d.Log()); err != nil {
		return nil, err
	}
	err := guard(func() (err error) {
		options := boltOptions(0)
		options.ReadOnly = true
		l.bolt, err = raftboltdb.New(raftboltdb.Options{Path: d.Log(), BoltOptions: options})
		return err
	})
	if err != nil {
		return nil, openError(d.Log(), err)
	}
	if walk.inSegments {
		if err = l.openSegments(wal.OpenReadOnly); err != nil {
			err = segmentsError{err}
		}
		if l.segments == nil {
			return nil, errors.Join(err, l.bolt.Close())
		}
	}
	return l, err
}
