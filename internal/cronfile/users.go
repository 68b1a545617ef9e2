package cronfile

import (
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	userName = regexp.MustCompile(`^[A-Za-z_][\w.@-]*\$?$`)
	// userHeading matches the comment that distributions put above the entries of /etc/crontab.
	userHeading = regexp.MustCompile(`(?im)^#.*(\bdow|\*)\s+user(-?name)?\s+command\b`)
	// usualAccounts are users on many systems, and not programs that cron runs.
	usualAccounts = []string{"root", "www-data", "nobody", "postgres", "apache", "ubuntu", "ec2-user"}
)

// firstWord returns the first word of a command if it has the form of a user's name and a command
// can follow it, or else "".
func firstWord(command string) (word, rest string) {
	words, rest := cutWords(command, 1)
	if rest == "" || !userName.MatchString(words[0]) || strings.ContainsAny(rest[:1], "-<>|&;#%") {
		return "", ""
	}
	return words[0], rest
}

// NamesUsers reports whether a crontab has a column of users. It recognizes the usual system
// accounts, and the column's heading if every entry fits it.
func NamesUsers(text []byte) bool {
	lines := strings.ReplaceAll(string(text), "\r", "\n")
	headed := userHeading.MatchString(lines)
	for line := range strings.Lines(lines) {
		line = strings.Join(strings.Fields(line), " ")
		if !crontabEntry.MatchString(strings.TrimPrefix(line, "-")) {
			continue
		}
		_, rest := cutTimes(line)
		word, _ := firstWord(rest)
		if slices.Contains(usualAccounts, word) {
			return true
		}
		headed = headed && word != "" && !launcher.MatchString(word) && !slices.Contains(setup, word)
	}
	return headed
}

// possibleUser returns the first word of a command if it is more likely a user than a program, or
// else "".
func possibleUser(command string) string {
	word, rest := firstWord(command)
	if word == "" || launcher.MatchString(word) || runner.MatchString(word) || slices.Contains(setup, word) {
		return ""
	}
	if _, err := user.Lookup(word); err == nil {
		return word
	}
	if _, err := exec.LookPath(word); err != nil || strings.HasPrefix(rest, "cd ") {
		return word
	}
	return ""
}

// IsSystem reports whether a crontab has a column of users, by its path or its text.
func IsSystem(path string, text []byte) bool {
	full, err := filepath.Abs(path)
	return (err == nil && path != "-" && (full == "/etc/crontab" || filepath.Base(filepath.Dir(full)) == "cron.d")) || NamesUsers(text)
}
