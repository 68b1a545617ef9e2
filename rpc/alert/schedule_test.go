package alert

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestQuote(t *testing.T) {
	t.Parallel()
	if got, want := quote("\x1b<!channel> a\r\n", FormatSlack), "&lt;!channel&gt; a"; got != want {
		t.Errorf("for Slack: got %q, want %q", got, want)
	}
	got := quote(strings.Repeat("é", maxQuotedBytes)+"!", FormatJSON)
	if len(got) > maxQuotedBytes || !utf8.ValidString(got) || !strings.HasSuffix(got, "é!") {
		t.Errorf("a long line: got %d bytes, want its valid end in at most %d: %q", len(got), maxQuotedBytes, got)
	}
}
