package render

import (
	"io"
	"regexp"
	"unicode/utf8"
)

// Terminal filters a program's output so that it cannot control the terminal. It keeps newlines,
// tabs and, if Colours is set, color codes. It drops all other control characters and escape
// sequences, and replaces invalid UTF-8 with U+FFFD.
type Terminal struct {
	W       io.Writer
	Colours bool

	left     []byte // an incomplete escape sequence or character from the previous write
	coloured bool   // a color is in effect
}

// maxSequence is the maximum length of an incomplete escape sequence that is buffered. Beyond it,
// the bytes are treated as text.
const maxSequence = 64

// colour matches the sequences that select colors and styles. Others that end in m, such as one
// with a private parameter, change modes.
var colour = regexp.MustCompile(`^\x1b\[[0-9;:]*m$`)

// Write filters and writes p. The output may be split into writes at any byte.
func (t *Terminal) Write(p []byte) (int, error) {
	text := append(t.left, p...)
	t.left = nil
	out := make([]byte, 0, len(text))
	for len(text) > 0 {
		if text[0] == escape {
			n := sequence(text)
			if n == 0 && len(text) < maxSequence {
				t.left = text
				break
			}
			if t.Colours && colour.Match(text[:n]) {
				out = append(out, text[:n]...)
				t.coloured = n > 3 && string(text[2:n]) != "0m"
			}
			text = text[max(n, 1):]
			continue
		}
		if !utf8.FullRune(text) {
			t.left = text
			break
		}
		r, n := utf8.DecodeRune(text)
		switch {
		case r == '\r' && len(text) > 1 && text[1] != '\n': // an overwritten line, as in a progress bar
			out = append(out, '\n')
		case r == '\r' && len(text) == 1:
			t.left = text
			_, err := t.W.Write(out)
			return len(p), err
		case r == '\n', r == '\t', r >= ' ' && r != 0x7f && (r < 0x80 || r >= 0xa0):
			out = utf8.AppendRune(out, r)
		}
		text = text[n:]
	}
	_, err := t.W.Write(out)
	return len(p), err
}

// Close resets the color if one is still in effect.
func (t *Terminal) Close() error {
	if !t.coloured {
		return nil
	}
	t.coloured = false
	_, err := io.WriteString(t.W, "\x1b[0m")
	return err
}
