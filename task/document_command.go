package task

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

// PutDocument creates or replaces a document. Its result has one Item, with a Code and with the new
// revision in Other. The error codes are:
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

// DeleteDocument removes a document. Its result has one Item, whose Code is DocumentChanged if the
// condition If fails. An unconditional deletion of a missing document succeeds.
type DeleteDocument struct {
	Space DocumentSpace
	Name  string
	If    uint64 // the required revision, or AnyRevision
}

// PutDocument implements Command.

func (*PutDocument) opcode() opcode    { return opPutDocument }
func (*PutDocument) creates() creation { return creation{} }
func (*PutDocument) needs(*needWalk)   {}

func (c *PutDocument) apply(m *Machine) Result {
	if c.Space == 0 || !isDocumentName(c.Name) {
		return Result{Items: []Item{{Code: Invalid}}}
	}
	key := documentKey(c.Space, c.Name)
	stored := m.documents.byKey[key]
	if !stored.satisfies(c.If) {
		return stored.conflict()
	}

	growth := len(c.Name) + len(c.Body)
	if stored != nil {
		growth -= stored.size()
	}
	tooLarge := len(c.Body) > maxDocumentBody
	tooMany := stored == nil && len(m.documents.byKey) >= m.bounds.documents
	exceedsTotal := growth > 0 && m.documents.bytes+growth > m.bounds.documentBytes
	if tooLarge || tooMany || exceedsTotal {
		return Result{Items: []Item{{Code: DocumentsFull}}}
	}

	// The command's name and body alias a log entry, which the document outlives.
	if stored == nil {
		stored = &document{Document: Document{Space: c.Space, Name: strings.Clone(c.Name)}}
		m.documents.add(key, stored)
	}
	stored.Body = bytes.Clone(c.Body)
	stored.ChangedAt = m.now
	stored.Revision = m.documents.touch(m, key, c.Space)

	m.documents.bytes += growth
	m.documents.hashes.Changed(stored)
	m.dirty.bytes += stored.size()
	m.quotas.documentChanged(m, c.Space, c.Name)
	return Result{Items: []Item{{Other: stored.Revision}}}
}

// DeleteDocument implements Command.

func (*DeleteDocument) opcode() opcode    { return opDeleteDocument }
func (*DeleteDocument) creates() creation { return creation{} }
func (*DeleteDocument) needs(*needWalk)   {}

func (c *DeleteDocument) apply(m *Machine) Result {
	key := documentKey(c.Space, c.Name)
	stored := m.documents.byKey[key]
	if !stored.satisfies(c.If) {
		return stored.conflict()
	}
	if stored == nil {
		return Result{Items: []Item{{Code: OK}}}
	}

	inSpace := m.documents.spaces[c.Space]
	i, _ := inSpace.find(c.Name)
	inSpace.sorted = slices.Delete(inSpace.sorted, i, i+1)
	delete(m.documents.byKey, key)

	m.documents.bytes -= stored.size()
	m.documents.hashes.Drop(stored)
	m.documents.touch(m, key, c.Space)
	m.quotas.documentChanged(m, c.Space, c.Name)
	return Result{Items: []Item{{Code: OK}}}
}

// satisfies reports whether d meets the If condition of a command. d is nil for a missing document.
func (d *document) satisfies(revision uint64) bool {
	switch {
	case revision == AnyRevision:
		return true
	case d == nil:
		return revision == NoRevision
	}
	return d.Revision == revision
}

// conflict returns the result of a command whose If condition d does not satisfy. d may be nil.
func (d *document) conflict() Result {
	item := Item{Code: DocumentChanged}
	if d != nil {
		item.Other = d.Revision
	}
	return Result{Items: []Item{item}}
}

// LostRace reports whether a change of a document found another revision than its proposer had read.
// That is not the outcome of a request, because the proposer then reads the document again.
func (r *Result) LostRace() bool {
	return len(r.Items) == 1 && r.Items[0].Code == DocumentChanged
}

// isDocumentName reports whether name is valid for PutDocument.
func isDocumentName(name string) bool {
	if name == "" || len(name) > maxDocumentName {
		return false
	}
	isControl := func(r rune) bool { return r < ' ' || (0x7f <= r && r < 0xa0) } // C0, DEL and C1
	return utf8.ValidString(name) && !strings.ContainsFunc(name, isControl)
}
