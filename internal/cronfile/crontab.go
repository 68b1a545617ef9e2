package cronfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/task/cron"
	"github.com/rowlock/rowlock/worker/exec"
)

// Command is the payload of a task from a crontab.
type Command struct {
	// Command is a /bin/sh script. It includes the crontab's variables, shell and standard input.
	Command string `json:"command"`
	User    string `json:"user,omitempty"`
	// Dir is the crontab's HOME, in which cron starts the command. The default is the user's home
	// directory.
	Dir string `json:"dir,omitempty"`
	// Once tells the worker that the task is not started again if the worker is lost.
	Once bool `json:"once,omitempty"`
}

var assignment = regexp.MustCompile(`^([A-Za-z_]\w*)\s*=\s*(.*)$`)

// variable is an environment variable of a crontab.
type variable struct{ name, value string }

// crontab is the parser state for one file. Settings apply to the entries below them.
type crontab struct {
	*Converter
	zone, shell, home string
	environment       []variable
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
			t.note("%s: %s is ignored: read output with 'rowlock task logs', and see 'rowlock alert put --schedules'", where, name)
		}
		return
	case "RANDOM_DELAY":
		t.note("%s: RANDOM_DELAY is ignored: set spec.jitter_seconds for a similar effect", where)
		return
	case "CRON_TZ":
		t.zone = zoneinfo.Spelling(value)
		return
	case "SHELL":
		t.shell = value
	case "HOME":
		t.home = value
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
		words = append(words, rest[:end])
		rest = strings.TrimLeftFunc(rest[end:], unicode.IsSpace)
	}
	return words, rest
}

// cutTimes splits an entry after its time fields.
func cutTimes(line string) (expression, rest string) {
	line = strings.TrimPrefix(line, "-")
	n := 5 // in cronie, a leading hyphen turns off logging
	if strings.HasPrefix(line, "@") {
		n = 1
	}
	words, rest := cutWords(line, n)
	return strings.Join(words, " "), rest
}

// timeField matches a command whose first word can only be an extra time field.
var timeField = regexp.MustCompile(`(?i)^([\d*?][\d*?,/#L-]*|(sun|mon|tue|wed|thu|fri|sat)([,-]\w{3})*)\s`)

func (t *crontab) entry(where, line string) error {
	expression, rest := cutTimes(line)
	if timeField.MatchString(rest) {
		return errors.New("the command starts with a time field: a crontab entry has five, and no spaces within a list")
	}
	payload := Command{Dir: t.home, Once: true}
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
	case t.System && !userName.MatchString(payload.User):
		return fmt.Errorf("%.40q is not a user's name: if the entries name no user, pass --system=false", payload.User)
	case t.System:
		t.note("entries of user %[1]s need 'rowlock worker --crontab' running as %[1]s or root", payload.User)
	case !t.Certain && possibleUser(rest) != "":
		t.note("%s: %s is read as a program; if it is a user, pass --system", where, possibleUser(rest))
	}
	command, stdin := cutStdin(rest)
	if stdin != "" {
		t.note("%s: as in cron, the text after %% is the command's standard input; write \\%% for a percent sign", where)
	}
	payload.Command = t.script(command, stdin)
	overlap := "replace_waiting"
	lock := flockOf(command)
	if lock.skipsOverlaps() {
		overlap = "skip"
	}
	if lock.file != "" {
		t.locks = append(t.locks, lockUser{where, lock})
	}
	return t.add(where, cron.Crontab, Schedule{
		Name: nameOf(payload.User, command, stdin), Spec: Spec{Expression: expression, TimeZone: t.zone},
		Task:    Task{Kind: exec.CrontabKind, Payload: payload, MaxAttempts: 1, MaxWorkerDeaths: 1},
		Overlap: overlap, Misfire: Misfire{Policy: "skip"}, seed: positionalName(command),
	})
}
