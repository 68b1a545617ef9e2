package task

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"
	"unsafe"
)

// errCorrupt is the error that this package's decoders return for malformed input.
var errCorrupt = errors.New("malformed encoding")

func appendUint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

func appendInt(b []byte, v int64) []byte { return binary.AppendVarint(b, v) }

func appendBytes[T ~string | ~[]byte](b []byte, v T) []byte {
	b = binary.AppendUvarint(b, uint64(len(v)))
	return append(b, v...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// reader decodes the output of the append functions. After an error it returns zero values, so the
// caller checks done or bad once at the end. It never returns a count that exceeds the remaining
// bytes, so a corrupt length cannot cause a large allocation.
//
// Decoded strings and byte slices alias the input. A caller that retains one must clone it.
type reader struct {
	b         []byte
	bad       bool
	enclosing opcode      // opcode of the enclosing command, or 0
	spare     *spareTasks // may be nil
}

// fail marks the input as corrupt and discards the rest, which ends every loop over it. It is one
// statement, because with two, uintMax would exceed the compiler's budget for inlining.
func (r *reader) fail() {
	r.bad = true
	r.b = nil
}

func (r *reader) uint() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 { // fast path: a varint of one byte
		v := uint64(r.b[0])
		r.b = r.b[1:]
		return v
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// uintMax reads an unsigned integer, and fails if it exceeds limit.
func (r *reader) uintMax(limit uint64) uint64 {
	v := r.uint()
	if v > limit {
		r.fail()
		return 0
	}
	return v
}

func (r *reader) uint16() uint16 { return uint16(r.uintMax(math.MaxUint16)) }

func (r *reader) uint32() uint32 { return uint32(r.uintMax(math.MaxUint32)) }

func (r *reader) int() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.fail()
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

// byteMax reads a byte, and fails if it exceeds limit.
func (r *reader) byteMax(limit byte) byte {
	v := r.byte()
	if v > limit {
		r.fail()
		return 0
	}
	return v
}

func (r *reader) bool() bool { return r.byteMax(1) == 1 }

func (r *reader) fixed64() uint64 {
	if len(r.b) < 8 {
		r.fail()
		return 0
	}
	v := binary.BigEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

func (r *reader) bytes() []byte {
	n := r.uint()
	if n > uint64(len(r.b)) {
		r.fail()
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// string aliases the input, as bytes does.
func (r *reader) string() string {
	v := r.bytes()
	return unsafe.String(unsafe.SliceData(v), len(v))
}

// count reads the length of a list whose elements take at least one byte each.
func (r *reader) count() int { return int(r.uintMax(uint64(len(r.b)))) }

// countOf reads the length of a list whose elements take at least minSize bytes each.
func (r *reader) countOf(minSize int) int { return int(r.uintMax(uint64(len(r.b) / minSize))) }

// fill reads exactly len(dst) bytes into dst.
func (r *reader) fill(dst []byte) {
	if len(r.b) < len(dst) {
		r.fail()
		return
	}
	copy(dst, r.b)
	r.b = r.b[len(dst):]
}

// done returns errCorrupt if decoding failed or input remains.
func (r *reader) done() error {
	if r.bad || len(r.b) != 0 {
		return errCorrupt
	}
	return nil
}

func appendLabels(b []byte, labels []Label) []byte {
	b = appendUint(b, uint64(len(labels)))
	for _, l := range labels {
		b = appendBytes(b, l.Key)
		b = appendBytes(b, l.Value)
	}
	return b
}

func (r *reader) labels() []Label { return r.labelsInto(nil) }

// labelsInto decodes labels, reusing the memory of the given slice.
func (r *reader) labelsInto(labels []Label) []Label {
	n := r.count()
	if n == 0 {
		return nil
	}
	labels = slices.Grow(labels[:0], n)[:n]
	for i := range labels {
		labels[i] = Label{
			Key:   r.string(),
			Value: r.string(),
		}
	}
	return labels
}

func appendNames(b []byte, names []string) []byte {
	b = appendUint(b, uint64(len(names)))
	for _, name := range names {
		b = appendBytes(b, name)
	}
	return b
}

func (r *reader) names() (names []string) {
	for range r.count() {
		names = append(names, r.string())
	}
	return names
}

// cloneNames copies names that may alias a decoder's input.
func cloneNames(names []string) []string {
	names = slices.Clone(names)
	for i := range names {
		names[i] = strings.Clone(names[i])
	}
	return names
}

// namesSize estimates the memory of a list of names in bytes.
func namesSize(names []string) (size int) {
	const stringHeader = 16
	for _, name := range names {
		size += stringHeader + len(name)
	}
	return size
}

func appendIDs(b []byte, ids []ID) []byte {
	b = appendUint(b, uint64(len(ids)))
	for _, id := range ids {
		b = appendUint(b, uint64(id))
	}
	return b
}

func (r *reader) ids() []ID {
	n := r.count()
	if n == 0 {
		return nil
	}
	ids := make([]ID, n)
	for i := range ids {
		ids[i] = ID(r.uint())
	}
	return ids
}

func appendBackoff(b []byte, v Backoff) []byte {
	b = appendInt(b, v.Initial)
	b = appendInt(b, v.Maximum)
	b = appendUint(b, uint64(v.Multiplier))
	b = appendUint(b, uint64(len(v.Delays)))
	for _, d := range v.Delays {
		b = appendInt(b, d)
	}
	return b
}

func (r *reader) backoff() Backoff {
	v := Backoff{
		Initial:    r.int(),
		Maximum:    r.int(),
		Multiplier: r.uint32(),
	}
	if n := r.count(); n > 0 {
		v.Delays = make([]Duration, n)
		for i := range v.Delays {
			v.Delays[i] = r.int()
		}
	}
	return v
}

// appendFlagged encodes a value below 128 and a flag in one byte. It is only for released
// encodings; see tail.go.
func appendFlagged(b []byte, v byte, flag bool) []byte { return append(b, v|byte(b2i(flag))<<7) }

// flagged decodes the output of appendFlagged, whose value must not exceed limit.
func (r *reader) flagged(limit byte) (v byte, flag bool) {
	b := r.byte()
	v = b & 0x7f
	flag = b>>7 != 0
	if v > limit {
		r.fail()
		return 0, false
	}
	return v, flag
}

// appendFlags encodes up to eight booleans in one byte, the first in the lowest bit.
func appendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		bits |= byte(b2i(set)) << i
	}
	return append(b, bits)
}

// flags decodes the output of appendFlags. It fails if a bit beyond the given flags is set.
func (r *reader) flags(flags ...*bool) {
	bits := r.byteMax(byte(1<<len(flags) - 1))
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

// appendNumbers encodes a list of numbers, such as those of journal entries.
func appendNumbers(b []byte, numbers []uint32) []byte {
	b = appendUint(b, uint64(len(numbers)))
	for _, n := range numbers {
		b = appendUint(b, uint64(n))
	}
	return b
}

// numbers decodes the output of appendNumbers.
func (r *reader) numbers() (numbers []uint32) {
	for range r.count() {
		numbers = append(numbers, r.uint32())
	}
	return numbers
}
