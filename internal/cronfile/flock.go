package cronfile

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// flock describes a command's use of flock(1). If the lock is taken, flock -n exits with 1, which
// cron ignores but which fails a run.
type flock struct {
	file     string
	shared   bool // -s
	nonblock bool // -n or -w 0
	timeout  bool // -w
	succeeds bool // -E 0
	guards   bool // the lock covers the whole job: only setup commands precede it, and no unconditional command follows
}

// failsOnConflict reports whether the run fails if the lock is taken.
func (f flock) failsOnConflict() bool { return (f.nonblock || f.timeout) && !f.succeeds }

// skipsOverlaps reports whether the job does nothing while its previous run is unfinished, as under
// the overlap policy skip.
func (f flock) skipsOverlaps() bool { return f.nonblock && f.guards && !f.shared }

var (
	quotedText  = regexp.MustCompile(`'[^']*'|"(\\.|[^"\\])*"|\\.`)
	nextCommand = regexp.MustCompile(`;[\s)}]*[^\s)}]`)
	descriptor  = regexp.MustCompile(`^\d+$`)
)

// flockOf returns the first use of flock in a command, or the zero value.
func flockOf(command string) flock {
	first := true
	for _, words := range simpleCommands(command) {
		program := skipLaunchers(words)
		launchers := words[:len(words)-len(program)]
		at := slices.IndexFunc(launchers, func(word string) bool { return path.Base(word) == "flock" })
		if at < 0 {
			first = first && (len(program) == 0 || slices.Contains(setup, program[0]))
			continue
		}
		f := parseFlock(words[at+1:])
		_, rest, _ := strings.Cut(quotedText.ReplaceAllString(noise.ReplaceAllString(command, " "), "''"), "flock")
		f.guards = first && !nextCommand.MatchString(rest)
		if descriptor.MatchString(f.file) { // as in (flock -n 9 || exit 1; job) 9>file, which holds the lock for the later commands
			f.guards = first
			if opened := regexp.MustCompile(`\b` + f.file + `[<>]+\s*["']?([^\s;&|)"']+)`).FindStringSubmatch(command); opened != nil {
				f.file = opened[1]
			}
		}
		f.file = path.Clean(f.file)
		return f
	}
	return flock{}
}

// flockOptions has the short forms of the long options that matter. flock accepts any unambiguous
// prefix of a long option.
var flockOptions = []struct {
	long  string
	short byte
}{{"nonblocking", 'n'}, {"nb", 'n'}, {"shared", 's'}, {"exclusive", 'x'}, {"timeout", 'w'}, {"wait", 'w'}, {"conflict-exit-code", 'E'}}

// parseFlock reads flock's options, which end at the lock file.
func parseFlock(args []string) (f flock) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		options := shortOptions(args[0])
		args = args[1:]
		for i, option := range options {
			if option != 'w' && option != 'E' {
				f.nonblock = f.nonblock || option == 'n'
				f.shared = option == 's' || (f.shared && option != 'x' && option != 'e')
				continue
			}
			value := options[i+1:]
			if value == "" && len(args) > 0 {
				value = args[0]
				args = args[1:]
			}
			number, err := strconv.ParseFloat(value, 64)
			if zero := err == nil && number == 0; option == 'w' {
				f.timeout = true
				f.nonblock = f.nonblock || zero
			} else {
				f.succeeds = zero
			}
			break
		}
	}
	if len(args) > 0 {
		f.file = args[0]
	}
	return f
}

// shortOptions returns the letters of an option word, followed by any value that it includes.
func shortOptions(word string) string {
	long, isLong := strings.CutPrefix(word, "--")
	if !isLong {
		return word[1:]
	}
	name, value, _ := strings.Cut(long, "=")
	for _, o := range flockOptions {
		if name != "" && strings.HasPrefix(o.long, name) {
			return string(o.short) + value
		}
	}
	return ""
}

// lockUser is a crontab entry that uses flock.
type lockUser struct {
	where string
	flock
}

// noteLocks says what to do about each entry whose run would fail because its lock is taken.
func (c *Converter) noteLocks() {
	const advice = "add '-E 0' to flock's options, so that such a run counts as a success"
	for i, u := range c.locks {
		other := -1
		for j, o := range c.locks {
			if j != i && o.file == u.file && (!o.shared || !u.shared) {
				other = j
				break
			}
		}
		switch {
		case !u.failsOnConflict():
		case other >= 0:
			c.note("%s: a run fails while %s holds the same flock, which no overlap policy prevents: %s", u.where, c.locks[other].where, advice)
		case u.skipsOverlaps():
			c.note("%s: because of flock, a new schedule gets the overlap policy skip. If the job may outlast its interval, set its --deadline. "+
				"If another job may hold the lock, %s", u.where, advice)
		default:
			c.note("%s: a run fails if flock cannot get its lock: %s", u.where, advice)
		}
	}
}
