package changes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

const (
	// maxBytes limits the changes of one record, so that its target, of 16 KiB, still has room for
	// the names and the task IDs of the largest request.
	maxBytes = 1000
	// maxValueBytes limits one value, so that a long one does not displace all other changes.
	maxValueBytes = 300
)

// shownText has the text fields whose values the audit log shows: names and expressions that
// configure the cluster, and that no task, handler or endpoint supplies.
var shownText = []protoreflect.Name{
	"queue", "queues", "dead_letter_queue", "kind", "schedules", "name", "ref", "expression",
	"time_zone", "format", "webhook", "managed_by", "description", "subject", "group", "files",
}

// Settings has the values of a resource or request by path, such as "rate.tasks". A setting that
// has its default is absent.
type Settings map[string]value

// value is the value of a setting.
type value struct {
	text   string
	hidden bool // text is only compared
}

// Show adds a setting that any reader of the audit record may see.
func (s Settings) Show(path, text string) { s[path] = value{text: text} }

// Hide adds a setting whose changes are reported without its value.
func (s Settings) Hide(path, text string) { s[path] = value{text: text, hidden: true} }

// Of returns the settings of a message: its populated fields, and those of its nested messages.
func Of(m proto.Message) Settings {
	s := Settings{}
	s.addMessage("", m.ProtoReflect())
	return s
}

func (s Settings) addMessage(prefix string, m protoreflect.Message) {
	for field, v := range m.Range {
		path := prefix + string(field.Name())
		switch {
		case field.IsMap():
			s.addMap(path, field.MapValue(), v.Map())
		case field.IsList():
			s.addList(path, field, v.List())
		case isNested(field):
			s.addMessage(path+".", v.Message())
		default:
			s[path] = valueOf(field, v)
		}
	}
}

// addMap adds a map of numbers, such as weights, by key. Any other map, such as labels, is one hidden
// setting, because even its keys can be data.
func (s Settings) addMap(path string, element protoreflect.FieldDescriptor, entries protoreflect.Map) {
	var hidden []string
	for key, v := range entries.Range {
		if entry := valueOf(element, v); entry.hidden {
			hidden = append(hidden, strconv.Quote(key.String())+entry.text)
		} else {
			s[path+"."+Quote(key.String())] = entry
		}
	}
	if len(hidden) > 0 {
		slices.Sort(hidden)
		s.Hide(path, strings.Join(hidden, ","))
	}
}

// addList adds a list of messages by index, and any other list as one setting.
func (s Settings) addList(path string, field protoreflect.FieldDescriptor, list protoreflect.List) {
	var texts []string
	hidden := false
	for i := range list.Len() {
		if isNested(field) {
			s.addMessage(fmt.Sprintf("%s[%d].", path, i), list.Get(i).Message())
			continue
		}
		element := valueOf(field, list.Get(i))
		texts = append(texts, element.text)
		hidden = element.hidden
	}
	if len(texts) > 0 {
		s[path] = value{text: strings.Join(texts, ", "), hidden: hidden}
	}
}

// isNested reports whether a field holds a message of the API. A message of protobuf's own, such as
// a time or a JSON value, is a single value.
func isNested(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Message().ParentFile().Package() == "rowlock.v1"
}

// valueOf converts a single value, and decides whether it may be shown.
func valueOf(field protoreflect.FieldDescriptor, v protoreflect.Value) value {
	switch x := v.Interface().(type) {
	case string:
		if !slices.Contains(shownText, field.Name()) {
			return value{text: x, hidden: true}
		}
		shown := min(len(x), maxValueBytes) // the request may not be validated yet, and quoting multiplies its size
		return value{text: Quote(x[:shown]) + x[shown:]}
	case []byte:
		return value{text: string(x), hidden: true}
	case float64:
		return value{text: strconv.FormatFloat(x, 'f', -1, 64)}
	case protoreflect.EnumNumber:
		if named := field.Enum().Values().ByNumber(x); named != nil {
			return value{text: string(named.Name())}
		}
	case protoreflect.Message:
		if at, ok := x.Interface().(*timestamppb.Timestamp); ok {
			return value{text: at.AsTime().Format(time.RFC3339)}
		}
		encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(x.Interface()) // it was decoded, so it encodes
		return value{text: string(encoded), hidden: true}
	}
	return value{text: v.String()}
}

// Quote returns a name as it is, and any other text in quotes.
func Quote(text string) string {
	isOdd := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-*/@", r)
	}
	if text == "" || text == unset || strings.ContainsFunc(text, isOdd) {
		return strconv.Quote(text)
	}
	return text
}

// unset stands for the value of an absent setting.
const unset = "unset"

// Between returns the settings that differ, in order, as in "max_running: 5 → 10" and "url: changed".
// before is nil for a new resource, and after for a deleted one.
func Between(before, after Settings) []string {
	all := Settings{}
	maps.Copy(all, before)
	maps.Copy(all, after)

	var lines []string
	for _, path := range slices.Sorted(maps.Keys(all)) {
		old, hadOld := before[path]
		current, hasCurrent := after[path]
		switch {
		case old == current:
		case !all[path].hidden:
			lines = append(lines, path+": "+old.shown()+" → "+current.shown())
		case !hadOld:
			lines = append(lines, path+": set")
		case !hasCurrent:
			lines = append(lines, path+": removed")
		default:
			lines = append(lines, path+": changed")
		}
	}
	return Fit(lines, maxBytes)
}

// Options returns the distinct settings of some messages, in order, as in "priority: 3" and
// "payload: set".
func Options(all ...Settings) []string {
	var lines []string
	for _, settings := range all {
		for path, v := range settings {
			if v.hidden {
				lines = append(lines, path+": set")
			} else {
				lines = append(lines, path+": "+v.shown())
			}
		}
	}
	slices.Sort(lines)
	return Fit(slices.Compact(lines), maxBytes)
}

// shown returns the text of a value that is not hidden.
func (v value) shown() string {
	return cmp.Or(excerpt.Marked(v.text, maxValueBytes), unset)
}

// Fit returns the items that fit in limit bytes with their separators, followed by the count of any
// others.
func Fit(items []string, limit int) []string {
	size := 0
	for i, item := range items {
		size += len(item) + len("; ")
		if size > limit {
			return CountRest(items, i)
		}
	}
	return items
}

// CountRest replaces all but the first shown items with their number. It does not modify items.
func CountRest(items []string, shown int) []string {
	return append(items[:shown:shown], fmt.Sprintf("and %d more", len(items)-shown))
}
