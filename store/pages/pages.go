// Package pages reads the pages of a bbolt file directly, to validate the file before bbolt opens
// it (Check), to recover readable data from a damaged file (Salvage), and to read ahead of a cursor
// (Ahead). It knows only bbolt's format; the Visitor interprets checksums, keys and values.
//
// This package is not for applications; see docs/reference/go-packages.md.
package pages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"slices"
)

// A bbolt file is an array of pages of one size. The first two are meta pages, each of which
// describes a commit and points to the root of a B+tree. The values of this root tree are the
// buckets. Each bucket is a tree of its own or, if it is small, a single leaf that is stored inline
// in that value.
//
// A page of a tree has a header, an array of elements, and then the keys and values in element
// order, without gaps. If they do not fit, the page continues in the pages that follow it, its
// overflow pages. Integers use the machine's byte order:
//
//	header          page ID(8) flags(2) element count(2) overflow pages(4)
//	branch element  key offset(4) key size(4) child page ID(8)
//	leaf element    flags(4) key offset(4) key size(4) value size(4)
//	bucket          root page ID(8) sequence(8), and the inline page if that ID is 0
const (
	// Sizes in bytes.
	pageHeader   = 16
	pageElement  = 16
	bucketHeader = 16
	pageIDSize   = 8

	// The flags of a page.
	pageBranch   = 0x01
	pageLeaf     = 0x02
	pageFreelist = 0x10

	elementBucket = 0x01 // flag of a leaf element: the value is a bucket

	// The meta pages. Their fields follow the page header; see metaAt.
	metaPages    = 2
	metaMagic    = 0xED0CDAED
	metaVersion  = 2
	metaChecksum = 56 // offset of the checksum in the meta
	metaSize     = 64
	noFreelist   = ^uint64(0)

	// longFreelist is the element count of a freelist page whose real count follows the header.
	longFreelist = 0xFFFF

	minPageSize = 1 << 10
	maxPageSize = 64 << 10
	maxDepth    = 48 // a tree with more levels is reported as corrupt
)

var native = binary.NativeEndian

// ErrCorrupt means that data on disk differs from what was written. The error message gives the
// location.
var ErrCorrupt = errors.New("corrupt")

// ErrFormat means that a file was written by a newer version. No error is both ErrFormat and
// ErrCorrupt.
var ErrFormat = errors.New("unknown format")

// ErrSkipBucket is returned by Visitor.Bucket to leave a bucket's pages unread.
var ErrSkipBucket = errors.New("skip this bucket")

// Visitor receives the contents of a file: each bucket, followed by its keys in order.
type Visitor interface {
	// Bucket starts a bucket, and returns the number of leading bytes of each value to pass to Leaf.
	Bucket(name string) (head int, err error)
	// Leaf receives a key, the leading bytes of its value, and the value's full size. The slices
	// are valid only during the call.
	Leaf(bucket string, key, head []byte, size int) error
}

// Check reads all reachable pages of a bbolt file, and returns ErrCorrupt unless they have exactly
// the layout that bbolt writes. v may be nil.
//
// bbolt does not validate its pages. A damaged page can make it return the wrong key or panic, even
// on an internal goroutine where the panic cannot be recovered. Check therefore requires each page
// to have the right ID and type, contiguous elements, no more overflow pages than it needs, ordered
// keys within the range that its parent specifies, and exactly one parent. This detects a flipped
// bit anywhere except in keys and values, which the caller protects with checksums.
func Check(path string, v Visitor) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	defer file.Close()

	c := checker{file: file, visitor: v}
	err = c.check(file)

	_, unreadable := errors.AsType[*fs.PathError](err)
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrFormat) || unreadable {
		return fmt.Errorf("%s: %w", path, err)
	}
	return err
}

// Salvage reads as much of a damaged file as possible. It passes the keys of all intact pages to v,
// and calls lost for each unreadable part of a bucket. It returns ErrCorrupt if nothing can be
// found, because both meta pages or the list of buckets are damaged.
func Salvage(path string, v Visitor, lost func(bucket string, err error)) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()

	c := checker{file: file, visitor: v, lost: lost}
	return c.check(file)
}

// ForgetLastCommit erases the newer meta page of a file, which then opens at the previous commit.
// That commit is intact unless a later transaction has begun to write.
func ForgetLastCommit(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	c := &checker{file: f}
	last, err := c.readMeta(info.Size())
	if errors.Is(err, ErrCorrupt) {
		return nil // the file has no commit
	}
	if err != nil {
		return err
	}

	zeros := make([]byte, pageHeader+metaSize)
	_, err = f.WriteAt(zeros, last.at)
	return err
}

// checker walks the trees of one commit, depth first.
type checker struct {
	file     File
	visitor  Visitor // may be nil
	pageSize int
	end      uint64           // first page ID after the pages in use
	seen     []uint64         // one bit for each page, set once something refers to it
	buffers  [maxDepth][]byte // the current page at each depth, without its overflow pages
	spill    []byte           // the latest read from overflow pages; see bytes

	// lost is called for each unreadable part of a bucket, after which the walk continues. If it is
	// nil, damage ends the walk.
	lost func(bucket string, err error)
}

// meta holds the fields of a meta page that the checker needs.
type meta struct {
	at       int64 // offset of the page
	version  uint32
	pageSize uint32
	root     uint64 // page ID of the root tree's root
	freelist uint64 // page ID of the list of free pages, or noFreelist
	end      uint64 // first page ID after the pages in use
	txid     uint64 // ID of the transaction that wrote the page
}

// badPage returns an ErrCorrupt that names the damaged page.
func badPage(id uint64, format string, args ...any) error {
	return fmt.Errorf("%w: page %d: %s", ErrCorrupt, id, fmt.Sprintf(format, args...))
}

// check checks the pages of the last commit of file, which is c.file.
func (c *checker) check(file *os.File) error {
	m, err := c.lastCommit()
	if err != nil {
		return err
	}
	stopReadAhead := readAhead(file, int64(m.end)*int64(m.pageSize))
	defer stopReadAhead()
	return c.checkCommit(m)
}

// lastCommit returns the meta page of the last commit, and checks that the file has its pages.
func (c *checker) lastCommit() (meta, error) {
	info, err := c.file.Stat()
	if err != nil {
		return meta{}, err
	}
	m, err := c.readMeta(info.Size())
	if err == nil && m.end > uint64(info.Size())/uint64(m.pageSize) {
		err = fmt.Errorf("%w: the file is truncated: it has %d bytes and needs %d pages of %d",
			ErrCorrupt, info.Size(), m.end, m.pageSize)
	}
	return m, err
}

// checkCommit checks the pages of the commit that m describes.
func (c *checker) checkCommit(m meta) error {
	c.pageSize = int(m.pageSize)
	c.end = m.end
	c.seen = make([]uint64, m.end/64+1)
	c.seen[0] = 0b11 // the meta pages

	if err := c.walk(pageRef{id: m.root, root: true}); err != nil {
		return err
	}
	if m.freelist != noFreelist {
		return c.checkFreelist(m.freelist)
	}
	return nil
}

// readMeta selects the meta page as bbolt does: the valid one with the higher transaction ID.
func (c *checker) readMeta(fileSize int64) (meta, error) {
	best, found := c.metaAt(0, fileSize)

	// The offset of the second meta page is the page size. If the first one is damaged, that size
	// is unknown, and every possible size is tried.
	var offsets []int64
	if found {
		offsets = []int64{int64(best.pageSize)}
	} else {
		for size := int64(minPageSize); size <= maxPageSize; size *= 2 {
			offsets = append(offsets, size)
		}
	}
	for _, at := range offsets {
		second, valid := c.metaAt(at, fileSize)
		if !valid || int64(second.pageSize) != at {
			continue
		}
		if !found || second.txid > best.txid {
			best = second
			found = true
		}
	}

	if !found {
		return meta{}, fmt.Errorf("%w: not a bbolt file, or both of its meta pages are damaged",
			ErrCorrupt)
	}
	if best.version != metaVersion {
		return meta{}, fmt.Errorf("%w: the file has version %d of bbolt's format",
			ErrFormat, best.version)
	}
	return best, nil
}

// metaAt reads the meta page at an offset of the file, and reports whether it is valid.
func (c *checker) metaAt(at, fileSize int64) (meta, bool) {
	var b [pageHeader + metaSize]byte
	if at+int64(len(b)) > fileSize {
		return meta{}, false
	}
	if _, err := c.file.ReadAt(b[:], at); err != nil {
		return meta{}, false
	}

	fields := b[pageHeader:]
	magic := native.Uint32(fields)
	m := meta{
		at:       at,
		version:  native.Uint32(fields[4:]),
		pageSize: native.Uint32(fields[8:]),
		root:     native.Uint64(fields[16:]),
		freelist: native.Uint64(fields[32:]),
		end:      native.Uint64(fields[40:]),
		txid:     native.Uint64(fields[48:]),
	}

	sum := fnv.New64a()
	_, _ = sum.Write(fields[:metaChecksum])
	intact := magic == metaMagic && native.Uint64(fields[metaChecksum:]) == sum.Sum64()
	return m, intact && isPageSize(m.pageSize)
}

func isPageSize(size uint32) bool {
	isPowerOfTwo := size&(size-1) == 0
	return isPowerOfTwo && size >= minPageSize && size <= maxPageSize
}

// markSeen marks count pages, starting at id, as referenced. It fails if one is out of bounds or
// already referenced.
func (c *checker) markSeen(id, count uint64) error {
	if id < metaPages || id >= c.end || count > c.end-id {
		return badPage(id, "out of bounds")
	}
	for p := id; p < id+count; p++ {
		word := &c.seen[p/64]
		bit := uint64(1) << (p % 64)
		if *word&bit != 0 {
			return badPage(p, "referenced twice")
		}
		*word |= bit
	}
	return nil
}

// header is the decoded header of a page.
type header struct {
	id       uint64
	flags    uint16
	count    int    // number of elements
	overflow uint64 // number of overflow pages
}

func readHeader(b []byte) header {
	return header{
		id:       native.Uint64(b),
		flags:    native.Uint16(b[8:]),
		count:    int(native.Uint16(b[10:])),
		overflow: uint64(native.Uint32(b[12:])),
	}
}

// markOverflowSeen is markSeen for the overflow pages of a page.
func (c *checker) markOverflowSeen(h header) error {
	if h.overflow == 0 {
		return nil
	}
	return c.markSeen(h.id+1, h.overflow)
}

// read fills b from the given offset within page id.
func (c *checker) read(b []byte, id uint64, offset int) error {
	_, err := c.file.ReadAt(b, int64(id)*int64(c.pageSize)+int64(offset))
	if errors.Is(err, io.EOF) {
		return badPage(id, "beyond the end of the file")
	}
	return err
}

// pageRef is a parent's reference to a page. The page's keys must be in [low, high). A nil bound is
// unlimited.
type pageRef struct {
	id        uint64
	root      bool   // whether the page is in the root tree, whose values are all buckets
	bucket    string // the bucket that the page belongs to
	head      int    // number of leading value bytes to pass to the visitor
	low, high []byte
	depth     int // number of pages above this one, including those of the root tree
}

// covers reports whether a key is in the range that the parent allows.
func (r *pageRef) covers(key []byte) bool {
	if bytes.Compare(key, r.low) < 0 {
		return false
	}
	return r.high == nil || bytes.Compare(key, r.high) < 0
}

// child returns the reference to a child of the branch page r, whose keys start at low.
func (r *pageRef) child(id uint64, low []byte) pageRef {
	child := *r
	child.id = id
	child.low = low
	child.depth++
	return child
}

// walk checks a page and its descendants.
func (c *checker) walk(ref pageRef) error {
	if ref.depth == maxDepth {
		return badPage(ref.id, "tree is too deep")
	}
	p, err := c.load(ref)
	if err != nil {
		return err
	}
	end, err := c.elements(ref, p)
	if err != nil {
		return err
	}

	has := p.size / c.pageSize
	needs := max(1, (end+c.pageSize-1)/c.pageSize)
	if has != needs {
		return badPage(ref.id, "has %d pages and needs %d", has, needs)
	}
	return nil
}

// load reads the header and the elements of a page, and marks the page as seen.
func (c *checker) load(ref pageRef) (page, error) {
	if err := c.markSeen(ref.id, 1 /* count */); err != nil {
		return page{}, err
	}
	if c.buffers[ref.depth] == nil {
		c.buffers[ref.depth] = make([]byte, c.pageSize)
	}
	data := c.buffers[ref.depth]
	if err := c.read(data, ref.id, 0 /* offset */); err != nil {
		return page{}, err
	}

	h := readHeader(data)
	if h.id != ref.id {
		return page{}, badPage(ref.id, "has the page ID %d", h.id)
	}
	if err := c.markOverflowSeen(h); err != nil {
		return page{}, err
	}
	p := page{
		id:    ref.id,
		data:  data,
		flags: h.flags,
		count: h.count,
		size:  (int(h.overflow) + 1) * c.pageSize,
	}

	if p.elementsEnd() > p.size {
		return page{}, badPage(ref.id, "too many elements")
	}
	if p.elementsEnd() > len(data) { // the elements continue in the overflow pages
		p.data = make([]byte, p.elementsEnd())
		if err := c.read(p.data, ref.id, 0 /* offset */); err != nil {
			return page{}, err
		}
	}
	return p, nil
}

// page is a partly loaded page. data includes at least the header and the elements.
type page struct {
	id    uint64
	data  []byte
	flags uint16
	count int
	size  int // size in bytes, including overflow pages
}

// elementsEnd returns the offset after the array of elements, where the first key starts.
func (p page) elementsEnd() int { return pageHeader + p.count*pageElement }

// bytes returns n bytes at offset at of the page. If they are not loaded, it reads them into
// c.spill, where they remain until the next such read.
func (c *checker) bytes(p page, at, n int) ([]byte, error) {
	if at+n <= len(p.data) {
		return p.data[at : at+n : at+n], nil
	}
	c.spill = slices.Grow(c.spill[:0], n)[:n]
	return c.spill, c.read(c.spill, p.id, at)
}

// elements checks the elements of a page and the pages that they refer to. It returns the offset
// after the last element's data.
func (c *checker) elements(ref pageRef, p page) (int, error) {
	if p.flags != pageBranch && p.flags != pageLeaf {
		return 0, badPage(ref.id, "unexpected kind %#x", p.flags)
	}
	if p.flags == pageBranch && p.count == 0 {
		return 0, badPage(ref.id, "branch without children")
	}

	at := p.elementsEnd() // where the next key must start
	var previous []byte   // the key of the previous element

	// In a branch page, each element's key is the lower bound of its own child and the upper bound
	// of the previous child. A child is therefore walked one iteration after its element is read.
	var child pageRef
	for i := range p.count {
		e := readElement(p, i)
		if e.start != at || !e.fits(p) {
			return 0, badPage(ref.id, "element %d is out of place", i)
		}
		key, head, err := c.keyAndHead(p, e, ref.head)
		if err != nil {
			return 0, err
		}
		ascends := i == 0 || bytes.Compare(previous, key) < 0
		if !ascends || !ref.covers(key) {
			return 0, badPage(ref.id, "element %d is out of order", i)
		}
		previous = key
		at += e.keySize + e.valueSize

		if p.flags == pageLeaf {
			if err := c.leafElement(ref, p, e, key, head); err != nil {
				return 0, err
			}
			continue
		}
		if i > 0 {
			child.high = key
			if err := c.descend(child); err != nil {
				return 0, err
			}
		}
		child = ref.child(e.page, key)
	}

	if p.flags == pageBranch {
		return at, c.descend(child) // the last child has the upper bound of its parent
	}
	return at, nil
}

// keyAndHead returns the key of an element and up to headSize leading bytes of its value. The key
// remains valid while the page is checked. head may point into c.spill, so it is valid only until
// the next call of checker.bytes.
func (c *checker) keyAndHead(p page, e element, headSize int) (key, head []byte, err error) {
	b, err := c.bytes(p, e.start, e.keySize+min(e.valueSize, headSize))
	if err != nil {
		return nil, nil, err
	}

	key = b[:e.keySize]
	inSpill := e.start+len(b) > len(p.data)
	if inSpill {
		key = bytes.Clone(key) // the next read overwrites c.spill
	}
	return key, b[e.keySize:], nil
}

// element is a decoded page element. start is an offset from the start of the page.
type element struct {
	start, keySize, valueSize int
	flags                     uint32 // leaf elements only
	page                      uint64 // child page ID; branch elements only
}

// readElement decodes the i-th element of a page. Its stored offset is relative to the element.
func readElement(p page, i int) element {
	at := pageHeader + i*pageElement
	b := p.data[at:]
	if p.flags == pageBranch {
		return element{
			start:   at + int(native.Uint32(b)),
			keySize: int(native.Uint32(b[4:])),
			page:    native.Uint64(b[8:]),
		}
	}
	return element{
		flags:     native.Uint32(b),
		start:     at + int(native.Uint32(b[4:])),
		keySize:   int(native.Uint32(b[8:])),
		valueSize: int(native.Uint32(b[12:])),
	}
}

// fits reports whether the element has a key, and its key and value end within the page.
func (e element) fits(p page) bool {
	room := p.size - e.start
	return e.keySize != 0 && e.keySize <= room && e.valueSize <= room-e.keySize
}

// leafElement checks a leaf element, which is a whole bucket in the root tree and a single key
// elsewhere.
func (c *checker) leafElement(ref pageRef, p page, e element, key, head []byte) error {
	if ref.root {
		return c.bucket(ref, p, e, key)
	}
	if e.flags != 0 {
		return badPage(p.id, "unexpected flags %#x of key %x", e.flags, key)
	}
	if c.visitor == nil {
		return nil
	}
	return c.visitor.Leaf(ref.bucket, key, head, e.valueSize)
}

// bucket checks a leaf element of the root tree, and all pages of the bucket that it describes.
func (c *checker) bucket(ref pageRef, p page, e element, name []byte) error {
	if e.flags != elementBucket || e.valueSize < bucketHeader {
		return badPage(p.id, "%q isn't a bucket", name)
	}
	value, err := c.bytes(p, e.start+e.keySize, e.valueSize)
	if err != nil {
		return err
	}
	top := pageRef{id: native.Uint64(value), bucket: string(name), depth: ref.depth + 1}

	if c.visitor != nil {
		top.head, err = c.visitor.Bucket(top.bucket)
		if errors.Is(err, ErrSkipBucket) {
			return nil
		}
		if err != nil {
			return err
		}
	}

	if isInline := top.id == 0; isInline {
		err := c.inline(top, value[bucketHeader:])
		return c.reportLost(top.bucket, err)
	}
	if e.valueSize != bucketHeader {
		return badPage(p.id, "bucket %q is too long", name)
	}
	return c.descend(top)
}

// descend walks a child page. During a salvage, damage below it does not end the parent's walk.
func (c *checker) descend(ref pageRef) error {
	err := c.walk(ref)
	return c.reportLost(ref.bucket, err)
}

// reportLost passes corruption to c.lost and returns nil, so that the walk continues. It returns
// err unchanged if c.lost is nil or err is not ErrCorrupt.
func (c *checker) reportLost(bucket string, err error) error {
	if err == nil || c.lost == nil || !errors.Is(err, ErrCorrupt) {
		return err
	}
	c.lost(bucket, err)
	return nil
}

// inline checks the only page of a small bucket, which is embedded in its parent page.
func (c *checker) inline(ref pageRef, b []byte) error {
	if len(b) < pageHeader {
		return badPage(ref.id, "bad header of bucket %q", ref.bucket)
	}
	h := readHeader(b)
	if h.id != 0 || h.overflow != 0 {
		return badPage(ref.id, "bad header of bucket %q", ref.bucket)
	}
	p := page{data: b, flags: h.flags, count: h.count, size: len(b)}
	if p.flags != pageLeaf || p.elementsEnd() > len(b) {
		return badPage(ref.id, "bad elements of bucket %q", ref.bucket)
	}

	end, err := c.elements(ref, p)
	if err != nil {
		return err
	}
	if end != len(b) {
		return badPage(ref.id, "bucket %q has the wrong size", ref.bucket)
	}
	return nil
}

// checkFreelist checks a stored list of free pages. A file has such a list only if it is the
// compacted copy that a vacuum makes, or if another bbolt tool has written it.
func (c *checker) checkFreelist(id uint64) error {
	if err := c.markSeen(id, 1 /* count */); err != nil {
		return err
	}
	firstPage := make([]byte, c.pageSize)
	if err := c.read(firstPage, id, 0 /* offset */); err != nil {
		return err
	}
	h := readHeader(firstPage)
	if h.id != id || h.flags != pageFreelist {
		return badPage(id, "not a freelist page")
	}
	if err := c.markOverflowSeen(h); err != nil {
		return err
	}

	allPages := make([]byte, (int(h.overflow)+1)*c.pageSize)
	if err := c.read(allPages, id, 0 /* offset */); err != nil {
		return err
	}
	list := allPages[pageHeader:]
	count := uint64(h.count)
	if count == longFreelist {
		count = native.Uint64(list)
		list = list[pageIDSize:]
	}
	if count > uint64(len(list)/pageIDSize) {
		return badPage(id, "too many free pages")
	}

	// A free page that is also in a tree is reported as referenced twice.
	for i := range count {
		free := native.Uint64(list[i*pageIDSize:])
		if err := c.markSeen(free, 1 /* count */); err != nil {
			return err
		}
	}
	return nil
}
