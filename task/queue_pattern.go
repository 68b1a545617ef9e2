package task

import "strings"

// IsPattern reports whether name is a queue pattern. Queue names never contain '*'.
func IsPattern(name string) bool { return strings.Contains(name, "*") }

// MatchAnyQueue reports whether one of the patterns matches a queue; see MatchQueue.
func MatchAnyQueue(patterns []string, queue string) bool {
	for _, pattern := range patterns {
		if MatchQueue(pattern, queue) {
			return true
		}
	}
	return false
}

// MatchQueue reports whether a queue name matches a name or pattern. Each '*' matches zero or more characters.
func MatchQueue(pattern, queue string) bool {
	first, rest, found := strings.Cut(pattern, "*")
	if !found {
		return pattern == queue
	}
	queue, ok := strings.CutPrefix(queue, first)
	for ok {
		var part string
		if part, rest, found = strings.Cut(rest, "*"); !found {
			return strings.HasSuffix(queue, part)
		}
		_, queue, ok = strings.Cut(queue, part)
	}
	return false
}
