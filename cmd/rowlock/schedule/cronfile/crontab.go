package cronfile

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/task/cron"
)

// Command is the payload of a task from a crontab.
type Command struct {
	// Command is a /bin/sh script. It includes the crontab's variables, shell and standard input.
	Command string `json:"command"`
	User    string `json:"user,omitempty"`
}

var assignment = regexp.MustCompile(`^([A-Za-z_]\w*)\s*=\s*(.*)$`)

// variable is an environment variable of a crontab.
type variable struct{ name, value string }

// crontab is the parser state for one file. Settings apply to the entries below them.
type crontab struct {
	*Converter
	zone, shell string
	environment []variable
}

func (c *Converter) addCrontab(file, text string) error {
	t := crontab{Converter: c}
	for i, line := range strings.Split(text, "\n") {
		where := fmt.Sprintf("%s:%d", file, i+1)
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if match := assignment.FindStringSubmatch(line); match != nil {
			t.set(where, match[1], unquote(match[2]))
		} else if err := t.entry(where, line); err != nil {
			return &input.LineError{Line: i + 1, Err: err}
		}
	}
	return nil
}

func unquote(value string) string {
	if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
		return value[1 : n-1]
	}
	return value
}

func (t *crontab) set(where, name, value string) {
	switch name {
	case "MAILTO", "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING":
		if value != "" {
			t.note("%s: %s is ignored: read output with 'rowlock task logs', and alert on dead letters", where, name)
		}
		return
	case "RANDOM_DELAY":
		t.note("%s: RANDOM_DELAY is ignored: set spec.jitter_seconds for a similar effect", where)
		return
	case "CRON_TZ":
		t.zone = input.Zone(value)
		return
	case "SHELL":
		t.shell = value
	case "TZ":
		t.note("%s: TZ applies to the commands and not to their times; for the times, pass --zone", where)
	}
	t.environment = slices.DeleteFunc(t.environment, func(v variable) bool { return v.name == name })
	t.environment = append(t.environment, variable{name, value})
}

// cutWords splits the first n words from a line, and keeps the spacing of the rest.
func cutWords(line string, n int) (words []string, rest string) {
	for rest = line; len(words) < n && rest != ""; {
		end := strings.IndexFunc(rest, unicode.IsSpace)
		if end < 0 {
			end = len(rest)
		}
		words, rest = append(words, rest[:end]), strings.TrimLeftFunc(rest[end:], unicode.IsSpace)
	}
	return words, rest
}

// cutTimes splits an entry after its time fields.
func cutTimes(line string) (expression, rest string) {
	line, n := strings.TrimPrefix(line, "-"), 5 // in cronie, a leading hyphen turns off logging
	if strings.HasPrefix(line, "@") {
		n = 1
	}
	words, rest := cutWords(line, n)
	return strings.Join(words, " "), rest
}

// NamesUsers reports whether a crontab has a column of users. It recognizes the usual system accounts.
func NamesUsers(text []byte) bool {
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\r", "\n")) {
		_, rest := cutTimes(strings.TrimSpace(line))
		words, command := cutWords(rest, 1)
		if crontabEntry.MatchString(line) && command != "" && slices.Contains([]string{"root", "www-data", "nobody"}, words[0]) {
			return true
		}
	}
	return false
}

// timeField matches a command whose first word can only be an extra time field.
var timeField = regexp.MustCompile(`(?i)^([\d*?][\d*?,/#L-]*|(sun|mon|tue|wed|thu|fri|sat)([,-]\w{3})*)\s`)

func (t *crontab) entry(where, line string) error {
	expression, rest := cutTimes(line)
	if timeField.MatchString(rest) {
		return errors.New("the command starts with a time field: a crontab entry has five, and no spaces within a list")
	}
	var payload Command
	if t.System && rest != "" {
		var words []string
		words, rest = cutWords(rest, 1)
		payload.User = words[0]
	}
	switch {
	case rest == "":
		return errors.New("want five time fields and a command, NAME=value, or a comment")
	case strings.EqualFold(expression, "@reboot"):
		t.note("%s: skipped, because @reboot has no equivalent: use your service manager", where)
		return nil
	case payload.User != "":
		t.note("commands run as the worker's user; each payload has the crontab's user in \"user\"")
	}
	command, stdin := cutStdin(rest)
	if stdin != "" {
		t.note("%s: as in cron, the text after %% is the command's standard input; write \\%% for a percent sign", where)
	}
	t.note("cron starts commands in the user's home directory, and a worker starts them in its own")
	payload.Command = t.script(command, stdin)
	return t.add(where, cron.Crontab, Schedule{
		Name: nameOf(command), Spec: Spec{Expression: expression, TimeZone: t.zone}, Overlap: "allow", Misfire: Misfire{Policy: "skip"},
		Task: Task{Kind: "command", Payload: payload, MaxAttempts: 1},
	})
}

// cutStdin applies cron's rule for percent signs: the first ends the command, and later ones are line breaks of its standard input.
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
	shell := t.shell
	if shell == "" {
		shell = "/bin/sh"
	}
	if shell != "/bin/sh" || stdin != "" {
		command = quote(shell) + " -c " + quote(command)
	}
	if stdin != "" {
		command = "printf %s " + quote(stdin) + " | " + command
	}
	exports := ""
	for _, v := range t.environment {
		exports += "export " + v.name + "=" + quote(v.value) + "; "
	}
	return exports + command
}

var plainWord = regexp.MustCompile(`^[\w/.:,@+-]+$`)

func quote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

var (
	commandEnd = regexp.MustCompile(`&&|\|\||[;|]`)
	notInName  = regexp.MustCompile(`[^a-z0-9_]+`)
	// launcher matches wrappers and interpreters, which do not identify the job.
	launcher = regexp.MustCompile(`^(sudo|nice|ionice|nohup|env|exec|timeout|flock|chronic|bundle|` +
		`(ba|z|da)?sh|php|python|ruby|perl|node)[\d.]*$`)
)

// maxName is the maximum length of a derived name. It is short enough for a prefix and a numeric suffix to be added.
const maxName = 60

// nameOf derives a schedule's name from the program that a command runs.
func nameOf(command string) string {
	for _, part := range commandEnd.Split(command, -1) {
		words := strings.Fields(strings.Trim(part, " \t(){}"))
		if len(words) == 0 || slices.Contains([]string{"cd", "test", "[", ".", "source", "export", "sleep", "command"}, words[0]) {
			continue
		}
		for _, word := range words {
			program := strings.ToLower(path.Base(strings.Trim(word, `"'`)))
			if launcher.MatchString(program) || strings.ContainsAny(word[:1], "-<>0123456789") || strings.Contains(word, "=") ||
				path.Ext(program) == ".lock" {
				continue
			}
			if name := strings.Trim(notInName.ReplaceAllString(strings.TrimSuffix(program, path.Ext(program)), "-"), "-_"); name != "" {
				return name[:min(len(name), maxName)]
			}
		}
	}
	return "job"
}
