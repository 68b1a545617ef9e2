package excerpt_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

// anyText generates whole characters of each length, mixed with fragments and other invalid UTF-8.
func anyText() *rapid.Generator[string] {
	piece := rapid.OneOf(
		rapid.SampledFrom([]string{"a", "\x00", "ä", "…", "\uFFFD", "😀"}),
		rapid.SampledFrom([]string{"\x80", "\xc3", "\xe2\x80", "\xf0\x9f\x98", "\xed\xa0\x80", "\xc0\xaf", "\xff"}),
		rapid.Map(rapid.SliceOfN(rapid.Byte(), 1, 4), func(b []byte) string { return string(b) }),
	)
	return rapid.Map(rapid.SliceOf(piece), func(pieces []string) string { return strings.Join(pieces, "") })
}

// within returns the valid characters of text that lie wholly between two offsets.
func within(text string, start, end int) string {
	var kept strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		invalid := r == utf8.RuneError && size == 1
		if !invalid && start <= i && i+size <= end {
			kept.WriteRune(r)
		}
		i += size
	}
	return kept.String()
}

// TestHeadIsFrozen pins what the released feature levels store for a text that has a limit.
func TestHeadIsFrozen(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := anyText().Draw(t, "text")
		for n := range len(text) + 2 {
			released := strings.ToValidUTF8(text[:min(len(text), n)], "")
			if got := excerpt.Head(text, n); got != released || got != within(text, 0, n) {
				t.Fatalf("Head(%q, %d) = %q, want %q", text, n, got, released)
			}
		}
	})
}

func TestTailKeepsWholeCharacters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := anyText().Draw(t, "text")
		for n := range len(text) + 2 {
			if got, want := excerpt.Tail([]byte(text), n), within(text, len(text)-n, len(text)); got != want {
				t.Fatalf("Tail(%q, %d) = %q, want %q", text, n, got, want)
			}
		}
	})
}

func TestOnlyShortenedTextIsMarked(t *testing.T) {
	for _, c := range []struct{ text, byBytes, byRunes string }{
		{"abcd", "abcd", "abcd"},
		{"a\xffc", "a\xffc", "a\xffc"},
		{"abcde", "abcd…", "abcd…"},
		{"abcä", "abc…", "abcä"},
		{"äöüäö", "äö…", "äöüä…"},
	} {
		if got := excerpt.Marked(c.text, 4); got != c.byBytes {
			t.Errorf("Marked(%q, 4) = %q, want %q", c.text, got, c.byBytes)
		}
		if got := excerpt.MarkedRunes(c.text, 4); got != c.byRunes {
			t.Errorf("MarkedRunes(%q, 4) = %q, want %q", c.text, got, c.byRunes)
		}
	}
}
