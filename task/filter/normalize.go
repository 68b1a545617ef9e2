package filter

import "strings"

const (
	// maxQuoted is the maximum length of quoted text that is masked. If the closing quote is
	// further away, the opening one is probably an apostrophe.
	maxQuoted = 1024
	// minHex is the minimum length at which a word of hexadecimal digits is masked as an ID.
	minHex = 8
	// minID is the minimum length at which a word that mixes letters and digits is masked as an ID.
	minID = 12
)

// normalize appends the normalized text to b; see Normalize. It must be fast, because grouping dead
// letters by cause fingerprints all of them. It makes a single pass, stops only at characters that
// can start a mask, and copies the rest in chunks.
func normalize(b []byte, text string) []byte {
	text = strings.TrimSpace(text)
	kept := 0 // the start of the text that has not been appended yet
	for i := 0; i < len(text); {
		c := classes[text[i]]
		if c&(digit|space|quote|pathStart|joiner) == 0 {
			i++
			continue
		}
		from := i
		n := 0
		mask := ""
		switch {
		case c&digit != 0:
			from = wordStart(text, kept, i)
			length, has := word(text[from:])
			n = uuid(text[from:], length)
			if n > 0 {
				mask = idMask
			} else {
				mask, n = number(text[from:], length, has)
			}
			if mask == "" {
				b = appendMaskedDigits(append(b, text[kept:from]...), text[from:from+length])
				i = from + length
				kept = i
				continue
			}
		case c&space != 0:
			n = spaces(text[i:])
			if n > 1 || text[i] != ' ' {
				mask = " "
			}
		case c&quote != 0:
			n = quoted(text, i)
			if n > 0 {
				mask = textMask
			}
		case c&pathStart != 0:
			if isPath(text, i) {
				mask = pathMask
				n = pathLength(text[i:])
			}
		case text[i] == ':':
			from = scheme(text, kept, i)
			if from < i {
				mask = pathMask
				n = pathLength(text[from:])
			}
		default: // a hyphen, possibly in a UUID that begins with eight letters
			from = wordStart(text, kept, i)
			if from < i {
				n = uuid(text[from:], i-from)
				if n > 0 {
					mask = idMask
				}
			}
		}
		if mask == "" {
			i++
			continue
		}
		b = append(append(b, text[kept:from]...), mask...)
		i = from + n
		kept = i
	}
	return append(b, text[kept:]...)
}

// wordStart returns the start of the word that contains or ends at position i. The result is not
// less than kept.
func wordStart(text string, kept, i int) int {
	for i > kept && isWord(text[i-1]) {
		i--
	}
	return i
}

// The placeholders for masked text.
const (
	textMask = "<text>"
	pathMask = "<path>"
	idMask   = "<id>"
	nMask    = "<n>"
)

// class is a bit set of character classes.
type class uint8

const (
	digit     class = 1 << iota
	hexLetter       // a to f
	letter          // all other letters
	underscore
	space
	quote
	pathStart // a character that can start a path
	joiner    // a colon or hyphen; the preceding text may be part of a path or an ID

	wordChar = digit | hexLetter | letter | underscore
)

var classes = func() (of [256]class) {
	set := func(c class, from, to byte) {
		for i := int(from); i <= int(to); i++ {
			of[i] = c
		}
	}
	set(letter, 'a', 'z')
	set(letter, 'A', 'Z')
	set(letter, 0x80, 0xff)
	set(hexLetter, 'a', 'f')
	set(hexLetter, 'A', 'F')
	set(digit, '0', '9')
	set(space, '\t', '\r')
	of['_'] = underscore
	of[' '] = space
	for _, c := range []byte("\"'`") {
		of[c] = quote
	}
	for _, c := range []byte(`/.~\`) {
		of[c] = pathStart
	}
	of[':'] = joiner
	of['-'] = joiner
	return of
}()

func isSpace(c byte) bool { return classes[c]&space != 0 }
func isDigit(c byte) bool { return classes[c]&digit != 0 }
func isHex(c byte) bool   { return classes[c]&(digit|hexLetter) != 0 }
func isWord(c byte) bool  { return classes[c]&wordChar != 0 }

// word returns the length of the word at the start of s and the classes of its characters.
func word(s string) (n int, has class) {
	for ; n < len(s); n++ {
		c := classes[s[n]]
		if c&wordChar == 0 {
			break
		}
		has |= c
	}
	return n, has
}

func spaces(s string) (n int) {
	for n < len(s) && isSpace(s[n]) {
		n++
	}
	return n
}

// quoted returns the length of the quoted text that begins at i, including the quotes. It returns 0
// if there is none, as for an apostrophe.
func quoted(text string, i int) int {
	if i > 0 && isWord(text[i-1]) {
		return 0
	}
	end := min(len(text), i+maxQuoted)
	for k := i + 1; k < end && text[k] != '\n'; k++ {
		switch {
		case text[k] == '\\':
			k++
		case text[k] == text[i] && (k+1 == len(text) || !isWord(text[k+1])):
			return k + 1 - i
		}
	}
	return 0
}

// isPath reports whether a path begins at i, as in /a, ./a, ../a, ~/a or \\a.
func isPath(text string, i int) bool {
	if i > 0 && !canPrecedePath(text[i-1]) {
		return false
	}
	for _, start := range pathPrefixes {
		if rest, ok := strings.CutPrefix(text[i:], start); ok && rest != "" && (isWord(rest[0]) || rest[0] == '.') {
			return true
		}
	}
	return false
}

// canPrecedePath reports whether a path may begin after the character c.
func canPrecedePath(c byte) bool { return !isWord(c) && c != '/' && c != '>' }

// scheme returns the start of the URL scheme or drive letter that ends with the colon at i, as in
// scheme://a or C:\a. It returns i if there is none.
func scheme(text string, kept, i int) int {
	drive := strings.HasPrefix(text[i:], `:\`) && i+2 < len(text)
	if !drive && !strings.HasPrefix(text[i:], "://") {
		return i
	}
	from := i
	for from > kept && classes[text[from-1]]&(letter|hexLetter) != 0 {
		from--
	}
	if (from > 0 && !canPrecedePath(text[from-1])) || (drive && from != i-1) {
		return i
	}
	return from
}

// pathPrefixes are the prefixes of paths without a scheme or drive letter.
var pathPrefixes = [...]string{"/", "./", "../", "~/", `\\`}

// endsPath is the set of characters that end a path.
var endsPath = func() (ends [256]bool) {
	for _, c := range []byte("\"'`()<>[]{},; \t\n\v\f\r") {
		ends[c] = true
	}
	return ends
}()

// pathLength returns the length of the path at the start of s, excluding a trailing colon, comma or
// dot.
func pathLength(s string) int {
	n := 0
	for n < len(s) && !endsPath[s[n]] {
		n++
	}
	for n > 1 && (s[n-1] == ':' || s[n-1] == '.') {
		n--
	}
	return n
}

// uuid returns the length of the UUID at the start of s, or 0 if there is none. first is the length
// of the first word of s.
func uuid(s string, first int) int {
	const length = 36
	if first != 8 || len(s) < length || s[first] != '-' || (len(s) > length && isWord(s[length])) {
		return 0
	}
	for i := range length {
		if dash := i == 8 || i == 13 || i == 18 || i == 23; dash != (s[i] == '-') || (!dash && !isHex(s[i])) {
			return 0
		}
	}
	return length
}

// number returns the mask for the word at the start of s, which has length n and contains digits,
// and the number of bytes that the mask replaces. An empty mask means that only the word's digits
// are masked.
func number(s string, n int, has class) (mask string, covers int) {
	letters := has&^digit != 0
	switch {
	case n > 2 && s[0] == '0' && s[1]|0x20 == 'x', letters && has&(letter|underscore) == 0 && n >= minHex, n >= minID && (letters || s[0] == '0') && has&underscore == 0:
		return idMask, n
	case has&underscore != 0 && endsWithID(s[:n]):
		return idMask, n
	case isDigit(s[0]):
		return nMask, numberLength(s, n)
	}
	return "", 0
}

// endsWithID reports whether the part of a word after its last underscore is long, and mixes letters
// and digits, as in cus_NffrFeUfNV2Hib. A name such as s3_access_denied is not an ID.
func endsWithID(s string) bool {
	n, has := word(s[strings.LastIndexByte(s, '_')+1:])
	return n >= minID && has&digit != 0 && has&^digit != 0
}

// appendMaskedDigits appends s with each run of digits replaced by #.
func appendMaskedDigits(b []byte, s string) []byte {
	for i := range len(s) {
		switch {
		case !isDigit(s[i]):
			b = append(b, s[i])
		case i == 0 || !isDigit(s[i-1]):
			b = append(b, '#')
		}
	}
	return b
}

// numberLength extends the word s[:n], which begins with a digit, across the punctuation within
// dates, times, addresses, decimals and durations. It returns the new length.
func numberLength(s string, n int) int {
	for n+1 < len(s) && strings.IndexByte(".:,-+", s[n]) >= 0 && isWord(s[n+1]) && (isDigit(s[n+1]) || s[n] == '.') {
		for n++; n < len(s) && isWord(s[n]); n++ {
		}
	}
	if n < len(s) && s[n] == '%' {
		n++
	}
	return n
}
