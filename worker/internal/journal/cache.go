package journal

import (
	"container/list"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// CacheBytes is the size of a worker's Cache.
	CacheBytes = 64 << 20
	// entryBytes approximates the memory of an entry without its strings and values.
	entryBytes = 400
)

// Cache keeps the journals that a worker has read, so that a resume reads only what has changed. It
// evicts the least recently used. A nil Cache keeps nothing.
type Cache struct {
	limit int

	mu     sync.Mutex // guards what follows
	size   int
	recent list.List // of *cached, most recent first
	tasks  map[string]*list.Element
}

// cached is a journal exactly as it was read.
type cached struct {
	taskID  string
	version []byte
	entries []*pb.JournalEntry
	size    int
}

// NewCache returns a Cache of the given size in bytes.
func NewCache(limit int) *Cache { return &Cache{limit: limit, tasks: map[string]*list.Element{}} }

func (c *Cache) get(taskID string) cached {
	if c == nil {
		return cached{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.tasks[taskID]; e != nil {
		return *e.Value.(*cached)
	}
	return cached{}
}

// put replaces a task's journal. Without a version, it only removes the old one.
func (c *Cache) put(taskID string, version []byte, entries []*pb.JournalEntry) {
	if c == nil {
		return
	}
	size := entryBytes + len(version)
	for _, e := range entries {
		size += entryBytes + len(e.GetName()) + len(e.GetValue()) + len(e.GetValueTypes())
		size += len(e.GetError()) + len(e.GetErrorDetail()) + 4*len(e.GetCandidates())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(c.tasks[taskID])
	if len(version) == 0 || size > c.limit {
		return
	}
	c.tasks[taskID] = c.recent.PushFront(&cached{taskID, version, entries, size})
	for c.size += size; c.size > c.limit; {
		c.remove(c.recent.Back())
	}
}

// remove accepts nil. The caller holds mu.
func (c *Cache) remove(e *list.Element) {
	if e != nil {
		old := c.recent.Remove(e).(*cached)
		c.size -= old.size
		delete(c.tasks, old.taskID)
	}
}

// Uncache removes the journal of a task that has ended from the worker's cache. j may be nil.
func (j *Journal) Uncache() {
	if j != nil && j.attempt.Task.GetJournal() != nil {
		j.attempt.Cache.put(j.attempt.Task.GetId(), nil, nil)
	}
}
