package stepstream

import (
	"bytes"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/slots"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// maxStreams limits the entries of the table, and maxResultBytes the results in them. Teams
	// share both.
	maxStreams     = 20_000
	maxResultBytes = 32 << 20
	// An entry stays for runTTL after its last chunk. Otherwise it stays for readerTTL after its
	// result or its last reader, which covers the time between two requests of a reader.
	runTTL    = 5 * time.Minute
	readerTTL = 15 * time.Second
	// The table has the newest chunks of a run, within these limits, so that readers that keep up
	// need no disk.
	tailChunks = 16
	tailBytes  = 1 << 10
)

// name identifies a stream within its task.
type name struct {
	step      string
	iteration uint32
}

// contents is what the leader has of a stream. A copy remains valid when the stream changes.
type contents struct {
	run    runID // the latest
	chunks uint32
	bytes  int      // what the chunks count against maxRunBytes
	tail   [][]byte // the last chunks
	// result is set once the run's value has been recorded. Readers need it if the journal drops
	// the value before they read it.
	result *pb.JournalEntry
}

// stream is an entry of the table, whose mutex guards it.
type stream struct {
	contents
	id      task.ID
	name    name
	team    task.Team     // is charged for the entry and its result
	users   int           // requests in progress
	until   time.Time     // when the entry expires, unless it has users
	expiry  *time.Timer   // nil until the first user has left
	changed chan struct{} // nil unless a reader has asked for it
}

// table holds the streams that have been written or read recently.
type table struct {
	entries, resultBytes *slots.Pool

	mu     sync.Mutex // guards byTask and the streams. Journal writes take it, so it is never held during I/O.
	byTask map[task.ID]map[name]*stream
}

func newTable() *table {
	return &table{entries: slots.New(maxStreams), resultBytes: slots.New(maxResultBytes), byTask: map[task.ID]map[name]*stream{}}
}

// open returns a stream, which the caller must close, or nil if the table is full.
func (t *table) open(team task.Team, id task.ID, n name) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byTask[id][n]
	if s == nil {
		if !t.entries.Take(team, 1) {
			return nil
		}
		if t.byTask[id] == nil {
			t.byTask[id] = map[name]*stream{}
		}
		s = &stream{id: id, name: n, team: team}
		t.byTask[id][n] = s
	}
	s.users++
	return s
}

// close ends a use of a stream.
func (t *table) close(s *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.users--
	if s.users > 0 {
		return
	}
	if soon := time.Now().Add(readerTTL); s.until.Before(soon) && s.result == nil {
		s.until = soon
	}
	if s.expiry == nil {
		s.expiry = time.AfterFunc(time.Until(s.until), func() { t.expire(s) })
	} else {
		s.expiry.Reset(time.Until(s.until))
	}
}

// expire removes a stream if it is due.
func (t *table) expire(s *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.users > 0 || time.Now().Before(s.until) || t.byTask[s.id][s.name] != s {
		return
	}
	t.dropResult(s)
	t.entries.Release(s.team, 1)
	delete(t.byTask[s.id], s.name)
	if len(t.byTask[s.id]) == 0 {
		delete(t.byTask, s.id)
	}
}

// dropResult frees a stream's result, if it has one. The caller holds mu.
func (t *table) dropResult(s *stream) {
	t.resultBytes.Release(s.team, len(s.result.GetValue()))
	s.result = nil
}

// contents returns a copy of a stream's contents.
func (t *table) contents(s *stream) contents {
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.contents
}

// changes returns a channel that is closed when the stream or its task's journal next changes.
func (t *table) changes(s *stream) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// wake closes the channel of changes. The caller holds the table's mutex.
func (s *stream) wake() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// begin makes run the stream's latest run, unless its lease has a later one, and returns the
// contents.
func (t *table) begin(s *stream, run runID) contents {
	t.mu.Lock()
	defer t.mu.Unlock()
	if run.token != s.run.token || run.number > s.run.number {
		t.dropResult(s)
		s.contents = contents{run: run}
	}
	return s.contents
}

// extend adds stored chunks, which count as size bytes, to a stream. It does nothing if another
// request has changed it since from.
func (t *table) extend(s *stream, from contents, chunks [][]byte, size int) {
	tail := slices.Concat(from.tail, chunks)
	first := len(tail)
	room := tailBytes
	for ; first > max(0, len(tail)-tailChunks) && len(tail[first-1]) <= room; first-- {
		room -= len(tail[first-1])
		if first > len(from.tail) {
			tail[first-1] = bytes.Clone(tail[first-1]) // it must not keep the request in memory
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.run != from.run || s.chunks != from.chunks {
		return
	}
	s.chunks += uint32(len(chunks))
	s.bytes += size
	s.tail = slices.Clone(tail[first:])
	s.until = time.Now().Add(runTTL)
	s.wake()
}

// has reports whether a step has a stream in any iteration.
func (t *table) has(id task.ID, step string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n := range t.byTask[id] {
		if n.step == step {
			return true
		}
	}
	return false
}

// setResult replaces the text of a step's stream, if it has one, by the result that a lease has
// recorded. The result counts as the lease's last run, so chunks that arrive later are refused. It
// is kept only if there is memory for it.
func (t *table) setResult(id task.ID, n name, token uint64, result *pb.JournalEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byTask[id][n]
	if s == nil {
		return
	}
	t.dropResult(s)
	s.contents = contents{run: runID{token, math.MaxUint32}}
	if t.resultBytes.Take(s.team, len(result.GetValue())) {
		s.result = result
	}
	s.until = time.Now().Add(readerTTL)
	if s.expiry != nil {
		s.expiry.Reset(readerTTL)
	}
}

// wakeTask wakes the readers of all steps of a task.
func (t *table) wakeTask(id task.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.byTask[id] {
		s.wake()
	}
}
