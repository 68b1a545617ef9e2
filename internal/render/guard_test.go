package render

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

var awkward = []string{
	"a", "é", "日本", "😀", " ", "\n", "\t", "\r", "\x00", "\x07", "\x1b", "\x1b[", "\x1b]0;", "31", ";", "m", ">", "#8", "\x7f", "\u0085",
	"\u009b", "\u009d", "\u2028", "\ufeff", `\`, `"`, "- ", "---", "...",
}

func awkwardText(random *rand.Rand) (text string) {
	for range random.IntN(8) {
		text += awkward[random.IntN(len(awkward))]
	}
	return text
}

func hasControls(text string) bool {
	return !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' })
}

func TestGuardedListsRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for format, unmarshal := range map[Format]func([]byte, any) error{JSON: json.Unmarshal, YAML: yaml.Unmarshal} {
		for range 2000 {
			var out bytes.Buffer
			want, list := []string{awkwardText(random), awkwardText(random), awkwardText(random)}, NewList[string](NewGuard(&out), format, nil)
			for page := range slices.Chunk(want, 2) {
				if err := list.Page(page); err != nil {
					t.Fatal(err)
				}
			}
			var got []string
			err := list.Close("")
			if err == nil {
				err = unmarshal(out.Bytes(), &got)
			}
			if err != nil || !slices.Equal(got, want) || hasControls(out.String()) {
				t.Fatalf("%s: got %q and error %v, want a list of %q without control characters", format, out.String(), err, want)
			}
		}
	}
}

func TestGuardAcceptsAnySplit(t *testing.T) {
	const text, want = "é\x1b[2J日\u009b\xff😀\r\n", `é\u001b[2J日\u009b` + "\ufffd😀" + `\u000d` + "\n"
	for cut := range len(text) {
		var out strings.Builder
		g := NewGuard(&out)
		for _, part := range []string{text[:cut], text[cut:]} {
			if n, err := g.Write([]byte(part)); n != len(part) || err != nil {
				t.Fatalf("got %d and error %v, want %d", n, err, len(part))
			}
		}
		if out.String() != want {
			t.Errorf("split at %d: got %q, want %q", cut, out.String(), want)
		}
	}
}
