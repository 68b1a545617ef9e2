package filter

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode"
	"unicode/utf8"
)

// sieve rejects tasks for a search without decoding them. Every text that a search reads is stored
// verbatim, so a matching task's encoding contains each needle, apart from case and from escapes in
// the payload.
type sieve struct {
	needles [][]byte // folded
	// aliases are the folded non-ASCII letters whose lower case is an ASCII letter in a needle. A
	// task that contains an alias is never rejected.
	aliases [][]byte
}

// asciiAliases are the only non-ASCII letters whose lower case is ASCII.
var asciiAliases = []rune{'\u0130', '\u212a'}

func newSieve(search textSearch) (s sieve) {
	// Split each term at the characters that the encoding may not contain as written. A label's key
	// and value are stored without the =, and fold cannot match a non-ASCII letter in its other
	// case.
	splits := func(r rune) bool {
		return r == '=' || r == utf8.RuneError || (r >= utf8.RuneSelf && unicode.SimpleFold(r) != r)
	}
	for _, term := range search {
		if term.id != 0 { // IDs are not stored as text
			continue
		}
		for _, part := range bytes.FieldsFunc(term.text, splits) {
			s.needles = append(s.needles, fold(part))
		}
	}
	slices.Reverse(s.needles) // the value of key=value is rarer than its key
	for _, alias := range asciiAliases {
		if slices.ContainsFunc(s.needles, func(needle []byte) bool { return bytes.ContainsRune(needle, unicode.ToLower(alias)) }) {
			s.aliases = append(s.aliases, fold(utf8.AppendRune(nil, alias)))
		}
	}
	return s
}

// fold returns a folded copy of b.
func fold(b []byte) []byte { return foldInPlace(bytes.Clone(b)) }

// foldInPlace converts ASCII letters to lower case by setting bit 0x20 in every byte. That also
// makes some other bytes equal, which is harmless: the sieve merely rejects fewer tasks.
func foldInPlace(b []byte) []byte {
	rest := b
	for ; len(rest) >= 8; rest = rest[8:] {
		binary.LittleEndian.PutUint64(rest, binary.LittleEndian.Uint64(rest)|0x2020202020202020)
	}
	for i := range rest {
		rest[i] |= 0x20
	}
	return b
}

func (s *sieve) passes(folded []byte) bool {
	for _, needle := range s.needles {
		if !bytes.Contains(folded, needle) {
			return slices.ContainsFunc(s.aliases, func(alias []byte) bool { return bytes.Contains(folded, alias) })
		}
	}
	return true
}

// Sifts reports whether MayEncoded can reject any task.
func (j *Judge) Sifts() bool { return len(j.filter.conditions.sieve.needles) > 0 }

// MayEncoded reports whether a task may match, given its payload and a record that contains its
// labels, keys and errors verbatim. Queue and kind may be empty if the record contains them. It
// does not allocate once its buffer has grown.
func (j *Judge) MayEncoded(queue, kind string, record, payload []byte) bool {
	b := append(append(append(j.subject.document[:0], queue...), kind...), record...)
	j.subject.document = foldInPlace(appendUnescaped(b, payload))
	return j.filter.conditions.sieve.passes(j.subject.document)
}
