package task

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// DocumentSpace is a category of documents. Its numbers are part of the on-disk formats. Documents
// in spaces that only a newer version knows are preserved.
type DocumentSpace uint8

// The spaces.
const (
	_ DocumentSpace = iota
	// SpaceToken holds access tokens.
	SpaceToken
	// SpaceAlert holds alerts.
	SpaceAlert
	// SpaceView holds saved views.
	SpaceView
	// SpaceSetting holds cluster settings.
	SpaceSetting
	// SpaceQuota holds quotas, whose bodies the machine reads; see Quota.
	SpaceQuota
)

// Document is a small record that the API stores in the state. Its body is opaque to the machine.
type Document struct {
	Space     DocumentSpace
	Name      string
	Revision  uint64 // of the last change; never reused, even after a deletion or restore
	ChangedAt Time
	Body      []byte // shared with the machine; must not be modified
}

// Special values for the If field of PutDocument and DeleteDocument.
const (
	// AnyRevision makes the change unconditional.
	AnyRevision uint64 = 0
	// NoRevision requires that the document does not exist.
	NoRevision uint64 = math.MaxUint64
)

// PutDocument creates or replaces a document: Items[0] = {Code, Other: its revision}. The error
// codes are:
//   - DocumentChanged if the condition If fails. Other is the current revision, or 0 if the
//     document does not exist.
//   - DocumentsFull if the document is too large or would exceed the limits on all documents.
//   - Invalid unless Space is set and Name has 1 to 256 bytes of UTF-8 without control characters.
type PutDocument struct {
	Space DocumentSpace
	Name  string
	Body  []byte
	If    uint64 // the required revision, AnyRevision or NoRevision
}

// DeleteDocument removes a document: Items[0] = {Code}. The code is DocumentChanged if the
// condition If fails. An unconditional deletion of a missing document succeeds.
type DeleteDocument struct {
	Space DocumentSpace
	Name  string
	If    uint64 // the required revision, or AnyRevision
}

// Limits on documents. All but maxDocuments are in bytes.
const (
	maxDocumentName  = 256
	maxDocumentBody  = 64 << 10
	maxDocuments     = 10_000
	maxDocumentBytes = 32 << 20 // of all names and bodies
)

// documents holds the documents of all spaces.
type documents struct {
	byKey  map[uniqueKey]*document
	spaces map[DocumentSpace]*documentSpace
	bytes  int    // of names and bodies
	loaded uint64 // upper bound of the revisions assigned before the state was loaded
	hashes hashSum
}

type documentSpace struct {
	sorted  []*document // by name
	changed uint64      // revision of the last change or deletion in this space
}

type document struct {
	hashPart
	Document
}

func newDocuments() documents {
	return documents{byKey: map[uniqueKey]*document{}, spaces: map[DocumentSpace]*documentSpace{}}
}

func (d *document) size() int { return len(d.Name) + len(d.Body) }

// documentKey is the key of a document's record. It begins with the space.
func documentKey(space DocumentSpace, name string) uniqueKey {
	key := makeUniqueKey(uint32(space), name)
	key[0] = byte(space)
	return key
}

// find returns the index at which name is or would be inserted, and whether it is present.
func (s *documentSpace) find(name string) (int, bool) {
	return slices.BinarySearchFunc(s.sorted, name, func(d *document, name string) int { return strings.Compare(d.Name, name) })
}

// Document returns a document, or false if it does not exist.
func (m *Machine) Document(space DocumentSpace, name string) (Document, bool) {
	if s := m.documents.spaces[space]; s != nil {
		if i, ok := s.find(name); ok {
			return s.sorted[i].Document, true
		}
	}
	return Document{}, false
}

// Documents returns up to limit documents of a space whose names sort after the given name, in order.
func (m *Machine) Documents(space DocumentSpace, after string, limit int) []Document {
	s := m.documents.spaces[space]
	if s == nil || limit <= 0 {
		return nil
	}
	i, there := s.find(after)
	rest := s.sorted[i+b2i(there):]
	found := make([]Document, min(limit, len(rest)))
	for i := range found {
		found[i] = rest[i].Document
	}
	return found
}

// DocumentsRevision returns a value that changes whenever a document in the space changes,
// including through a restore. It is meant for invalidating local caches, and may differ between
// members.
func (m *Machine) DocumentsRevision(space DocumentSpace) uint64 {
	if s := m.documents.spaces[space]; s != nil {
		return max(s.changed, m.documents.loaded)
	}
	return m.documents.loaded
}

// nextRevision assigns a revision. Revisions share the fencing token counter, because a restore
// advances that counter past every value that may have been issued.
func (m *Machine) nextRevision() uint64 {
	m.lastToken++
	return m.lastToken
}

func (*PutDocument) opcode() opcode    { return opPutDocument }
func (*PutDocument) level() uint32     { return levelDocuments }
func (*PutDocument) creates() creation { return creation{} }
func (*PutDocument) needs(*needWalk)   {}

func (c *PutDocument) apply(m *Machine) Result {
	key := documentKey(c.Space, c.Name)
	d := m.documents.byKey[key]
	if c.Space == 0 || !isDocumentName(c.Name) {
		return Result{Items: []Item{{Code: Invalid}}}
	}
	if !d.is(c.If) {
		return d.refuse()
	}
	grows := len(c.Name) + len(c.Body)
	if d != nil {
		grows -= d.size()
	}
	if len(c.Body) > maxDocumentBody || (d == nil && len(m.documents.byKey) >= m.bounds.documents) ||
		(grows > 0 && m.documents.bytes+grows > m.bounds.documentBytes) {
		return Result{Items: []Item{{Code: DocumentsFull}}}
	}
	if d == nil {
		d = &document{Document: Document{Space: c.Space, Name: strings.Clone(c.Name)}}
		m.enterDocument(key, d)
	}
	m.documents.bytes += grows
	d.Body = bytes.Clone(c.Body)
	d.ChangedAt = m.now
	d.Revision = m.touchDocument(key, c.Space)
	m.documents.hashes.changed(d)
	m.dirty.bytes += d.size()
	m.documentChanged(c.Space, c.Name)
	return Result{Items: []Item{{Other: d.Revision}}}
}

func (*DeleteDocument) opcode() opcode    { return opDeleteDocument }
func (*DeleteDocument) level() uint32     { return levelDocuments }
func (*DeleteDocument) creates() creation { return creation{} }
func (*DeleteDocument) needs(*needWalk)   {}

func (c *DeleteDocument) apply(m *Machine) Result {
	key := documentKey(c.Space, c.Name)
	d := m.documents.byKey[key]
	if !d.is(c.If) {
		return d.refuse()
	}
	if d != nil {
		s := m.documents.spaces[c.Space]
		i, _ := s.find(c.Name)
		s.sorted = slices.Delete(s.sorted, i, i+1)
		delete(m.documents.byKey, key)
		m.documents.bytes -= d.size()
		m.documents.hashes.drop(d)
		m.touchDocument(key, c.Space)
		m.documentChanged(c.Space, c.Name)
	}
	return Result{Items: []Item{{}}}
}

// is reports whether d, which is nil for a missing document, satisfies revision, the If condition
// of a command.
func (d *document) is(revision uint64) bool {
	switch {
	case revision == AnyRevision:
		return true
	case d == nil:
		return revision == NoRevision
	}
	return d.Revision == revision
}

func (d *document) refuse() Result {
	i := Item{Code: DocumentChanged}
	if d != nil {
		i.Other = d.Revision
	}
	return Result{Items: []Item{i}}
}

func isDocumentName(name string) bool {
	control := func(r rune) bool { return r < ' ' || (0x7f <= r && r < 0xa0) }
	return len(name) > 0 && len(name) <= maxDocumentName && utf8.ValidString(name) && !strings.ContainsFunc(name, control)
}

// enterDocument adds a new document to the indexes.
func (m *Machine) enterDocument(key uniqueKey, d *document) {
	s := m.documents.spaces[d.Space]
	if s == nil {
		s = &documentSpace{}
		m.documents.spaces[d.Space] = s
	}
	i, _ := s.find(d.Name)
	s.sorted = slices.Insert(s.sorted, i, d)
	m.documents.byKey[key] = d
}

// touchDocument marks a document as changed and returns the revision of the change.
func (m *Machine) touchDocument(key uniqueKey, space DocumentSpace) uint64 {
	revision := m.nextRevision()
	m.documents.spaces[space].changed = revision
	m.dirty.markKey(KindDocument, key)
	return revision
}

func (d *document) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = append(b, byte(d.Space))
	b = appendBytes(b, d.Name)
	b = appendUint(b, d.Revision)
	b = appendInt(b, d.ChangedAt)
	return appendBytes(b, d.Body)
}

func (d *document) hashNow(m *Machine) uint64 {
	m.scratch = d.append(m.scratch[:0])
	return hashOf(uint64(KindDocument)<<56, m.scratch)
}

func (m *Machine) readDocument(key, b []byte) error {
	r := reader{b: b}
	version := r.byte()
	d := &document{Document: Document{
		Space:     DocumentSpace(r.byte()),
		Name:      strings.Clone(r.string()),
		Revision:  r.uint(),
		ChangedAt: r.int(),
	}}
	d.Body = bytes.Clone(r.bytes())
	own := documentKey(d.Space, d.Name)
	if r.done() != nil || version != recordVersion || d.Space == 0 || d.Revision == 0 || !bytes.Equal(key, own[:]) {
		return errCorrupt
	}
	m.enterDocument(own, d)
	m.documents.bytes += d.size()
	m.documents.hashes.changed(d)
	return nil
}

func (c *PutDocument) encode(b []byte) []byte {
	b = append(b, byte(c.Space))
	b = appendBytes(b, c.Name)
	b = appendBytes(b, c.Body)
	return appendUint(b, c.If)
}

func (c *PutDocument) decode(r *reader) {
	c.Space = DocumentSpace(r.byte())
	c.Name = r.string()
	c.Body = r.bytes()
	c.If = r.uint()
}

func (c *DeleteDocument) encode(b []byte) []byte {
	b = append(b, byte(c.Space))
	b = appendBytes(b, c.Name)
	return appendUint(b, c.If)
}

func (c *DeleteDocument) decode(r *reader) {
	c.Space = DocumentSpace(r.byte())
	c.Name = r.string()
	c.If = r.uint()
}
