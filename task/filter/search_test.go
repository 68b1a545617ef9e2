package filter

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/rowlock/rowlock/task"
)

// selects evaluates an expression both natively and through CEL.
func selects(t *testing.T, expression string, in *task.Task) bool {
	t.Helper()
	var results []bool
	for _, text := range []string{expression, "[1].all(x, " + expression + "\n)"} {
		f, err := Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		f.RestrictSearch(func(queue string) bool { return queue != "restricted" })
		matches, err := f.Match(in, 0, func() error { return nil })
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		results = append(results, matches)
	}
	if results[0] != results[1] {
		t.Errorf("%s: %t natively, %t in CEL", expression, results[0], results[1])
	}
	return results[0]
}

func TestSearch(t *testing.T) {
	mail := task.Task{
		ID: 123456, Queue: "mail", Kind: "order.confirmation", UniqueKey: "invoice-88", Labels: []task.Label{{Key: "customer", Value: "211"}},
		Payload: []byte(`{"order": 4711, "to":{"name":"Ann M\u00fcller","vip":true},"url":"https:\/\/shop.example?ref=ad"}`),
		Errors:  []task.AttemptError{{Message: "timed out"}, {Message: "552 Mailbox full"}},
	}
	for text, want := range map[string]bool{
		"4711": true, "471": false, "711": false, "88": true, "confirm": true, "mail 4711": true, "mail 4712": false,
		"mailbox full": true, "FULL mailbox": true, `"mailbox full"`: true, `"full mailbox"`: false, `"mailbox full`: true, "timed": true,
		"customer=211": true, "customer=21": false, "tomer=211": false, "customer=4711": false, "customer": true,
		"order=4711": true, "order=471": false, "vip=true": true, `name="ann müller"`: true, "name=ann": false, "ref=ad": true,
		"MÜLLER": true, "https://shop": true, "mailorder": false, strings.ToLower(mail.ID.String()): true,
	} {
		if got := selects(t, Search(text), &mail); got != want {
			t.Errorf("%s: got %t", text, got)
		}
	}
	if !selects(t, `!search("4712") && (search("nothing") || search("4711"))`, &mail) {
		t.Error("searches do not combine")
	}

	restricted, encrypted := mail, mail
	restricted.Queue = "restricted"
	encrypted.Payload = append([]byte(encryptedPrefix), mail.Payload...)
	for text, want := range map[string][2]bool{"4711": {false, false}, "mailbox": {false, true}, "customer=211": {true, true}} {
		if got := [2]bool{selects(t, Search(text), &restricted), selects(t, Search(text), &encrypted)}; got != want {
			t.Errorf("%s in a restricted queue and an encrypted payload: got %v", text, got)
		}
	}
}

func TestSearchIsEvaluatedOnce(t *testing.T) {
	for _, text := range []string{`search("mail")`, `search("mail") && payload.n == 1`, `search("mail") && [1].all(x, x == 1)`} {
		f, err := Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		evaluations := 0
		f.RestrictSearch(func(string) bool { evaluations++; return true })
		matches, err := f.Match(&task.Task{Queue: "mail", Payload: []byte(`{"n":1}`)}, 0, t.Context().Err)
		if !matches || err != nil || evaluations != 1 {
			t.Errorf("%s: %t, %v after %d evaluations", text, matches, err, evaluations)
		}
	}
}

func TestFailureTimes(t *testing.T) {
	dead := task.Task{State: task.DeadLetter, FinishedAt: 9e6, Errors: []task.AttemptError{{At: 2e6}, {At: 5e6}}}
	for second, want := range map[int]bool{1: false, 2: true, 5: true, 6: false, 9: true} {
		if got := selects(t, fmt.Sprintf(`failure_times.exists(t, t == timestamp("1970-01-01T00:00:0%dZ"))`, second), &dead); got != want {
			t.Errorf("second %d: got %t", second, got)
		}
	}
	if !selects(t, "size(failure_times) == 0", &task.Task{}) {
		t.Error("a task that never failed has failure times")
	}
}

func TestSearchLimits(t *testing.T) {
	for text, want := range map[string]string{
		`search(" ")`: "empty", `search('""')`: "empty", `search(kind)`: "string literal", `search(4711)`: "string literal",
		Search(strings.Repeat("a ", maxTerms+1)):                                  "at most 32",
		`search("a") || search("b") || search("c") || search("d") || search("e")`: "at most 4",
	} {
		if _, err := Compile(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// Any text is found in a payload that contains it, however the payload's encoder escapes it.
func TestSearchRoundTrip(t *testing.T) {
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune("aZ09 \t\\/<&'=üÜ日🎉\u2028\x7f")
	for range 150 {
		runes := []rune{'x'}
		for range random.IntN(12) {
			runes = append(runes, alphabet[random.IntN(len(alphabet))])
		}
		text, escaped := string(runes), ""
		for _, unit := range utf16.Encode(runes) {
			escaped += fmt.Sprintf(`\u%04X`, unit)
		}
		marshalled, _ := json.Marshal(text)
		for _, payload := range []string{string(marshalled), `"` + escaped + `"`} {
			if !selects(t, Search(`"`+text+`"`), &task.Task{Payload: []byte(payload)}) {
				t.Errorf("%q is not found in %s", text, payload)
			}
		}
	}
}

func TestTimeRange(t *testing.T) {
	at := func(micros int64) time.Time { return time.UnixMicro(micros) }
	failure := []task.AttemptError{{At: 30}}
	for _, c := range []struct {
		task            task.Task
		changed, failed int64
	}{
		{task.Task{State: task.Pending, EnqueuedAt: 10}, 10, 0},
		{task.Task{State: task.Scheduled, EnqueuedAt: 10, StartedAt: 20, RunAt: 90, Errors: failure}, 30, 30},
		{task.Task{State: task.Running, EnqueuedAt: 10, StartedAt: 40, Errors: failure}, 40, 30},
		{task.Task{State: task.Completed, EnqueuedAt: 10, StartedAt: 40, FinishedAt: 50, Errors: failure}, 50, 30},
		{task.Task{State: task.DeadLetter, EnqueuedAt: 10, FinishedAt: 60}, 60, 60},
	} {
		if !selects(t, Between(at(c.changed), at(c.changed+1)), &c.task) || selects(t, Between(time.Time{}, at(c.changed)), &c.task) {
			t.Errorf("%s: changed_at is not %d", c.task.State, c.changed)
		}
		if got := selects(t, `failed_at == timestamp("`+at(c.failed).UTC().Format(time.RFC3339Nano)+`")`, &c.task); got != (c.failed != 0) {
			t.Errorf("%s: failed_at is not %d", c.task.State, c.failed)
		}
	}
}

func TestErrorSummary(t *testing.T) {
	const frame = "  File \"/app/a.py\", line 5, in call\n    return next()\n"
	for message, want := range map[string]string{
		"":                         "",
		"\x1b[1;31mfailed\x1b[0m":  "failed",
		"exit status 1: no route":  "exit status 1: no route",
		"bad request\n{\n  \"a\"}": `bad request { "a"}`,
		"exit status 1: Traceback (most recent call last):\n" + frame + frame + "KeyError: 'name'\n":     "KeyError: 'name'",
		"exit status 1: n next()\n" + frame + "ValueError: two\nlines":                                   "ValueError: two",
		"java.lang.RuntimeException: x\n\tat a.B(B.java:1)\nCaused by: java.io.IOException: y\n\tat c":   "java.io.IOException: y",
		"500: Error: connect ETIMEDOUT\r\n    at deliver (/app/hooks.js:52:11)":                          "500: Error: connect ETIMEDOUT",
		"exit status 1: /a.js:1\nthrow new Error(x)\n^\n\nTypeError: x\n    at f (/a.js:1)\nNode.js v22": "TypeError: x",
		"exit status 2: starting\npanic: nil map\n\ngoroutine 1 [running]:\nmain.main()":                 "panic: nil map",
		"exit status 101: thread 'main' panicked at a.rs:2:5:\nno value\nnote: run with":                 "no value",
		"exit status 1: connecting\nERROR: disk full\ncleaning up":                                       "ERROR: disk full",
		"exit status 1: connecting\nno such table":                                                       "no such table",
		"exit status 1: \n" + frame: "return next()",
		strings.Repeat("ü", 200):    strings.Repeat("ü", 148) + "…",
	} {
		if got := ErrorSummary(message); got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}
