package logarchive

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/task"
)

// Link is the end of a chain of archives, which the next archive continues.
type Link struct {
	Index, Term uint64 // of the last entry; Term is 0 if unknown
	// SHA256 is the PlainSHA256 of the log archive that ends here. It is empty if a full backup
	// ends here.
	SHA256 string
	// StateTime is the state time after the last entry.
	StateTime task.Time
	// Rewound is the index of the chain's last entry that set the state time back, or 0.
	Rewound uint64
}

// LinkOf returns the end of a full backup or log archive.
func LinkOf(m archive.Manifest) Link {
	l := Link{Index: m.Index, Term: m.Term, StateTime: m.StateTime.UnixMicro(), Rewound: m.Rewound}
	if m.Kind == archive.Log {
		l.SHA256 = m.Body.PlainSHA256
	}
	return l
}

// Batch builds one log archive in memory, compressing entries as they are added.
type Batch struct {
	// base is the end of the chain that the batch continues, and end is its end after the batch.
	// first is the batch's first entry, and begins is the state time after that entry.
	base, end Link
	first     Entry // without its data
	begins    task.Time
	object    bytes.Buffer
	writer    *archive.Writer
	scratch   []byte

	size    int      // of the uncompressed body
	entries []Entry  // kept only while size is below smallBytes, so that Pieces can merge them later
	merges  []string // names of the small archives that this archive replaces
}

// NewBatch starts an archive that continues the chain after base.
func NewBatch(base Link, o archive.Options) (*Batch, error) {
	b := &Batch{base: base, end: base}
	var err error
	if b.writer, err = archive.Create(&b.object, o); err != nil {
		return nil, err
	}
	return b, nil
}

// Add appends the next entry. It returns an error if e does not follow the previous entry or cannot
// be written, after which the batch must be discarded.
func (b *Batch) Add(e Entry) error {
	if err := checkFollows(b.end, e); err != nil {
		return err
	}
	b.scratch = appendRecord(b.scratch[:0], e)
	if _, err := b.writer.Write(b.scratch); err != nil {
		return err
	}
	b.size += len(b.scratch)
	if b.size < smallBytes {
		b.entries = append(b.entries, e)
	}
	b.end.advance(e)
	if b.first.Index == 0 {
		b.first = Entry{Index: e.Index, Term: e.Term}
		b.begins = b.end.StateTime
	}
	return nil
}

// Last returns the index of the last entry in the batch or, if the batch is empty, of the entry
// that it follows.
func (b *Batch) Last() uint64 { return b.end.Index }

// Entries returns the number of entries in the batch.
func (b *Batch) Entries() uint64 { return b.end.Index - b.base.Index }

// Seal completes the archive and returns its bytes and manifest. The argument about supplies the
// manifest fields that identify the source, such as the cluster and timeline.
func (b *Batch) Seal(about archive.Manifest) (object []byte, m archive.Manifest, err error) {
	m = about
	m.Kind = archive.Log
	m.FirstIndex = b.first.Index
	m.FirstTerm = b.first.Term
	m.FirstStateTime = timeOf(b.begins)
	m.Index = b.end.Index
	m.Term = b.end.Term
	m.Entries = b.Entries()
	m.PrevIndex = b.base.Index
	m.PrevTerm = b.base.Term
	m.PrevSHA256 = b.base.SHA256
	m.StateTime = timeOf(b.end.StateTime)
	m.Rewound = b.end.Rewound
	if m, err = b.writer.Close(m); err != nil {
		return nil, m, err
	}
	return b.object.Bytes(), m, nil
}

// checkFollows returns an error unless e can be the next entry after end.
func checkFollows(end Link, e Entry) error {
	switch {
	case e.Index != end.Index+1:
		return fmt.Errorf("%w: entry %d follows entry %d", ErrGap, e.Index, end.Index)
	case e.Term < end.Term:
		return fmt.Errorf("%w: entry %d has term %d, but the previous entry has term %d", ErrDiverged, e.Index, e.Term, end.Term)
	}
	return nil
}

// advance makes e the end of the chain, and tracks the state time without applying e. A later
// timestamp advances the state time. An earlier timestamp is ignored unless e is a step of a time
// rewind, which lowers the state time and is recorded in Rewound.
func (l *Link) advance(e Entry) {
	l.Index = e.Index
	l.Term = e.Term
	l.SHA256 = ""
	if e.Type != raft.LogCommand {
		return
	}
	if h, err := task.ReadHeader(e.Data); err == nil && (h.Time > l.StateTime || (h.Time < l.StateTime && task.StepsRewindTime(e.Data))) {
		if h.Time < l.StateTime {
			l.Rewound = e.Index
		}
		l.StateTime = h.Time
	}
}
