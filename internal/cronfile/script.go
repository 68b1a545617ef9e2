package cronfile

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/rowlock/rowlock/internal/base/advice"
)

// cutStdin applies cron's rule for percent signs: the first ends the command, and later ones are
// line breaks of its standard input.
func cutStdin(text string) (command, stdin string) {
	lines := strings.NewReplacer(`\\`, `\\`, `\%`, "%", "%", "\n").Replace(text)
	command, stdin, _ = strings.Cut(lines, "\n")
	if stdin != "" && !strings.HasSuffix(stdin, "\n") {
		stdin += "\n"
	}
	return command, stdin
}

// script returns a command for /bin/sh that runs an entry as cron would.
func (t *crontab) script(command, stdin string) string {
	shell := cmp.Or(t.shell, "/bin/sh")
	if shell != "/bin/sh" || stdin != "" {
		command = advice.Quote(shell) + " -c " + advice.Quote(command)
	}
	if stdin != "" {
		command = "printf %s " + advice.Quote(stdin) + " | " + command
	}
	exports := ""
	for _, v := range t.environment {
		exports += "export " + v.name + "=" + advice.Quote(v.value) + "; "
	}
	return exports + command
}

// quoted matches a result of advice.Quote.
const quoted = `([\w/.:,@+-]+|'[^']*'(?:\\''[^']*')*)`

var (
	exported = regexp.MustCompile(`^(?:export \w+=` + quoted + `; )+`)
	wrapped  = regexp.MustCompile(`^(?:printf %s ` + quoted + ` \| )?[\w/.-]*sh -c ` + quoted + `$`)
)

// unwrap reverses script. It also removes variables and a shell with which the entry itself begins.
func unwrap(script string) (command, stdin string) {
	plain := func(word string) string { return strings.ReplaceAll(unquote(word), `'\''`, "'") }
	for command = script; ; {
		command = exported.ReplaceAllString(command, "")
		match := wrapped.FindStringSubmatch(command)
		if match == nil {
			return command, stdin
		}
		command = plain(match[2])
		stdin += plain(match[1])
	}
}
