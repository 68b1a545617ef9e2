package cronfile

import (
	"fmt"
	"regexp"
	"strings"
)

// Entry is a schedule for a crontab entry, either stored or newly converted.
type Entry struct {
	Name    string // without the prefix
	Times   string // the expression
	Zone    string
	Command Command
}

var nameSuffix = regexp.MustCompile(`^(-[0-9a-f]{6})?(-\d+)?$`)

// Imported reports whether the entry has a name that an import, of this or an earlier version, gives to its command. Other schedules were
// written by hand or imported with another prefix.
func (e Entry) Imported() bool {
	command, _ := unwrap(e.Command.Command)
	for _, text := range []string{command, e.Command.Command} {
		for _, base := range []string{describe(text), positionalName(text)} {
			if suffix, ok := strings.CutPrefix(e.Name, base); ok && nameSuffix.MatchString(suffix) {
				return true
			}
		}
	}
	return false
}

// matchLevels is the number of keys of an entry.
const matchLevels = 8

// keys returns what identifies an entry, from the closest match to the loosest. Each includes the user and the command.
func (e Entry) keys() [matchLevels]string {
	command, stdin := unwrap(e.Command.Command)
	exact := e.Command.User + "\x00" + e.Command.Command + "\x00"
	loose := e.Command.User + "\x00" + strings.Join(strings.Fields(command), " ") + "\x00" + stdin + "\x00"
	zoned := e.Times + "\x00" + e.Zone
	return [...]string{
		exact + zoned + "\x00" + e.Name, exact + zoned, loose + zoned, exact + e.Times, loose + e.Times,
		exact + e.Name, exact, loose,
	}
}

// Match pairs converted entries with the stored ones that run the same command, so that history and pauses stay with a command whatever
// its schedule is called. It returns the name under which to store each converted entry, and the names of the stored entries that are left.
func Match(converted, stored []Entry) (names, removed []string) {
	names = pair(converted, stored)
	used, taken := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		used[name] = true
	}
	for _, s := range stored {
		if taken[s.Name] = true; !used[s.Name] {
			removed = append(removed, s.Name)
		}
	}
	for i, e := range converted {
		if names[i] != "" {
			continue
		}
		names[i] = e.Name
		for n := 2; taken[names[i]]; n++ {
			names[i] = fmt.Sprintf("%s-%d", repeatSuffix.ReplaceAllString(e.Name, ""), n)
		}
		taken[names[i]] = true
	}
	return names, removed
}

// repeatSuffix matches the number of a repeated entry. It is shorter than a hash.
var repeatSuffix = regexp.MustCompile(`-\d{1,5}$`)

// pair returns the name of each converted entry's stored counterpart, or "".
func pair(converted, stored []Entry) []string {
	var candidates [matchLevels]map[string][]string
	for level := range candidates {
		candidates[level] = map[string][]string{}
	}
	for _, s := range stored {
		for level, key := range s.keys() {
			candidates[level][key] = append(candidates[level][key], s.Name)
		}
	}
	names, used := make([]string, len(converted)), map[string]bool{}
	for level := range candidates {
		for i, e := range converted {
			if names[i] != "" {
				continue
			}
			for _, name := range candidates[level][e.keys()[level]] {
				if !used[name] {
					names[i], used[name] = name, true
					break
				}
			}
		}
	}
	return names
}
