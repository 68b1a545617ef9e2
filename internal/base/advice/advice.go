package advice

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/rowlock/rowlock/input"
)

// LiftKind returns the command that closes the circuit breaker of a kind.
func LiftKind(queue, kind string) string { return lift(queue, "--kind", "--no-kind", kind) }

// LiftKey returns the command that closes the circuit breaker of a fair key.
func LiftKey(queue, key string) string { return lift(queue, "--fair-key", "--no-fair-key", key) }

func lift(queue, flag, ifEmpty, name string) string {
	shellTarget := flag + " " + Identifier(name)
	if name == "" {
		shellTarget = ifEmpty
	}
	return "rowlock queue lift " + ShellWord(queue) + " " + shellTarget
}

// ListScheduled returns the command that lists a queue's scheduled tasks, or only those of a fair
// key if key is not empty.
func ListScheduled(queue, key string) string {
	command := "rowlock task list --queue " + ShellWord(queue) + " --state scheduled"
	if key == "" {
		return command
	}
	return command + " --where " + ShellWord("fair_key == "+strconv.Quote(key))
}

// Identifier is ShellWord for a key, a kind or the name of a step, which the command line reads with
// input.Identifier.
func Identifier(name string) string { return ShellWord(input.FormatIdentifier(name)) }

var plainWord = regexp.MustCompile(`^[\w/.:,@+-]+$`)

// Quote quotes text as one word of a script for any POSIX shell. Stored schedules have its output,
// which package cronfile reads back.
func Quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// ShellWord is Quote for a command that a user copies. Unprintable characters would not survive a
// terminal, so text that has any takes the form $'…' of bash, zsh and POSIX.1-2024.
func ShellWord(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return Quote(text)
	}

	var escaped strings.Builder
	for _, char := range []byte(text) {
		if char < ' ' || char > '~' || char == '\'' || char == '\\' {
			fmt.Fprintf(&escaped, `\%03o`, char)
		} else {
			escaped.WriteByte(char)
		}
	}
	return "$'" + escaped.String() + "'"
}
