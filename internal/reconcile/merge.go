package reconcile

import (
	"maps"
	"slices"
	"strings"
)

// A Verdict says what becomes of a field in which the file and the cluster differ.
type Verdict string

// The verdicts. "Changed" means since the file was last applied or, if it never was, from the default.
const (
	// Change means that only the file has changed the field. The cluster follows.
	Change Verdict = "change"
	// Drift means that only the cluster has changed. It keeps its value.
	Drift Verdict = "drift"
	// Conflict means that both have changed, differently. Nothing is applied.
	Conflict Verdict = "conflict"
	// Unstated means that the file does not state the field. The cluster keeps its value.
	Unstated Verdict = "unstated"
)

// The fields that have rules of their own.
const (
	fieldPaused = "paused"
	fieldURL    = "url"
)

// outlivesFile reports whether a field keeps its value when it is removed from the file. Resetting a
// retention would delete history, and an alert needs its URL.
func outlivesFile(name string) bool {
	return strings.HasPrefix(name, "retention_") || name == fieldURL
}

// A merger decides the fields of one object.
type merger struct {
	file     values            // what the file states, in the form in which it would be stored
	stated   []string          // the fields that the file states, including those with their default
	cluster  values            // what is stored
	declared map[string]string // the digests of the fields when the file was last applied
	force    bool              // the file also wins over changes made by hand

	ownsPause bool // the schedule is paused by its file, and by nobody else
}

// merged is the decision on an object.
type merged struct {
	values   values
	digests  map[string]string  // for the new declaration
	verdicts map[string]Verdict // for the fields in which the file and the cluster differ
}

// merge applies to the cluster's values what has changed in the file.
func (m merger) merge() merged {
	result := merged{values: values{}, digests: m.digests(), verdicts: map[string]Verdict{}}
	maps.Copy(result.values, m.cluster)
	for _, name := range m.file.differing(m.cluster) {
		result.verdicts[name] = m.verdict(name)
		if result.verdicts[name] == Change {
			result.values.set(name, m.file[name])
		}
	}
	return result
}

// verdict decides a field in which the file and the cluster differ.
func (m merger) verdict(name string) Verdict {
	if verdict, kept := m.keepsPause(name); kept {
		return verdict
	}
	fileChanged := digest(m.file[name]) != m.declared[name]
	clusterChanged := digest(m.cluster[name]) != m.declared[name]
	isStated := slices.Contains(m.stated, name)

	switch {
	case !isStated && (clusterChanged || outlivesFile(name)):
		return Unstated
	case !clusterChanged, m.force:
		return Change
	case fileChanged:
		return Conflict
	}
	return Drift
}

// keepsPause is the rule on pauses: a file ends only a pause that it owns. It reports whether a field in
// which the file and the cluster differ is such a pause, and returns its verdict.
func (m merger) keepsPause(name string) (verdict Verdict, kept bool) {
	if name != fieldPaused || m.file[name] != "" || m.ownsPause {
		return "", false
	}
	if slices.Contains(m.stated, name) {
		return Drift, true
	}
	return Unstated, true
}

// digests returns the declaration of the file's fields. It records what the file states even where
// the cluster keeps another value, which therefore remains drift.
func (m merger) digests() map[string]string {
	digests := make(map[string]string, len(m.file))
	for name, value := range m.file {
		digests[name] = digest(value)
	}

	// A field that outlives the file stays declared, so that stating it again is no conflict.
	for name, declared := range m.declared {
		if outlivesFile(name) && !slices.Contains(m.stated, name) {
			digests[name] = declared
		}
	}
	return digests
}

// replace decides the fields of a schedule for a file without an owner, which has no record of what it
// stated before. The file wins, except that it never resumes a schedule. The declaration of an owner
// stays as it is, as after any other edit.
func (m merger) replace() merged {
	m.ownsPause = false // the pause belongs to the owner's file
	result := merged{values: maps.Clone(m.file), digests: m.declared, verdicts: map[string]Verdict{}}
	for _, name := range m.file.differing(m.cluster) {
		result.verdicts[name] = Change
		if verdict, kept := m.keepsPause(name); kept {
			result.verdicts[name] = verdict
			result.values[name] = m.cluster[name]
		}
	}
	return result
}
