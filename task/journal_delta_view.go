package task

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"
)

// A journal's version describes its contents, so that a worker with a copy reads only what has
// changed. It is a list of blocks of consecutive entries, each with the number of its last entry
// and a hash of its encoding. A version needs no state, so it stays correct after any change to the
// journal, including a repair or a restore.
//
// Changes are mostly near the end, so the last block has one entry, and each block is twice as long
// as the next.

// NumberRange is an inclusive range of entry numbers.
type NumberRange struct{ First, Last uint32 }

// JournalChanges is a page of the entries that differ from an earlier version of a journal.
type JournalChanges struct {
	JournalPage
	Version   []byte        // of the journal as it is now
	Unchanged []NumberRange // in ascending order; the page omits these entries
}

// JournalChanges is like Journal, but omits entries that are the same as in the version since. It
// omits none for an empty or malformed version.
func (v View) JournalChanges(id ID, since []byte, after uint32, budget int) JournalChanges {
	s := v.m.index.Get(id)
	if s == 0 {
		return JournalChanges{}
	}
	j := v.m.journalOf(v.m.tasks.At(s))
	out := JournalChanges{Version: j.version(), Unchanged: j.unchangedSince(since)}
	rest := out.Unchanged
	unchanged := func(e entry) bool {
		for len(rest) > 0 && rest[0].Last < e.number() {
			rest = rest[1:]
		}
		return len(rest) > 0 && rest[0].First <= e.number()
	}
	out.JournalPage = v.m.workerPage(v.m.tasks.At(s), unchanged, after, budget)
	return out
}

func (j journal) version() (version []byte) {
	rest := j.get(journalCount)
	start := journalHeader
	for offset, e := range j.all() {
		rest--
		if rest&(rest+1) == 0 { // 2^n - 1 entries follow
			end := offset + len(e)
			version = binary.LittleEndian.AppendUint32(version, e.number())
			version = binary.LittleEndian.AppendUint64(version, j.blockHash(start, end))
			start = end
		}
	}
	return version
}

func (j journal) unchangedSince(version []byte) (ranges []NumberRange) {
	version = version[:min(len(version), maxVersionBlocks*versionBlockBytes)]
	first := uint32(1)
	end := min(journalHeader, len(j))
	for ; len(version) >= versionBlockBytes; version = version[versionBlockBytes:] {
		last := binary.LittleEndian.Uint32(version)
		start := end
		if last < first || last == math.MaxUint32 {
			break
		}
		for end < len(j) && j.at(end).number() <= last {
			end += len(j.at(end))
		}
		if j.blockHash(start, end) == binary.LittleEndian.Uint64(version[4:]) {
			if n := len(ranges) - 1; n >= 0 && ranges[n].Last == first-1 {
				ranges[n].Last = last
			} else {
				ranges = append(ranges, NumberRange{first, last})
			}
		}
		first = last + 1
	}
	return ranges
}

// blockHash includes journalWriterStart, which decides whether the block's failures are provisional.
func (j journal) blockHash(start, end int) uint64 {
	return xxhash.Sum64(j[start:end]) ^ uint64(j.time(journalWriterStart))
}
