package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/input"
)

// noLimitWords are the words that users type to disable a limit.
var noLimitWords = []string{"none", "no limit", "unlimited", "never", "off"}

// These patterns find out from a flag's help text whether 0 disables its limit, and what its
// default is.
var (
	zeroIsNone     = regexp.MustCompile(`\b0s? is (?:no limit|none|never)\b|\(default:? (?:no limit|never)\)`)
	defaultInUsage = regexp.MustCompile(`\(default:? ([^)]+)\)`)
)

// flagHints describe the valid values of flags for which the type's own error is not specific enough.
var flagHints = map[string]string{
	"priority":     "want 0 (lowest) to 9 (highest); the default is 5",
	"max-attempts": "want an integer up to 10000; 1 disables retries",
	"delay":        "want a duration such as 90s, 5m, 2h or 7d, or a time with --at",
	"limit":        "want an integer, or --all",
}

// numericTypes are the pflag types that take a number, a duration or a size.
var numericTypes = []string{"int", "uint32", "uint64", "duration", "bytes"}

// withWords wraps read so that a numeric flag also accepts a word, as in --timeout none or --every
// day. If the word has no numeric equivalent, the error describes the valid values.
func withWords(flags *pflag.FlagSet, flag *pflag.Flag, read func(string) (string, error)) func(string) (string, error) {
	if !slices.Contains(numericTypes, flag.Value.Type()) {
		return read
	}
	want := flagHints[flag.Name]
	if flag.Name == "limit" && flags.Lookup("all") == nil {
		want = ""
	}
	return func(s string) (string, error) {
		_, none := input.Name(s, noLimitWords)
		if none && zeroIsNone.MatchString(flag.Usage) {
			return "0", nil
		}
		word := !strings.ContainsAny(s, "0123456789")
		if word && flag.Name == "every" { // --every day
			if text, err := read("1 " + input.Trim(s)); err == nil {
				return text, nil
			}
		}
		text, err := read(s)
		if err == nil && flag.Name == "priority" {
			if n, _ := strconv.Atoi(text); n > 9 {
				err = errors.New(want)
			}
		}
		if err == nil {
			return text, nil
		}
		if want != "" && (word || flag.Value.Type() != "duration") {
			err = errors.New(want)
		}
		if otherwise := defaultInUsage.FindStringSubmatch(flag.Usage); none && otherwise != nil {
			err = fmt.Errorf("%w; omit it for %s", err, otherwise[1])
		}
		return "", err
	}
}
