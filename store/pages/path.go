package pages

import (
	"bytes"
	"sort"
)

// CheckPath checks the headers of the pages that a search for key passes in a mapped file, starting
// at a bucket's root page. It detects a page that has lost elements because its count is damaged.
// Other damage can make it panic, as it can bbolt.
func CheckPath(file []byte, pageSize int, root uint64, key []byte) error {
	mapped := Ahead{File: file, PageSize: pageSize}
	id := root
	for range maxDepth {
		p := mapped.page(id)
		known := p.flags == pageBranch || p.flags == pageLeaf
		switch {
		case native.Uint64(p.data) != id || !known:
			return badPage(id, "its header is damaged")
		case p.count == 0 || readElement(p, 0).start != pageHeader+p.count*pageElement:
			return badPage(id, "its count of %d elements is wrong", p.count)
		case p.flags == pageLeaf:
			return nil
		}
		after := sort.Search(p.count, func(i int) bool { return bytes.Compare(p.key(i), key) > 0 })
		id = readElement(p, max(after-1, 0)).page
	}
	return badPage(id, "tree is too deep")
}
