package advice

import (
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestShellReadsWordsBack(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("it needs bash")
	}
	random := rand.New(rand.NewPCG(1, 2))
	alphabet := []rune("a7-.@ '\"\\$`!*?~#=;&(){},\n\t\x1bü\u202e")
	script := `printf '%s\0'`
	var want []string
	for range 1000 {
		word := make([]rune, random.IntN(6))
		for i := range word {
			word[i] = alphabet[random.IntN(len(alphabet))]
		}
		want = append(want, string(word))
		script += " " + ShellWord(string(word))
	}
	if strings.ContainsAny(script, "\n\t\x1b\u202e") {
		t.Error("the words have unprintable characters")
	}

	out, err := exec.CommandContext(t.Context(), "bash", "-c", script).Output()
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLiftKeepsTheSpaceInAName(t *testing.T) {
	if got, want := LiftKey("sync", "acme "), `rowlock queue lift sync --fair-key '"acme "'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
