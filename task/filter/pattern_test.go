package filter

import (
	"errors"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// endless are expressions that would take minutes for one task, although CEL assigns them a low cost.
var endless = []string{
	`error.matches("` + strings.Repeat("(a?){1000}", 3) + `b")`,
	// A long filter is evaluated by CEL.
	`error.matches("` + strings.Repeat("(a?){1000}", 3) + `b") || kind == "` + strings.Repeat("x", maxShortLength) + `"`,
	`labels.all(k, error.matches(labels[k]))`,
}

func endlessTask() *task.Task {
	return &task.Task{
		Errors: []task.AttemptError{{Message: strings.Repeat("a", 20<<10)}},
		Labels: []task.Label{{Key: "x", Value: strings.Repeat("(a?){1000}", 3) + "b"}},
	}
}

// TestSlowPatternIsCancelled checks that a slow match stops with an error as soon as its caller gives up.
func TestSlowPatternIsCancelled(t *testing.T) {
	for _, text := range endless {
		f, err := Compile(text)
		if err != nil {
			t.Fatalf("Compile rejects a filter that it used to accept: %v", err)
		}
		looks := 0
		gone := errors.New("nobody waits")
		if yes, err := f.Match(endlessTask(), now, func() error {
			if looks++; looks > 5 {
				return gone
			}
			return nil
		}); yes || !errors.Is(err, gone) {
			t.Errorf("%.40s: %t, %v", text, yes, err)
		}
	}
}

// TestSlowPatternHitsStepLimit checks that a slow match ends with ErrCost, so that a scan can continue with the next task.
func TestSlowPatternHitsStepLimit(t *testing.T) {
	f, err := Compile(`error.matches("^(` + strings.Repeat("(x{1000})", 14) + `|.*b)$")`)
	if err != nil {
		t.Fatal(err)
	}
	judge := f.At(now, t.Context().Err)
	if yes, err := judge.Match(endlessTask()); yes || !errors.Is(err, ErrCost) {
		t.Errorf("%t, %v", yes, err)
	}
	if yes, err := judge.Match(&task.Task{Errors: []task.AttemptError{{Message: "ab"}}}); !yes || err != nil {
		t.Errorf("the next task: %t, %v", yes, err)
	}
}

// TestSlowConditionsAreNotQuick checks that May, which runs under the read lock, leaves potentially slow conditions undecided.
func TestSlowConditionsAreNotQuick(t *testing.T) {
	for text, quick := range map[string]bool{
		`kind.matches("^[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}$")`:  false,
		`queue == "a" && kind.matches("x")`:                            false,
		`labels.exists(k, k == "env")`:                                 false,
		`error.contains("x")` + strings.Repeat(` || error > "x"`, 100): false,
		`error.contains("x")` + strings.Repeat(` && error > "x"`, 100): false,
		`fingerprint > "1" && fingerprint < "2" && fingerprint != "3"`: false,
		`kind.contains("x") && priority * 2 > attempt`:                 true,
		``: true,
	} {
		f, err := Compile(text)
		if err != nil || f.At(now, t.Context().Err).Sure() != quick {
			t.Errorf("%.80s: Sure() = %t (error %v), want %t", text, !quick, err, quick)
		}
	}
}
