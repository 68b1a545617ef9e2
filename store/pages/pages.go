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

// The bbolt file format, which uses the machine's byte order. A page consists of a header (id 8,
// flags 2, count 2, overflow 4), an array of elements, and then the keys and values in element
// order, without gaps.
const (
	pageHeader    = 16
	pageElement   = 16
	pageBranch    = 0x01
	pageLeaf      = 0x02
	pageFreelist  = 0x10
	elementBucket = 0x01 // flag of a leaf element: the value is a bucket
	bucketHeader  = 16   // root page 8, sequence 8

	metaMagic    = 0xED0CDAED
	metaVersion  = 2
	metaChecksum = 56 // offset of the checksum in the meta
	metaSize     = 64
	noFreelist   = ^uint64(0)

	maxPageSize = 64 << 10
	maxDepth    = 48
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
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	defer f.Close()
	c := checker{file: f, visitor: v}
	if err := c.check(); err != nil {
		var pe *fs.PathError
		if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrFormat) || errors.As(err, &pe) {
			return fmt.Errorf("%s: %w", path, err)
		}
		return err
	}
	return nil
}

// Salvage reads as much of a damaged file as possible. It passes the keys of all intact pages to v,
// and calls lost for each unreadable part of a bucket. It returns ErrCorrupt if nothing can be
// found, because both meta pages or the list of buckets are damaged.
func Salvage(path string, v Visitor, lost func(bucket string, err error)) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	c := checker{file: f, visitor: v, lost: lost}
	return c.check()
}

// ForgetLastCommit erases the newer meta page of a file, which then opens at the previous commit.
// That commit is intact unless a later transaction has begun to write.
func ForgetLastCommit(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	m, err := (&checker{file: f}).readMeta(info.Size())
	if errors.Is(err, ErrCorrupt) { // the file has no commit
		return nil
	}
	if err == nil {
		_, err = f.WriteAt(make([]byte, pageHeader+metaSize), m.at)
	}
	return err
}

type checker struct {
	file     *os.File
	visitor  Visitor
	pageSize int
	end      uint64 // first page ID after the pages in use
	seen     []uint64
	buffers  [maxDepth][]byte
	spill    []byte // see bytes

	// lost is called for each unreadable part of a bucket, after which the walk continues. If it is
	// nil, damage ends the walk.
	lost func(bucket string, err error)
}

// meta holds the fields of a meta page that the checker needs.
type meta struct {
	at       int64 // offset of the page
	version  uint32
	pageSize uint32
	root     uint64
	freelist uint64
	end      uint64
	txid     uint64
}

func badPage(id uint64, format string, args ...any) error {
	return fmt.Errorf("%w: page %d: %s", ErrCorrupt, id, fmt.Sprintf(format, args...))
}

func (c *checker) check() error {
	m, err := c.lastCommit()
	if err != nil {
		return err
	}
	defer readAhead(c.file, int64(m.end)*int64(m.pageSize))()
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
	c.seen[0] = 3 // the meta pages
	if err := c.walk(pageRef{id: m.root, root: true}); err != nil {
		return err
	}
	if m.freelist != noFreelist {
		return c.checkFreelist(m.freelist)
	}
	return nil
}

// readMeta selects the meta page as bbolt does: the valid one with the higher transaction ID.
func (c *checker) readMeta(size int64) (meta, error) {
	var best meta
	found := false
	first, ok := c.metaAt(0, size)
	if ok {
		best = first
		found = true
	}
	sizes := []int64{int64(first.pageSize)}
	if !ok {
		sizes = sizes[:0]
		for n := int64(1024); n <= maxPageSize; n *= 2 {
			sizes = append(sizes, n)
		}
	}
	for _, at := range sizes {
		m, ok := c.metaAt(at, size)
		if ok && int64(m.pageSize) == at && (!found || m.txid > best.txid) {
			best = m
			found = true
		}
	}
	if !found {
		return meta{}, fmt.Errorf("%w: not a bbolt file, or both of its meta pages are damaged", ErrCorrupt)
	}
	if best.version != metaVersion {
		return meta{}, fmt.Errorf("%w: the file has version %d of bbolt's format", ErrFormat, best.version)
	}
	return best, nil
}

func (c *checker) metaAt(at, size int64) (meta, bool) {
	var b [pageHeader + metaSize]byte
	if at+int64(len(b)) > size {
		return meta{}, false
	}
	if _, err := c.file.ReadAt(b[:], at); err != nil {
		return meta{}, false
	}
	v := b[pageHeader:]
	sum := fnv.New64a()
	_, _ = sum.Write(v[:metaChecksum])
	m := meta{
		at:       at,
		version:  native.Uint32(v[4:]),
		pageSize: native.Uint32(v[8:]),
		root:     native.Uint64(v[16:]),
		freelist: native.Uint64(v[32:]),
		end:      native.Uint64(v[40:]),
		txid:     native.Uint64(v[48:]),
	}
	ok := native.Uint32(v) == metaMagic && native.Uint64(v[metaChecksum:]) == sum.Sum64() &&
		m.pageSize >= 1024 && m.pageSize <= maxPageSize && m.pageSize&(m.pageSize-1) == 0
	return m, ok
}

// markSeen marks count pages, starting at id, as referenced. It fails if one is out of bounds or
// already referenced.
func (c *checker) markSeen(id, count uint64) error {
	if id < 2 || id >= c.end || count > c.end-id {
		return badPage(id, "out of bounds")
	}
	for p := id; p < id+count; p++ {
		if c.seen[p/64]&(1<<(p%64)) != 0 {
			return badPage(p, "referenced twice")
		}
		c.seen[p/64] |= 1 << (p % 64)
	}
	return nil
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
	depth     int
}

// walk checks a page and its descendants.
func (c *checker) walk(r pageRef) error {
	if r.depth == maxDepth {
		return badPage(r.id, "tree is too deep")
	}
	if err := c.markSeen(r.id, 1); err != nil {
		return err
	}
	if c.buffers[r.depth] == nil {
		c.buffers[r.depth] = make([]byte, c.pageSize)
	}
	b := c.buffers[r.depth]
	if err := c.read(b, r.id, 0); err != nil {
		return err
	}
	overflow := uint64(native.Uint32(b[12:]))
	if native.Uint64(b) != r.id {
		return badPage(r.id, "has the page ID %d", native.Uint64(b))
	}
	if err := c.markSeen(r.id+1, overflow); overflow > 0 && err != nil {
		return err
	}
	p := page{id: r.id, data: b, flags: native.Uint16(b[8:]), count: int(native.Uint16(b[10:])), size: (int(overflow) + 1) * c.pageSize}
	if n := pageHeader + p.count*pageElement; n > len(b) {
		if n > p.size {
			return badPage(r.id, "too many elements")
		}
		p.data = make([]byte, n)
		if err := c.read(p.data, r.id, 0); err != nil {
			return err
		}
	}
	end, err := c.elements(r, p)
	if err != nil {
		return err
	}
	if pages := max(1, (end+c.pageSize-1)/c.pageSize); uint64(pages) != overflow+1 {
		return badPage(r.id, "has %d pages and needs %d", overflow+1, pages)
	}
	return nil
}

// page is a partly loaded page. data includes at least the header and the elements.
type page struct {
	id    uint64
	data  []byte
	flags uint16
	count int
	size  int // size in bytes, including overflow pages
}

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
func (c *checker) elements(r pageRef, p page) (int, error) {
	if p.flags != pageBranch && p.flags != pageLeaf {
		return 0, badPage(r.id, "unexpected kind %#x", p.flags)
	}
	if p.flags == pageBranch && p.count == 0 {
		return 0, badPage(r.id, "branch without children")
	}
	at := pageHeader + p.count*pageElement
	var previous []byte
	var child pageRef // visited once the next key gives its upper bound
	for i := range p.count {
		e := readElement(p, i)
		if e.start != at || e.keySize == 0 || e.keySize > p.size-at || e.valueSize > p.size-at-e.keySize {
			return 0, badPage(r.id, "element %d is out of place", i)
		}
		head, err := c.bytes(p, at, e.keySize+min(e.valueSize, r.head))
		if err != nil {
			return 0, err
		}
		key := head[:e.keySize]
		if at+len(head) > len(p.data) { // the key outlives c.spill
			key = bytes.Clone(key)
		}
		head = head[e.keySize:]
		if (i > 0 && bytes.Compare(previous, key) >= 0) || bytes.Compare(key, r.low) < 0 || (r.high != nil && bytes.Compare(key, r.high) >= 0) {
			return 0, badPage(r.id, "element %d is out of order", i)
		}
		previous = key
		at += e.keySize + e.valueSize
		if p.flags == pageLeaf {
			if err := c.leafElement(r, p, e, key, head); err != nil {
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
		child = pageRef{id: e.page, root: r.root, bucket: r.bucket, head: r.head, low: key, high: r.high, depth: r.depth + 1}
	}
	if p.flags == pageBranch {
		return at, c.descend(child)
	}
	return at, nil
}

// element is a decoded page element. start is an offset from the start of the page.
type element struct {
	start, keySize, valueSize int
	flags                     uint32 // leaf elements only
	page                      uint64 // child page ID; branch elements only
}

func readElement(p page, i int) element {
	at := pageHeader + i*pageElement
	b := p.data[at:]
	if p.flags == pageBranch {
		return element{start: at + int(native.Uint32(b)), keySize: int(native.Uint32(b[4:])), page: native.Uint64(b[8:])}
	}
	return element{
		flags: native.Uint32(b), start: at + int(native.Uint32(b[4:])),
		keySize: int(native.Uint32(b[8:])), valueSize: int(native.Uint32(b[12:])),
	}
}

// leafElement checks a leaf element, which is a whole bucket in the root tree and a single key
// elsewhere.
func (c *checker) leafElement(r pageRef, p page, e element, key, head []byte) error {
	if !r.root {
		if e.flags != 0 {
			return badPage(p.id, "unexpected flags %#x of key %x", e.flags, key)
		}
		if c.visitor == nil {
			return nil
		}
		return c.visitor.Leaf(r.bucket, key, head, e.valueSize)
	}
	if e.flags != elementBucket || e.valueSize < bucketHeader {
		return badPage(p.id, "%q isn't a bucket", key)
	}
	value, err := c.bytes(p, e.start+e.keySize, e.valueSize)
	if err != nil {
		return err
	}
	child := pageRef{id: native.Uint64(value), bucket: string(key), depth: r.depth + 1}
	if c.visitor != nil {
		child.head, err = c.visitor.Bucket(child.bucket)
		if errors.Is(err, ErrSkipBucket) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	if child.id == 0 {
		return c.reportLost(child.bucket, c.inline(child, value[bucketHeader:]))
	}
	if e.valueSize != bucketHeader {
		return badPage(p.id, "bucket %q is too long", key)
	}
	return c.descend(child)
}

// descend walks a child page.
func (c *checker) descend(r pageRef) error { return c.reportLost(r.bucket, c.walk(r)) }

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
func (c *checker) inline(r pageRef, b []byte) error {
	if len(b) < pageHeader || native.Uint64(b) != 0 || native.Uint32(b[12:]) != 0 {
		return badPage(r.id, "bad header of bucket %q", r.bucket)
	}
	p := page{data: b, flags: native.Uint16(b[8:]), count: int(native.Uint16(b[10:])), size: len(b)}
	if p.flags != pageLeaf || pageHeader+p.count*pageElement > len(b) {
		return badPage(r.id, "bad elements of bucket %q", r.bucket)
	}
	end, err := c.elements(r, p)
	if err == nil && end != len(b) {
		err = badPage(r.id, "bucket %q has the wrong size", r.bucket)
	}
	return err
}

// checkFreelist checks a stored freelist. Only a vacuum's copy has one, or a file that another
// bbolt tool has written.
func (c *checker) checkFreelist(id uint64) error {
	b := make([]byte, c.pageSize)
	if err := c.markSeen(id, 1); err != nil {
		return err
	}
	if err := c.read(b, id, 0); err != nil {
		return err
	}
	overflow := uint64(native.Uint32(b[12:]))
	count := uint64(native.Uint16(b[10:]))
	if native.Uint64(b) != id || native.Uint16(b[8:]) != pageFreelist {
		return badPage(id, "not a freelist page")
	}
	if err := c.markSeen(id+1, overflow); overflow > 0 && err != nil {
		return err
	}
	b = make([]byte, (int(overflow)+1)*c.pageSize)
	if err := c.read(b, id, 0); err != nil {
		return err
	}
	list := b[pageHeader:]
	if count == 0xFFFF { // the real count follows
		count = native.Uint64(list)
		list = list[8:]
	}
	if count > uint64(len(list)/8) {
		return badPage(id, "too many free pages")
	}
	for i := range count {
		if err := c.markSeen(native.Uint64(list[i*8:]), 1); err != nil {
			return err
		}
	}
	return nil
}
