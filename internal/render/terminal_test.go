package render

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

// TestTerminalFiltersControlSequences checks that a program's output cannot move the cursor, rename the window or garble later text,
// wherever it is split between writes.
func TestTerminalFiltersControlSequences(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{"plain\tText\n", "plain\tText\n"},
		{"\x1b[1;31mred\x1b[0m\n", "\x1b[1;31mred\x1b[0m\n"},
		{"a\x1b[2J\x1b[10;10Hb", "ab"},
		{"\x1b]0;another title\x07x\x1b]8;;http://example.com\x1b\\link", "xlink"},
		{"10%\r20%\r\ndone\n", "10%\n20%\ndone\n"},
		{"bell\x07 back\x08 null\x00 csi\u009b31m", "bell back null csi31m"},
		{"caf\u00e9 \u65e5\u672c \xff\n", "caf\u00e9 \u65e5\u672c \ufffd\n"},
		{"\x1b(0\x1bcx", "0x"},
	} {
		for cut := range len(c.in) {
			var out strings.Builder
			w := &Terminal{W: &out, Colours: true}
			for _, part := range []string{c.in[:cut], c.in[cut:]} {
				if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatal(n, err)
				}
			}
			if out.String() != c.want {
				t.Errorf("%q, parted at %d, becomes %q, want %q", c.in, cut, out.String(), c.want)
			}
		}
	}
	var out strings.Builder
	w := &Terminal{W: &out, Colours: true}
	_, _ = w.Write([]byte("\x1b[31mred"))
	if err := w.Close(); err != nil || !strings.HasSuffix(out.String(), "\x1b[0m") {
		t.Errorf("the colour stays on: %q, %v", out.String(), err)
	}
	out.Reset()
	w = &Terminal{W: &out}
	if _, err := w.Write([]byte("\x1b[31mred\x1b[0m")); err != nil || out.String() != "red" {
		t.Errorf("without colours: %q, %v", out.String(), err)
	}
	long := "\x1b]" + strings.Repeat("x", 100)
	out.Reset()
	if _, err := w.Write([]byte(long)); err != nil || !strings.HasSuffix(out.String(), "xxx") {
		t.Errorf("a sequence without an end swallows what follows: %q, %v", out.String(), err)
	}
}

func TestTerminalKeepsOnlyColours(t *testing.T) {
	random, colours := rand.New(rand.NewPCG(1, 2)), regexp.MustCompile("\x1b\\[[0-9;:]*m")
	for range 20000 {
		var out strings.Builder
		w, parts := &Terminal{W: &out, Colours: true}, []string{awkwardText(random), awkwardText(random)}
		for _, part := range parts {
			if _, err := w.Write([]byte(part)); err != nil {
				t.Fatal(err)
			}
		}
		if hasControls(colours.ReplaceAllString(out.String(), "")) {
			t.Fatalf("%q becomes %q, want no control characters outside colours", parts, out.String())
		}
	}
}
