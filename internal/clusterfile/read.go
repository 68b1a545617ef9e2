package clusterfile

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/message"
)

// Reader reads cluster files, and refuses an owner or an object that occurs twice in them.
type Reader struct {
	// Getenv looks up the variable that an alert's url_env names.
	Getenv func(name string) string
	// Files has what was read so far.
	Files []File

	declared map[objectKey]Position
}

type objectKey struct {
	kind Kind
	name string
}

// Read adds the documents of a file to r.Files. text must be UTF-8. The warning, if any, names the
// values in payloads that may not be what their author meant.
func (r *Reader) Read(path string, text []byte) (warning string, err error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return "", errEmpty
	}
	var words booleanWords
	roots, err := documents(text, &words)
	if err != nil {
		return "", err
	}
	if len(roots) == 0 {
		return "", errNoOwner
	}

	for _, root := range roots {
		file, err := r.readDocument(path, root)
		if err != nil {
			return "", atLine(root.line(), err)
		}
		r.Files = append(r.Files, file)
	}
	return words.warning(), nil
}

var errNoOwner = errors.New(`owner is required: a name that only this file uses, as in "owner: shop"`)

func (r *Reader) readDocument(path string, root node) (File, error) {
	file := File{At: Position{path, root.line()}}
	members, err := root.members()
	if err != nil {
		return file, errors.New("want a mapping of owner, queues, schedules, alerts and quotas")
	}

	for _, m := range members {
		section := slices.IndexFunc(Kinds, func(k Kind) bool { return k.section() == m.name })
		switch {
		case m.name == "owner":
			file.At.Line = m.line
			file.Owner, err = r.readOwner(m.value)
		case section < 0:
			err = unknownSection(m.name)
		case !m.value.isNull():
			err = r.readSection(&file, Kinds[section], m.value)
		}
		if err != nil {
			return file, atLine(m.line, err)
		}
	}
	if file.Owner == "" {
		return file, atLine(file.At.Line, errNoOwner)
	}
	return file, nil
}

func (r *Reader) readOwner(value node) (string, error) {
	owner, err := readString("owner", value)
	if err != nil {
		return "", err
	}
	for _, other := range r.Files {
		if other.Owner == owner {
			return "", fmt.Errorf("the owner %q is also in %s; each file needs its own", owner, other.At)
		}
	}
	return owner, message.CheckOwner("owner", owner)
}

func unknownSection(name string) error {
	known := []string{"owner", "queues", "schedules", "alerts", "quotas"}
	unknown := &fields.UnknownError{Name: name, Meant: input.Nearest(name, known), Known: strings.Join(known, " ")}
	if slices.Contains(scheduleFields, name) || name == "name" {
		unknown.Advice = `put schedules into a list under "schedules", or use 'rowlock schedule apply'`
	}
	return listKnownFields(unknown)
}

// readSection adds the entries of a list to a file.
func (r *Reader) readSection(file *File, kind Kind, list node) error {
	elements, err := list.elements()
	if err != nil {
		return err
	}
	if r.declared == nil {
		r.declared = map[objectKey]Position{}
	}

	file.Entries = slices.Grow(file.Entries, len(elements))
	for _, element := range elements {
		entry := Entry{Kind: kind, Definition: kind.NewDefinition(), At: Position{file.At.Path, element.line()}}
		if err := r.readEntry(&entry, element); err != nil {
			return atLine(element.line(), err)
		}

		key := objectKey{kind, entry.Name}
		if first, seen := r.declared[key]; seen {
			return atLine(element.line(), fmt.Errorf("%s %s is also declared in %s", kind, entry.Name, first))
		}
		r.declared[key] = entry.At
		file.Entries = append(file.Entries, entry)
	}
	return nil
}

func (r *Reader) readEntry(entry *Entry, mapping node) error {
	members, err := mapping.members()
	if err != nil {
		return err
	}

	// The name comes first, so that the errors of the other fields can include it.
	nameKey := entry.Kind.nameKey()
	if i := slices.IndexFunc(members, func(m member) bool { return m.name == nameKey }); i >= 0 {
		if entry.Name, err = readString(nameKey, members[i].value); err != nil {
			return atLine(members[i].line, err)
		}
		members = slices.Delete(members, i, i+1)
	}
	if entry.Name == "" {
		return fmt.Errorf("each %s requires a %s", entry.Kind, nameKey)
	}

	for _, m := range members {
		err := r.readField(entry, m.name, m.value)
		if _, hasLine := errors.AsType[*input.LineError](err); hasLine {
			return err
		}
		if err != nil {
			return atLine(m.line, fmt.Errorf("%s %.140s: %w", entry.Kind, entry.Name, listKnownFields(err)))
		}
	}
	if entry.Kind == KindSchedule && !slices.Contains(entry.Stated, "task") {
		return fmt.Errorf("schedule %.140s: %w", entry.Name, errNoTemplate)
	}
	return nil
}

// readString reads a field whose value is a string. Null is the empty string.
func readString(name string, value node) (string, error) {
	if value.isNull() {
		return "", nil
	}
	raw, err := value.json()
	if err != nil {
		return "", err
	}
	text, err := fields.Text(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
