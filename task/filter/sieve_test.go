package filter

import (
	"math/rand/v2"
	"slices"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/rowlock/rowlock/task"
)

// The sieve relies on these properties of Unicode's case mapping.
func TestCaseMapping(t *testing.T) {
	for r := rune(utf8.RuneSelf); r <= unicode.MaxRune; r++ {
		lower := unicode.ToLower(r)
		if lower != r && (lower < utf8.RuneSelf != slices.Contains(asciiAliases, r) || unicode.SimpleFold(lower) == lower) {
			t.Errorf("%U has the lower case %U", r, lower)
		}
	}
}

func TestSievePassesEveryMatch(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	pieces := []string{
		"k", "K", "\u212a", "i", "\u0130", "ü", "Ü", "日", "1", "=", `"`, ":", "}", " ",
		`\`, `\u212A`, `\u0031`, `\n`, "\xff", "\ufffd", "\xc4",
	}
	text := func(most int) (s string) {
		for range 1 + random.IntN(most) {
			s += pieces[random.IntN(len(pieces))]
		}
		return s
	}
	matched, rejected := 0, 0
	for range 300 {
		f, err := Compile(Search(text(3)))
		if err != nil || f.All() {
			continue
		}
		judge := f.At(0, t.Context().Err)
		for range 200 {
			label, failure := task.Label{Key: text(1), Value: text(2)}, task.AttemptError{Message: text(4)}
			in := task.Task{Kind: text(2), Labels: []task.Label{label}, Errors: []task.AttemptError{failure}, Payload: []byte(text(10))}
			passes := judge.MayEncoded("", in.Kind, []byte(label.Key+text(1)+label.Value+text(1)+failure.Message), in.Payload)
			switch matches, _ := judge.Match(&in); {
			case matches && !passes:
				t.Fatalf("%s rejects %q %q %q %q", f, in.Kind, label, failure.Message, in.Payload)
			case matches:
				matched++
			case !passes:
				rejected++
			}
		}
	}
	if matched < 5000 || rejected < 5000 {
		t.Errorf("%d tasks matched and %d were rejected: the test compares too little", matched, rejected)
	}
}
