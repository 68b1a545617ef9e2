package input

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "90 s": 90 * time.Second, " 90s\n": 90 * time.Second, "90 sec": 90 * time.Second, "5min": 5 * time.Minute,
		"5 Minutes": 5 * time.Minute, "1.5h": 90 * time.Minute, "7d": 7 * day, "7 days": 7 * day, "2w": 14 * day, "1w 2d 3h": 9*day + 3*time.Hour,
		"1h30m": 90 * time.Minute, "-5s": -5 * time.Second, "0": 0, "100ms": 100 * time.Millisecond, "0.1s": 100 * time.Millisecond,
		"1µs": time.Microsecond, "0.5d": 12 * time.Hour, "2 hrs": 2 * time.Hour, "7D": 7 * day,
	} {
		if got, err := Duration(text); got != want || err != nil {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "s", "90", "1M", "5x", "1h 30", "1,5h", "1..5s", "9999999w", "300000h 300000000h", "--5s", "ms"} {
		if got, err := Duration(text); err == nil || !strings.HasPrefix(err.Error(), "want a duration") {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

// TestDurationParsesGoSyntax checks that Duration accepts every string that time.Duration.String produces.
func TestDurationParsesGoSyntax(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := time.Duration(rapid.Int64Range(-1<<62, 1<<62).Draw(t, "ns"))
		if got, err := Duration(want.String()); got != want || err != nil {
			t.Fatalf("%s: %v, %v", want, got, err)
		}
	})
}

func TestSize(t *testing.T) {
	for text, want := range map[string]uint64{
		"268435456": 268435456, "512MiB": 512 << 20, "64Mi": 64 << 20, "64MB": 64_000_000, "64 mb": 64_000_000, "1.5GiB": 3 << 29, "2 GiB": 2 << 30, "0": 0,
		"7B": 7, "1kB": 1000, "1TiB": 1 << 40, "0.5KiB": 512,
	} {
		if got, err := Size(text); got != want || err != nil {
			t.Errorf("%q: %d, %v, want %d", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"64M": "write 64MiB (1024 KiB each) or 64MB (1000 kB each)", "1k": "write 1KiB (1024 bytes each) or 1kB", "": "want a number of bytes", "MiB": "want a number",
		"-1": "want a number", "1.5": "want a number", "99999999TiB": "want a number", "1e3": "want a number", "NaN": "want a number",
	} {
		if got, err := Size(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %d, %v, want %q", text, got, err, want)
		}
	}
}

func TestRate(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5/s": time.Second, "5/min": time.Minute, "5 / hour": time.Hour, "5/10s": 10 * time.Second, "5 per minute": time.Minute, "5/m": time.Minute, "5/day": day, "5/0.5s": time.Second / 2,
	} {
		if n, per, err := Rate(text); n != 5 || per != want || err != nil {
			t.Errorf("%q: %d by %v, %v, want 5 by %v", text, n, per, err, want)
		}
	}
	for _, text := range []string{"", "5", "0/s", "5/", "/s", "5/0s", "5/-1s", "1.5/s", "5/s/s", "5/month"} {
		if n, per, err := Rate(text); err == nil {
			t.Errorf("%q: %d by %v", text, n, per)
		}
	}
}

func TestTime(t *testing.T) {
	want := time.Date(2030, 1, 31, 8, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2030-01-31T08:00:00Z", "2030-01-31 08:00:00Z", "2030-01-31t08:00:00z", "2030-01-31 08:00Z", "2030-01-31T08:00:00+0000", "2030-01-31 08:00:00+00:00", "2030-01-31 09:00:00 +0100",
		"2030-01-31T09:00:00+01", "2030-01-31 08:00:00 UTC", "2030-01-31 08:00:00 +0000 UTC", "2030-01-31 08:00:00.000 Z", "Thu, 31 Jan 2030 08:00:00 +0000", "\ufeff2030-01-31T08:00:00Z\r\n", "2030-01-31T03:00:00-05:00",
	} {
		if got, err := Time(text); !got.Equal(want) || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"2030-01-31T08:00:00":     "no time zone: write a time such as 2030-01-31T08:00:00Z for UTC, or 2030-01-31T08:00:00+01:00",
		"2030-01-31 08:00":        "no time zone: write a time such as 2030-01-31T08:00:00Z",
		"2030-01-31":              "no time of day and no time zone: write a time such as 2030-01-31T00:00:00Z",
		"2030-01-31 08:00:00 CET": `"CET" is not a known UTC offset: write a time such as 2030-01-31T08:00:00Z`,
		"2030-02-31 08:00:00":     "want a time such as 2030-01-31T08:00:00Z",
		"2030-02-31 08:00:00Z":    "want a time such as",
		"31.01.2030 08:00":        "want a time such as",
		"01/31/2030":              "want a time such as",
		"":                        "want a time such as",
		"1896076800":              "want a time such as",
	} {
		if got, err := Time(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v, want %q", text, got, err, want)
		}
	}
}

func TestLists(t *testing.T) {
	for text, want := range map[string][]string{
		"": nil, "a": {"a"}, "a,b": {"a", "b"}, " a , b\n": {"a", "b"}, `"a, b", c`: {"a, b", "c"}, `"say ""hi""",x`: {`say "hi"`, "x"}, `""`: {""}, `a"b,c`: {`a"b`, "c"}, `" a"`: {" a"},
	} {
		if got, err := List(text); !slices.Equal(got, want) || err != nil {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"a,", ",a", "a,,b", `"a`, `"a"b`, " , "} {
		if got, err := List(text); err == nil {
			t.Errorf("%q: %q", text, got)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOf(rapid.StringOf(rapid.RuneFrom([]rune(`ab ,"=é`)))).Draw(t, "items")
		if got, err := List(JoinList(want)); !slices.Equal(got, want) || err != nil {
			t.Fatalf("%q became %q, %v", want, got, err)
		}
	})
}

func TestPairs(t *testing.T) {
	for text, want := range map[string][]Pair{
		"a=b": {{"a", "b"}}, "a=b, c=d": {{"a", "b"}, {"c", "d"}}, "note=a, b": {{"note", "a, b"}}, `title="Big box"`: {{"title", `"Big box"`}},
		`"note=x, y",c=d`: {{"note", "x, y"}, {"c", "d"}}, " a = b ": {{"a", "b"}}, "a=b=c": {{"a", "b=c"}}, "a=": {{"a", ""}},
	} {
		if got, err := Pairs(text); !slices.Equal(got, want) || err != nil {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"a", "=b", "a=b,=d", "a=b,c=d,", "a=b,c=d,e"} {
		if got, err := Pairs(text); err == nil {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func TestWhole(t *testing.T) {
	for text, want := range map[string]string{
		"7": "7", "010": "10", "-010": "-10", "+5": "5", " 7 ": "7", "7.0": "7", "1e3": "1000", "0x10": "16", "1_000": "1000", "0": "0", "-0": "0", "9007199254740993": "9007199254740993",
		"18446744073709551615": "18446744073709551615",
	} {
		if got, err := Whole(text); got != want || err != nil {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "7.5", "1e300", "10,000", "NaN", "-", "--5", "9007199254740993.5"} {
		if got, err := Whole(text); err == nil {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func TestText(t *testing.T) {
	for text, want := range map[string]string{
		"\xef\xbb\xbfa": "a", "\xff\xfea\x00\xf6\x00": "aö", "\xfe\xff\x00a\x00\xf6": "aö", "aö": "aö", "": "",
	} {
		if got, err := Text([]byte(text)); string(got) != want || err != nil {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"ok\nK\xf6ln":      `line 2: not UTF-8: the byte 0xF6 after "K" belongs to another encoding, such as Windows-1252: save it as UTF-8`,
		"\xf6":             "line 1: not UTF-8: the byte 0xF6 belongs",
		"a\x00b\x00\n\x00": "line 1: it contains NUL bytes and may be UTF-16 without a byte order mark: save it as UTF-8",
	} {
		if got, err := Text([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestLines(t *testing.T) {
	var got []string
	err := Lines(strings.NewReader("\xef\xbb\xbfone\r\n\r\n  two  \nthr\xf6e\n"), 100, func(_ int, line []byte) error {
		got = append(got, string(line))
		return nil
	})
	bad, ok := errors.AsType[*LineError](err)
	if !slices.Equal(got, []string{"one", "two"}) || !ok || bad.Line != 4 {
		t.Errorf("%q, %v", got, err)
	}
}

func TestCheckJSON(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":1}`:            "",
		`{“a”:1}`:            "not JSON: “ is a typographic quote: write \", at character 2",
		`{"ü":1…}`:           "not JSON: unexpected '…', at character 7",
		`{"a":"C:\dir"}`:     `not JSON: unexpected '\\', at character 9`,
		`{"max depth":}`:     "not JSON: unexpected '}', at character 14",
		" ":                  "incomplete JSON: unexpected end of input",
		`{'a':1}`:            `not JSON: strings and names require double quotes: ", at character 2`,
		"{\n\"a\":1,\n}":     "not JSON: a comma before the }, at line 3, character 1",
		`{"a":1} {}`:         "unexpected data after the JSON value: a comma is missing before the {, at character 9",
		`{a:1}`:              "not JSON: a: strings and names require double quotes, at character 2",
		"a,b\nc,d":           "not JSON: it begins with a: want a value such as",
		"{\"a\":1\n\"b\":2}": "not JSON: a comma is missing before the \", at line 2, character 1",
		`{"a":`:              "incomplete JSON: unexpected end of input",
		`{"a":True}`:         "not JSON: want true, false, null or a finite number, at character 6",
		"{} // x":            "unexpected data after the JSON value: JSON does not allow comments, at character 4",
		"{\"a\":\"\xfc\"}":   `not UTF-8: the byte 0xFC after "{\"a\":\"" belongs to another encoding`,
		strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001): "the JSON is nested too deeply",
		strings.Repeat(`{"/":`, 10_001):                           "the JSON is nested too deeply",
		strings.Repeat(`{"/":`, 9_999) + `1{`:                     "not JSON: a comma is missing before the {",
		strings.Repeat("[", 10_000) + "x":                         "not JSON: x: strings and names require double quotes",
	} {
		if err := CheckJSON([]byte(text)); want == "" && err != nil || want != "" && (err == nil || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%.80s: %v, want %q", text, err, want)
		}
	}
}

// FuzzValues checks that the parsers never panic or expose the standard library's error messages.
func FuzzValues(f *testing.F) {
	for _, seed := range []string{"7d", "64Mi", "5/min", "2030-01-31 08:00Z", `"a",b`, "a=b,c=d", "europe/berlin", "1e3", "\xff\xfea"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		_, duration := Duration(s)
		_, size := Size(s)
		_, _, rate := Rate(s)
		_, moment := Time(s)
		_, list := List(s)
		_, pairs := Pairs(s)
		_, whole := Whole(s)
		_, text := Text([]byte(s))
		for _, err := range []error{duration, size, rate, moment, list, pairs, whole, text, CheckJSON([]byte(s))} {
			if err != nil && (strings.Contains(err.Error(), "strconv") || strings.Contains(err.Error(), "parsing time")) {
				t.Errorf("%q: the error exposes a library message: %v", s, err)
			}
		}
	})
}

// TestReadToken checks that a client can use a server's token file, even during a rotation.
func TestReadToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for file, want := range map[string]string{
		"one\n": "one", "\ufeffone\r\n": "one", "# bootstrap\nsha256:00\n\nnew\nold\n": "new", "": "", "sha256:00": "",
	} {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadToken(path); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v, want %q", file, got, err, want)
		}
	}
}
