package input

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestIdentifierKeepsSpaceOnlyInQuotes(t *testing.T) {
	for typed, want := range map[string]string{
		"acme ":              "acme",
		"\u200b a b\u00a0\n": "a b",
		` "acme " `:          "acme ",
		`"acme"`:             `"acme"`,
		`"a`:                 `"a`,
	} {
		if got := Identifier(typed); got != want {
			t.Errorf("Identifier(%q) = %q, want %q", typed, got, want)
		}
	}
}

func TestEveryIdentifierCanBeTyped(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{" ", `"`, `\`, "\n", "\u00a0", "\ufeff", "a", "é", "<", `" "`}
	for range 2000 {
		var name strings.Builder
		for range random.IntN(6) {
			name.WriteString(parts[random.IntN(len(parts))])
		}
		typed := " " + FormatIdentifier(name.String()) + "\t"
		if got := Identifier(typed); got != name.String() {
			t.Fatalf("Identifier(%q) = %q, want %q", typed, got, name.String())
		}
	}
}
