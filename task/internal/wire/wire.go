// Package wire has the primitives from which the state machine's log entries and stored records are
// built. Released formats depend on every byte that they write, so none may change.
package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"unsafe"
)

// ErrCorrupt is the error for malformed input.
var ErrCorrupt = errors.New("malformed encoding")

// AppendUint encodes v as a varint.
func AppendUint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// AppendInt encodes v as a signed varint.
func AppendInt(b []byte, v int64) []byte { return binary.AppendVarint(b, v) }

// AppendBytes encodes the length of v, and then v.
func AppendBytes[T ~string | ~[]byte](b []byte, v T) []byte {
	b = binary.AppendUvarint(b, uint64(len(v)))
	return append(b, v...)
}

// AppendBool encodes v as one byte.
func AppendBool(b []byte, v bool) []byte { return append(b, bit(v)) }

func bit(v bool) byte {
	if v {
		return 1
	}
	return 0
}

// Reader decodes the output of the Append functions. After an error it returns zero values, so the
// caller checks Done or Failed once at the end. It never returns a count that exceeds the remaining
// bytes, so a corrupt length cannot cause a large allocation.
//
// Decoded strings and byte slices alias the input. A caller that retains one must clone it.
type Reader struct {
	b   []byte
	bad bool
}

// NewReader returns a Reader of b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Continue makes b the remaining input. An earlier failure still counts.
func (r *Reader) Continue(b []byte) { r.b = b }

// Len returns the number of remaining bytes.
func (r *Reader) Len() int { return len(r.b) }

// Remaining returns the remaining bytes without consuming them.
func (r *Reader) Remaining() []byte { return r.b }

// Rest consumes and returns the remaining bytes.
func (r *Reader) Rest() []byte {
	rest := r.b
	r.b = nil
	return rest
}

// NextIs reports whether the remaining input starts with the byte v, without consuming it.
func (r *Reader) NextIs(v byte) bool { return len(r.b) > 0 && r.b[0] == v }

// Failed reports whether decoding has failed.
func (r *Reader) Failed() bool { return r.bad }

// Fail marks the input as corrupt and discards the rest, which ends every loop over it.
func (r *Reader) Fail() {
	r.bad = true
	r.b = nil
}

// Uint decodes the output of AppendUint.
func (r *Reader) Uint() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 { // fast path: a varint of one byte
		v := uint64(r.b[0])
		r.b = r.b[1:]
		return v
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// UintMax reads an unsigned integer, and fails if it exceeds limit.
func (r *Reader) UintMax(limit uint64) uint64 {
	v := r.Uint()
	if v > limit {
		r.Fail()
		return 0
	}
	return v
}

// Uint16 is Uint for a value of 16 bits.
func (r *Reader) Uint16() uint16 { return uint16(r.UintMax(math.MaxUint16)) }

// Uint32 is Uint for a value of 32 bits.
func (r *Reader) Uint32() uint32 { return uint32(r.UintMax(math.MaxUint32)) }

// Int decodes the output of AppendInt.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.b) == 0 {
		r.Fail()
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

// ByteMax reads a byte, and fails if it exceeds limit.
func (r *Reader) ByteMax(limit byte) byte {
	v := r.Byte()
	if v > limit {
		r.Fail()
		return 0
	}
	return v
}

// Bool decodes the output of AppendBool.
func (r *Reader) Bool() bool { return r.ByteMax(1) == 1 }

// Fixed64 reads eight bytes as a big-endian number.
func (r *Reader) Fixed64() uint64 {
	if len(r.b) < 8 {
		r.Fail()
		return 0
	}
	v := binary.BigEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

// Bytes decodes the output of AppendBytes.
func (r *Reader) Bytes() []byte {
	n := r.Uint()
	if n > uint64(len(r.b)) {
		r.Fail()
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// Text is Bytes for a string.
func (r *Reader) Text() string {
	v := r.Bytes()
	return unsafe.String(unsafe.SliceData(v), len(v))
}

// Count reads the length of a list whose elements take at least one byte each.
func (r *Reader) Count() int { return int(r.UintMax(uint64(len(r.b)))) }

// CountOf reads the length of a list whose elements take at least minSize bytes each.
func (r *Reader) CountOf(minSize int) int { return int(r.UintMax(uint64(len(r.b) / minSize))) }

// Fill reads exactly len(dst) bytes into dst.
func (r *Reader) Fill(dst []byte) {
	if len(r.b) < len(dst) {
		r.Fail()
		return
	}
	copy(dst, r.b)
	r.b = r.b[len(dst):]
}

// Done returns ErrCorrupt if decoding failed or input remains.
func (r *Reader) Done() error {
	if r.bad || len(r.b) != 0 {
		return ErrCorrupt
	}
	return nil
}

// AppendNames encodes a list of strings.
func AppendNames(b []byte, names []string) []byte {
	b = AppendUint(b, uint64(len(names)))
	for _, name := range names {
		b = AppendBytes(b, name)
	}
	return b
}

// Names decodes the output of AppendNames.
func (r *Reader) Names() (names []string) {
	for range r.Count() {
		names = append(names, r.Text())
	}
	return names
}

// AppendFlagged encodes a value below 128 and a flag in one byte. It is only for released
// encodings; see task/tail.go.
func AppendFlagged(b []byte, v byte, flag bool) []byte { return append(b, v|bit(flag)<<7) }

// Flagged decodes the output of AppendFlagged, whose value must not exceed limit.
func (r *Reader) Flagged(limit byte) (v byte, flag bool) {
	b := r.Byte()
	v = b & 0x7f
	flag = b>>7 != 0
	if v > limit {
		r.Fail()
		return 0, false
	}
	return v, flag
}

// AppendFlags encodes up to eight booleans in one byte, the first in the lowest bit.
func AppendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		bits |= bit(set) << i
	}
	return append(b, bits)
}

// Flags decodes the output of AppendFlags. It fails if a bit beyond the given flags is set.
func (r *Reader) Flags(flags ...*bool) {
	bits := r.ByteMax(byte(1<<len(flags) - 1))
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

// AppendNumbers encodes a list of numbers, such as those of journal entries.
func AppendNumbers(b []byte, numbers []uint32) []byte {
	b = AppendUint(b, uint64(len(numbers)))
	for _, n := range numbers {
		b = AppendUint(b, uint64(n))
	}
	return b
}

// Numbers decodes the output of AppendNumbers.
func (r *Reader) Numbers() (numbers []uint32) {
	for range r.Count() {
		numbers = append(numbers, r.Uint32())
	}
	return numbers
}
