package journal

import (
	"cmp"
	"maps"
	"slices"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// load indexes the journal. If it cannot be read, the attempt is broken, so no operation starts.
func (j *Journal) load() {
	page := j.attempt.Task.GetJournal()
	entries := page.GetEntries()
	iterations := map[string]uint32{}
	maps.Copy(iterations, page.GetIterations())
	if page.GetMore() {
		entries = j.readAll(iterations)
	}
	loaded := make([]slot, len(entries))
	slots := make(map[key]*slot, len(entries))
	for i, e := range entries {
		s := &loaded[i]
		s.key = keyOf(e)
		s.current.Store(e)
		slots[s.key] = s
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.loaded = loaded
	j.newest = newestWork(loaded)
	j.slots = slots
	j.iterations = iterations
	j.running = map[*stepCall]bool{}
	j.waits = map[*wait]bool{}
	j.replay.barrier = j.firstFailure()
	orderResults(loaded)
}

// readAll returns all entries by number. It reads only those that differ from the worker's cached
// copy.
func (j *Journal) readAll(iterations map[string]uint32) []*pb.JournalEntry {
	id := j.attempt.Task.GetId()
	cached := j.attempt.Cache.get(id)
	var (
		fresh     []*pb.JournalEntry
		unchanged []*pb.NumberRange
		version   []byte
	)
	for after, first := uint32(0), true; ; first = false {
		page, err := j.read(after, cached.version)
		if err != nil {
			return nil
		}
		if first {
			version = page.GetVersion()
		}
		maps.Copy(iterations, page.GetIterations())
		fresh = append(fresh, page.GetEntries()...)
		unchanged = append(unchanged, page.GetUnchanged()...)
		if !page.GetMore() {
			break
		}
		if len(fresh) > 0 {
			after = fresh[len(fresh)-1].GetNumber()
		}
	}
	entries := merge(cached.entries, unchanged, fresh)
	j.attempt.Cache.put(id, version, entries)
	return entries
}

// merge returns the fresh entries and the cached ones that are in an unchanged range. The lists of
// entries are ordered by number.
func merge(cached []*pb.JournalEntry, unchanged []*pb.NumberRange, fresh []*pb.JournalEntry) []*pb.JournalEntry {
	slices.SortFunc(unchanged, func(a, b *pb.NumberRange) int { return cmp.Compare(a.GetFirst(), b.GetFirst()) })
	entries := make([]*pb.JournalEntry, 0, len(cached)+len(fresh))
	for _, e := range cached {
		n := e.GetNumber()
		for len(fresh) > 0 && fresh[0].GetNumber() < n {
			entries = append(entries, fresh[0])
			fresh = fresh[1:]
		}
		for len(unchanged) > 0 && unchanged[0].GetLast() < n {
			unchanged = unchanged[1:]
		}
		if len(unchanged) > 0 && unchanged[0].GetFirst() <= n && (len(fresh) == 0 || fresh[0].GetNumber() != n) {
			entries = append(entries, e)
		}
	}
	return append(entries, fresh...)
}
