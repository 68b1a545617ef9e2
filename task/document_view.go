package task

// Document returns a document, or false if it does not exist.
func (v View) Document(space DocumentSpace, name string) (Document, bool) {
	return v.m.documents.get(space, name)
}

// Documents returns up to limit documents of a space whose names sort after the given name, in
// order.
func (v View) Documents(space DocumentSpace, after string, limit int) []Document {
	return v.m.documents.page(space, after, limit)
}

// DocumentsRevision returns a value that changes whenever a document in the space changes,
// including through a restore. It is meant for invalidating local caches, and may differ between
// members.
func (v View) DocumentsRevision(space DocumentSpace) uint64 {
	if inSpace := v.m.documents.spaces[space]; inSpace != nil {
		return max(inSpace.changed, v.m.documents.loaded)
	}
	return v.m.documents.loaded
}

// TokenRecords returns the number of named tokens and OIDC grants.
func (v View) TokenRecords() int {
	if space := v.m.documents.spaces[SpaceToken]; space != nil {
		return len(space.sorted)
	}
	return 0
}

func (t *documentTable) usage(m *Machine) []Usage {
	return []Usage{
		refusingLimit("documents", len(t.byKey), m.bounds.documents),
		refusingLimit("document_bytes", t.bytes, m.bounds.documentBytes),
	}
}
