package task

import "maps"

// documents checks the indexes, order and total size of the documents.
func (c *checker) documents() {
	table := &c.m.documents
	var count, bytes int
	for space, documents := range table.spaces {
		for i, doc := range documents.sorted {
			count++
			bytes += doc.size()

			indexed := doc.Space == space && table.byKey[documentKey(space, doc.Name)] == doc
			inOrder := i == 0 || documents.sorted[i-1].Name < doc.Name
			if !indexed || !inOrder {
				c.report("documents", 0, "document %q isn't found by its name", doc.Name)
			}
			if doc.Revision > c.m.lastToken {
				c.report("documents", 0, "revision %d of document %q has not been assigned",
					doc.Revision, doc.Name)
			}
		}
	}

	c.expect("documents", 0, "the number of documents", int64(len(table.byKey)), int64(count))
	c.expect("documents", 0, "the bytes of documents", int64(table.bytes), int64(bytes))
	checkHashes(c, "documents", &table.hashes, maps.Values(table.byKey))
}
