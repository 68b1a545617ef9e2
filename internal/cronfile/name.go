package cronfile

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxName is the maximum length of a description. It is short enough for a prefix and suffixes to
// be added.
const maxName = 60

var (
	commandEnd = regexp.MustCompile(`&&|\|\||[;|]`)
	notInName  = regexp.MustCompile(`[^a-z0-9_]+`)
	// launcher matches wrappers and interpreters, which do not identify the job.
	launcher = regexp.MustCompile(`^(sudo|nice|ionice|nohup|env|exec|timeout|flock|chronic|bundle|` +
		`(ba|z|da)?sh|php|python|ruby|perl|node)[\d.]*$`)
	runner = regexp.MustCompile(`^(setsid|time|run-one|chrt|taskset|npx|npm|yarn|pnpm|bun|deno|tsx|ts-node|uv|poetry|pipenv|java|run)$`)
	// setup lists the commands that prepare a job.
	setup = []string{"cd", "test", "[", ".", "source", "export", "sleep", "command"}
	// valueOptions lists the launchers' options whose value is the next word.
	valueOptions = map[string][]string{
		"sudo": {"-u", "-g"}, "node": {"--import", "--require", "-r", "--loader", "--env-file"}, "timeout": {"-s", "--signal"},
		"php": {"-c"}, "env": {"-u", "-C"}, "java": {"-cp", "-classpath"}, "npm": {"--prefix"},
	}
	// noise matches comments and redirections.
	noise = regexp.MustCompile(`(^|\s)#.*|(\s\d|&)?[<>]+&?\s*[^\s;|&]+`)
	// plainArgument matches an argument that may appear in a name. Names are not encrypted, so it
	// excludes most keys and passwords.
	plainArgument = regexp.MustCompile(`^[a-z]{1,16}([-_:.][a-z]{1,16})*\d{0,2}$`)
	bareProgram   = regexp.MustCompile(`^(\./)?[a-z]+(-[a-z]+)*$`)
)

// nameOf returns the name of an entry: a description and, unless that is the whole entry, a hash.
// The name depends on neither the entry's times nor the other lines.
func nameOf(user, command, stdin string) string {
	text := strings.Join(strings.Fields(command), " ")
	name := describe(text)
	if user == "" && stdin == "" && bareProgram.MatchString(text) && path.Base(text) == name {
		return name
	}
	sum := sha256.Sum256([]byte(user + "\x00" + text + "\x00" + stdin))
	return fmt.Sprintf("%s-%x", name, sum[:3])
}

// describe names the program that a command runs, followed by its first arguments.
func describe(command string) string {
	for _, words := range simpleCommands(command) {
		words = skipLaunchers(words)
		if len(words) == 0 || slices.Contains(setup, words[0]) {
			continue
		}
		if name := slug(strings.Join(append([]string{stem(words[0])}, arguments(words[1:])...), "-")); name != "" {
			return strings.TrimRight(name[:min(len(name), maxName)], "-_")
		}
	}
	return "job"
}

// simpleCommands splits a command into the words of its parts, without quotes, comments and
// redirections. It also splits quoted text, so that it finds the parts of a script in sh -c.
func simpleCommands(command string) (parts [][]string) {
	for _, part := range commandEnd.Split(noise.ReplaceAllString(command, " "), -1) {
		parts = append(parts, strings.Fields(strings.NewReplacer(`"`, "", "'", "").Replace(strings.Trim(part, " \t(){}"))))
	}
	return parts
}

// skipLaunchers drops the words before the program.
func skipLaunchers(words []string) []string {
	last := ""
	lock := false
	for i := 0; i < len(words); i++ {
		word := words[i]
		program := strings.ToLower(path.Base(words[i]))
		switch {
		case slices.Contains(valueOptions[last], word):
			i++
		case launcher.MatchString(program) || runner.MatchString(word) || (path.Base(path.Dir(word)) == "bin" && runner.MatchString(program)):
			last = program
			lock = program == "flock"
		case word[0] == '-' || strings.Contains(word, "=") || (last != "" && word[0] >= '0' && word[0] <= '9'):
		case lock:
			lock = false
		default:
			return words[i:]
		}
	}
	return nil
}

// arguments returns up to three subcommands, or last elements of paths and URLs. It omits options
// and their values.
func arguments(words []string) (kept []string) {
	for i, word := range words {
		if word[0] == '-' || len(kept) == 3 {
			continue
		}
		isURL := strings.Contains(word, "://")
		if i > 0 && words[i-1][0] == '-' && !isURL {
			continue
		}
		if isURL {
			word, _, _ = strings.Cut(word, "?")
		}
		word = path.Base(word)
		if plainArgument.MatchString(word) {
			kept = append(kept, word)
		}
	}
	return kept
}

func stem(word string) string {
	program := strings.ToLower(path.Base(strings.Trim(word, `"'`)))
	return strings.TrimSuffix(program, path.Ext(program))
}

func slug(text string) string { return strings.Trim(notInName.ReplaceAllString(text, "-"), "-_") }

// positionalName returns the name that versions up to 0.3 gave a command, before they numbered
// equal names by position. It must not change, because it identifies the schedules of those
// versions.
func positionalName(command string) string {
	for _, part := range commandEnd.Split(command, -1) {
		words := strings.Fields(strings.Trim(part, " \t(){}"))
		if len(words) == 0 || slices.Contains(setup, words[0]) {
			continue
		}
		for _, word := range words {
			program := strings.ToLower(path.Base(strings.Trim(word, `"'`)))
			if launcher.MatchString(program) || strings.ContainsAny(word[:1], "-<>0123456789") || strings.Contains(word, "=") ||
				path.Ext(program) == ".lock" {
				continue
			}
			if name := slug(stem(word)); name != "" {
				return name[:min(len(name), maxName)]
			}
		}
	}
	return "job"
}

// numberingOrder returns the indexes of the schedules in the order in which equal names are
// numbered. For crontab entries, it does not depend on their position.
func numberingOrder(schedules []Schedule) []int {
	order := make([]int, len(schedules))
	keys := make([]string, len(schedules))
	for i, s := range schedules {
		order[i] = i
		if command, ok := s.Task.Payload.(Command); ok {
			keys[i] = command.Command + "\x00" + s.Spec.TimeZone + "\x00" + s.Spec.Expression
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(keys[a], keys[b]) })
	return order
}

// key identifies a crontab entry by its user, command and standard input. Spacing, variables and
// the shell are not part of it.
func (c Command) key() string {
	command, stdin := unwrap(c.Command)
	return c.User + "\x00" + strings.Join(strings.Fields(command), " ") + "\x00" + stdin
}

var nameSuffix = regexp.MustCompile(`^(-[0-9a-f]{6})?(-\d+)?$`)

// hasName reports whether some version's import gives this name to the command. Versions up to 0.4
// left no other record of an import.
func (c Command) hasName(name string) bool {
	command, _ := unwrap(c.Command)
	for _, base := range []string{describe(command), positionalName(command), describe(c.Command), positionalName(c.Command)} {
		if suffix, ok := strings.CutPrefix(name, base); ok && nameSuffix.MatchString(suffix) {
			return true
		}
	}
	return false
}
