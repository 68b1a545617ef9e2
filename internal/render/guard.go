package render

import (
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Guard keeps text from controlling a terminal, wherever the text came from. It writes control
// characters other than newlines and tabs as \u escapes, so JSON keeps its meaning, and invalid
// UTF-8 as U+FFFD. It is safe for concurrent use.
type Guard struct {
	w    io.Writer
	mu   sync.Mutex
	left []byte // an incomplete character from the previous write
}

// NewGuard returns a Guard that writes to w.
func NewGuard(w io.Writer) *Guard { return &Guard{w: w} }

// Unguarded returns the writer behind a Guard, and any other writer as it is. It is for output that
// has escape sequences of its own, or that must arrive byte for byte.
func Unguarded(w io.Writer) io.Writer {
	if g, ok := w.(*Guard); ok {
		return g.w
	}
	return w
}

// Write makes one write to the underlying writer. The text may be split into writes at any byte.
func (g *Guard) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	text := p
	out := make([]byte, 0, len(p))
	if len(g.left) > 0 {
		text = append(g.left, p...)
	}
	for len(text) > 0 && utf8.FullRune(text) {
		r, n := utf8.DecodeRune(text)
		text = text[n:]
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	g.left = append([]byte(nil), text...)
	if _, err := g.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}
