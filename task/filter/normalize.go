package filter

import "strings"

// This file normalizes an error message for its fingerprint (fingerprint.go). It masks the details
// that vary between failures with the same cause, which means that it replaces them with
// placeholders:
//
//	before  open /tmp/a.csv: user "bob" timed out after 30s
//	after   open <path>: user <text> timed out after <n>
//
// A word is a run of letters, digits and underscores, and every byte outside ASCII counts as a
// letter. The rules are:
//
//   - Quoted text becomes <text>.
//   - A path or URL becomes <path>.
//   - A UUID, a 0x number, or a word of at least eight hexadecimal digits becomes <id>. So does a
//     word whose part after the last underscore, if any, has at least twelve characters and mixes
//     letters and digits.
//   - A word that begins with a digit, such as a number, time, address or duration, becomes <n>.
//   - Digits within other words become #.
//
// Each run of white space becomes one space.

const (
	// maxQuoted is the maximum length of quoted text that is masked. If the closing quote is
	// further away, the opening one is probably an apostrophe.
	maxQuoted = 1024
	// minHex is the minimum length at which a word of hexadecimal digits is masked as an ID.
	minHex = 8
	// minID is the minimum length at which a word that mixes letters and digits is masked as an ID.
	minID = 12
)

// normalize appends the normalized text to b. It must be fast, because grouping dead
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

		var found masking
		switch {
		case c&digit != 0:
			found = maskAtDigit(text, kept, i)
		case c&space != 0:
			found = maskAtSpace(text, i)
		case c&quote != 0:
			found = maskAtQuote(text, i)
		case c&pathStart != 0:
			found = maskAtPathStart(text, i)
		case text[i] == ':':
			found = maskAtColon(text, kept, i)
		default:
			found = maskAtHyphen(text, kept, i)
		}
		if found.mask == "" {
			i++
			continue
		}

		b = append(b, text[kept:found.from]...)
		if found.mask == digitsMask {
			b = appendMaskedDigits(b, text[found.from:found.to])
		} else {
			b = append(b, found.mask...)
		}
		i = found.to
		kept = i
	}
	return append(b, text[kept:]...)
}

// masking replaces text[from:to] with mask. The zero value replaces nothing.
//
// The maskAt functions return the masking for the character at position i. It can start before i,
// but not before kept, because the text up to there has already been appended.
type masking struct {
	from, to int
	mask     string
}

// maskAtDigit masks the word that contains a digit: as an ID, as a number, or only its digits.
func maskAtDigit(text string, kept, i int) masking {
	from := wordStart(text, kept, i)
	rest := text[from:]
	length, has := word(rest)
	switch {
	case startsWithUUID(rest, length):
		return masking{from, from + uuidLength, idMask}
	case isID(rest[:length], has):
		return masking{from, from + length, idMask}
	case isDigit(rest[0]):
		return masking{from, from + numberLength(rest, length), nMask}
	}
	return masking{from, from + length, digitsMask}
}

// maskAtSpace replaces a run of white space with one space, unless it already is one.
func maskAtSpace(text string, i int) masking {
	end := i + 1
	for end < len(text) && isSpace(text[end]) {
		end++
	}
	if end == i+1 && text[i] == ' ' {
		return masking{}
	}
	return masking{i, end, " "}
}

// maskAtQuote masks quoted text, including the quotes.
func maskAtQuote(text string, i int) masking {
	length := quoted(text, i)
	if length == 0 {
		return masking{}
	}
	return masking{i, i + length, textMask}
}

// maskAtPathStart masks a path without a scheme or drive letter.
func maskAtPathStart(text string, i int) masking {
	if !isPath(text, i) {
		return masking{}
	}
	return masking{i, i + pathLength(text[i:]), pathMask}
}

// maskAtColon masks a URL, or a path with a drive letter.
func maskAtColon(text string, kept, i int) masking {
	from := scheme(text, kept, i)
	if from == i {
		return masking{}
	}
	return masking{from, from + pathLength(text[from:]), pathMask}
}

// maskAtHyphen masks a UUID that begins with eight letters. If the first group has a digit,
// maskAtDigit has already masked the UUID.
func maskAtHyphen(text string, kept, i int) masking {
	from := wordStart(text, kept, i)
	if !startsWithUUID(text[from:], i-from) {
		return masking{}
	}
	return masking{from, from + uuidLength, idMask}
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

	// digitsMask replaces only the runs of digits in a word, and not the whole word.
	digitsMask = "#"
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

// classes has the class of each byte, or 0 if it has none.
var classes = func() (of [256]class) {
	set := func(c class, from, to byte) {
		for i := int(from); i <= int(to); i++ {
			of[i] = c
		}
	}

	set(letter, 'a', 'z')
	set(letter, 'A', 'Z')
	set(letter, 0x80, 0xff) // the bytes of all characters outside ASCII
	set(hexLetter, 'a', 'f')
	set(hexLetter, 'A', 'F')
	set(digit, '0', '9')
	of['_'] = underscore

	set(space, '\t', '\r')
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
			k++ // skip the escaped character
		case text[k] == text[i] && !isWordAt(text, k+1):
			return k + 1 - i
		}
	}
	return 0
}

// isWordAt reports whether a word character is at position i, which may be the end of the text.
func isWordAt(text string, i int) bool { return i < len(text) && isWord(text[i]) }

// isPath reports whether a path begins at i, as in /a, ./a, ../a, ~/a or \\a.
func isPath(text string, i int) bool {
	if i > 0 && !canPrecedePath(text[i-1]) {
		return false
	}

	for _, prefix := range pathPrefixes {
		rest, ok := strings.CutPrefix(text[i:], prefix)
		if !ok || rest == "" {
			continue
		}
		if isWord(rest[0]) || rest[0] == '.' {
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
	isDrive := strings.HasPrefix(text[i:], `:\`) && i+len(`:\`) < len(text)
	if !isDrive && !strings.HasPrefix(text[i:], "://") {
		return i
	}

	from := i
	for from > kept && classes[text[from-1]]&(letter|hexLetter) != 0 {
		from--
	}
	if from > 0 && !canPrecedePath(text[from-1]) {
		return i
	}
	if isDrive && from != i-1 { // a drive has exactly one letter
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

// pathLength returns the length of the path at the start of s, excluding trailing colons and dots.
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

// The lengths of a UUID, such as 123e4567-e89b-12d3-a456-426614174000, and of its first group.
const (
	uuidLength     = 36
	uuidFirstGroup = 8
)

// startsWithUUID reports whether s starts with a UUID that no word character follows. firstWord is
// the length of the first word of s.
func startsWithUUID(s string, firstWord int) bool {
	if firstWord != uuidFirstGroup || len(s) < uuidLength || s[firstWord] != '-' {
		return false
	}
	if isWordAt(s, uuidLength) {
		return false
	}

	for i := range uuidLength {
		switch i {
		case 8, 13, 18, 23: // between the groups
			if s[i] != '-' {
				return false
			}
		default:
			if !isHex(s[i]) {
				return false
			}
		}
	}
	return true
}

// isID reports whether a word that contains a digit is masked as an ID. has is the classes of its
// characters.
func isID(s string, has class) bool {
	hasLetters := has&(hexLetter|letter) != 0
	switch {
	case len(s) > len("0x") && s[0] == '0' && s[1]|lowerCaseBit == 'x':
		return true
	case has&underscore != 0:
		return endsWithID(s)
	case has == digit|hexLetter:
		return len(s) >= minHex
	}
	return len(s) >= minID && (hasLetters || s[0] == '0')
}

// lowerCaseBit is the bit in which an ASCII letter in lower case differs from its upper case.
const lowerCaseBit = 0x20

// endsWithID reports whether the part of a word after its last underscore is long, and mixes
// letters and digits, as in cus_NffrFeUfNV2Hib. A name such as s3_access_denied is not an ID.
func endsWithID(s string) bool {
	lastPart := s[strings.LastIndexByte(s, '_')+1:]
	length, has := word(lastPart)
	hasDigits := has&digit != 0
	hasLetters := has&^digit != 0
	return length >= minID && hasDigits && hasLetters
}

// appendMaskedDigits appends s with each run of digits replaced by digitsMask.
func appendMaskedDigits(b []byte, s string) []byte {
	for i := range len(s) {
		switch {
		case !isDigit(s[i]):
			b = append(b, s[i])
		case i == 0 || !isDigit(s[i-1]):
			b = append(b, digitsMask...)
		}
	}
	return b
}

// numberLength extends the word s[:n], which begins with a digit, across the punctuation within
// dates, times, addresses, decimals and durations. It returns the new length.
func numberLength(s string, n int) int {
	for n+1 < len(s) && continuesNumber(s[n], s[n+1]) {
		n++ // the punctuation
		for isWordAt(s, n) {
			n++
		}
	}

	if n < len(s) && s[n] == '%' {
		n++
	}
	return n
}

// continuesNumber reports whether the two characters after a number belong to it.
func continuesNumber(punctuation, next byte) bool {
	switch punctuation {
	case '.':
		return isWord(next)
	case ':', ',', '-', '+':
		return isDigit(next)
	}
	return false
}
