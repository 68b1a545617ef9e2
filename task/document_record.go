package task

import (
	"bytes"
	"slices"
	"strings"
)

// documentRecords is the row of KindDocument in recordKinds. Quotas are stored as documents.
var documentRecords = recordKind{
	keyed:  true,
	load:   func(l *Loader, key, value []byte) error { return l.m.documents.load(key, value) },
	encode: encodeDocument,
	hashes: func(m *Machine) *hashSum { return &m.documents.hashes },
	checks: []func(*checker){(*checker).documents, (*checker).quotas},
}

// append encodes the record of a document, which documentTable.load reads.
func (d *document) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = append(b, byte(d.Space))
	b = appendBytes(b, d.Name)
	b = appendUint(b, d.Revision)
	b = appendInt(b, d.ChangedAt)
	return appendBytes(b, d.Body)
}

// encodeDocument encodes a document, such as an access token or an alert.
func encodeDocument(m *Machine, b []byte, k recordKey) []byte {
	if d := m.documents.byKey[k.key]; d != nil {
		return d.append(b)
	}
	return nil
}

// hashNow returns the document's part of the state hash.
func (d *document) hashNow(m *Machine) uint64 {
	m.scratch = d.append(m.scratch[:0])
	return hashOf(uint64(KindDocument)<<56, m.scratch)
}

// load loads a document from the state file.
func (t *documentTable) load(key, value []byte) error {
	r := reader{b: value}
	version := r.byte()
	loaded := &document{Document: Document{
		Space:     DocumentSpace(r.byte()),
		Name:      strings.Clone(r.string()),
		Revision:  r.uint(),
		ChangedAt: r.int(),
		Body:      bytes.Clone(r.bytes()),
	}}
	if r.done() != nil || version != recordVersion {
		return errCorrupt
	}
	if loaded.Space == 0 || loaded.Revision == 0 {
		return errCorrupt
	}

	// A record under any other key would not be replaced or deleted with the document.
	wantKey := documentKey(loaded.Space, loaded.Name)
	if !bytes.Equal(key, wantKey[:]) {
		return errCorrupt
	}

	t.add(wantKey, loaded)
	t.bytes += loaded.size()
	t.hashes.changed(loaded)
	return nil
}

// finishLoading makes every space count as changed, because the state may be another than before.
func (t *documentTable) finishLoading(m *Machine) {
	t.loaded = m.lastToken // no loaded document has a higher revision
}

// kept returns the records of the documents that an online restore carries over, sorted by key.
func (t *documentTable) kept(m *Machine) (kept []Record) {
	for key, document := range t.byKey {
		isKeptQuota := document.Space == SpaceQuota && m.level >= levelRestoreKeepsQuotas
		if IsKept(KindDocument, key[:]) || isKeptQuota {
			kept = append(kept, Record{
				Kind:  KindDocument,
				Key:   bytes.Clone(key[:]),
				Value: document.append(nil),
			})
		}
	}
	slices.SortFunc(kept, compareRecords)
	return kept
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
