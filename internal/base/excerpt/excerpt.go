// Package excerpt shortens text without splitting a character.
//
// The state machine stores what Head returns, so Head's result must never change for any input, and
// this package must be pure.
package excerpt

import "strings"

// Text is a string or a slice of bytes.
type Text interface{ ~string | ~[]byte }

// Head returns the first n bytes of text, or all of a shorter text, without invalid UTF-8. A
// character that the limit splits is therefore dropped. The result may share memory with text.
func Head[T Text](text T, n int) string {
	return strings.ToValidUTF8(string(text[:min(len(text), n)]), "")
}

// Tail is like Head, but returns the last n bytes.
func Tail[T Text](text T, n int) string {
	return strings.ToValidUTF8(string(text[max(0, len(text)-n):]), "")
}

// Marked returns text unchanged if it has at most n bytes, and otherwise its Head and an ellipsis.
func Marked[T Text](text T, n int) string {
	if len(text) <= n {
		return string(text)
	}
	return Head(text, n) + "…"
}

// MarkedRunes is like Marked, but n counts characters.
func MarkedRunes(text string, n int) string {
	runes := []rune(text)
	if len(runes) <= n {
		return text
	}
	return string(runes[:n]) + "…"
}
