package task

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// documentRecords is the row of KindDocument in recordKinds. Quotas are stored as documents.
var documentRecords = recordKind{
	keyed:  true,
	load:   func(l *Loader, key, value []byte) error { return l.m.documents.load(key, value) },
	encode: encodeDocument,
	hashes: func(m *Machine) *hashSum { return &m.documents.hashes },
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.documents.byKey)
	},
	checks: []func(*checker){(*checker).documents, (*checker).quotas},
}

// append encodes the record of a document, which documentTable.load reads.
func (d *document) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = append(b, byte(d.Space))
	b = wire.AppendBytes(b, d.Name)
	b = wire.AppendUint(b, d.Revision)
	b = wire.AppendInt(b, d.ChangedAt)
	return wire.AppendBytes(b, d.Body)
}

// encodeDocument encodes a document, such as an access token or an alert.
func encodeDocument(m *Machine, b []byte, k recordKey) []byte {
	if d := m.documents.byKey[k.key]; d != nil {
		return d.append(b)
	}
	return nil
}

// HashNow returns the document's part of the state hash.
func (d *document) HashNow(m *Machine) uint64 {
	m.scratch = d.append(m.scratch[:0])
	return statehash.Of(uint64(KindDocument)<<56, m.scratch)
}

// load loads a document from the state file.
func (t *documentTable) load(key, value []byte) error {
	r := newReader(value)
	version := r.Byte()
	loaded := &document{Document: Document{
		Space:     DocumentSpace(r.Byte()),
		Name:      strings.Clone(r.Text()),
		Revision:  r.Uint(),
		ChangedAt: r.Int(),
		Body:      bytes.Clone(r.Bytes()),
	}}
	if r.Done() != nil || version != recordVersion {
		return wire.ErrCorrupt
	}
	if loaded.Space == 0 || loaded.Revision == 0 {
		return wire.ErrCorrupt
	}

	// A record under any other key would not be replaced or deleted with the document.
	wantKey := documentKey(loaded.Space, loaded.Name)
	if !bytes.Equal(key, wantKey[:]) {
		return wire.ErrCorrupt
	}

	t.add(wantKey, loaded)
	t.bytes += loaded.size()
	t.hashes.Changed(loaded)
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
	b = wire.AppendBytes(b, c.Name)
	b = wire.AppendBytes(b, c.Body)
	return wire.AppendUint(b, c.If)
}

func (c *PutDocument) decode(r *reader) {
	c.Space = DocumentSpace(r.Byte())
	c.Name = r.Text()
	c.Body = r.Bytes()
	c.If = r.Uint()
}

func (c *DeleteDocument) encode(b []byte) []byte {
	b = append(b, byte(c.Space))
	b = wire.AppendBytes(b, c.Name)
	return wire.AppendUint(b, c.If)
}

func (c *DeleteDocument) decode(r *reader) {
	c.Space = DocumentSpace(r.Byte())
	c.Name = r.Text()
	c.If = r.Uint()
}
