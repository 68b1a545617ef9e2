package fields

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/excerpt"
)

// This file decodes JSON into a protobuf message by walking the text along with the message's
// descriptor. Read checks the syntax of the whole text first, so the functions below it take valid
// JSON without surrounding spaces, and tell the type of a value by its first byte. json.go splits
// such text into members and elements.
//
// A member is a name and a value in a JSON object, and a field is its counterpart in the message. A
// format is a kind of JSON document, such as a line of a task file, and may have its own names for
// some fields (Reader.Names).
//
// The API stores payloads and results as bytes. So that users need not encode JSON as base64, such
// a field has a companion such as payload_json. The companion's JSON text is not decoded, but
// copied verbatim into the bytes field.
//
// An error is created at the invalid value. Each enclosing level adds its part of the path with
// prefixField, so no path is built for valid input. For example:
//
//	text    {"tasks": [{"priority": "high"}]}
//	path    priority, then [0].priority, then tasks[0].priority

// Error describes an invalid field.
type Error struct {
	Field   string // path of the field, such as tasks[0].priority; empty for the whole message
	Value   string // the value as written; empty if it is not relevant
	Problem string

	unknown error // the UnknownError that Problem describes, or nil
}

// Unwrap returns the UnknownError if the field is an object with an unknown member.
func (e *Error) Unwrap() error { return e.unknown }

func (e *Error) Error() string {
	name := strings.TrimPrefix(e.Field+" "+e.Value, " ")
	name = strings.TrimSuffix(name, " ")
	if name == "" {
		return e.Problem
	}
	return name + ": " + e.Problem
}

// valueError returns an Error for an invalid value.
func valueError(raw []byte, problem string) error {
	return &Error{Value: clip(raw), Problem: problem}
}

// UnknownError reports an unknown field name.
type UnknownError struct {
	Name string
	// Where is an example of the correct nesting, if the field exists one level deeper. Otherwise it
	// is empty.
	Where string
	// Meant is a field with a similar name, or with the same name and a unit suffix. It is empty if
	// there is none.
	Meant string
	// Advice, if a caller sets it, replaces Where and Meant in the message.
	Advice string
	// Known has the names that the object accepts, separated by spaces. It is not part of the
	// message.
	Known string
}

func (e *UnknownError) Error() string {
	text := fmt.Sprintf("unknown field %q", e.Name)
	switch {
	case e.Advice != "":
		text += ": " + e.Advice
	case e.Where != "":
		text += ": write " + e.Where
	case e.Meant != "":
		text += ": use " + e.Meant
	}
	return text
}

// nestedExample returns a JSON example of where the named field belongs, if a nested message has
// it. Otherwise it returns "".
func nestedExample(descriptors protoreflect.FieldDescriptors, name string) string {
	for i := range descriptors.Len() {
		holder := descriptors.Get(i)
		if holder.Message() == nil || holder.IsMap() {
			continue
		}
		if holder.Message().Fields().ByName(protoreflect.Name(name)) == nil {
			continue
		}

		if holder.IsList() {
			return fmt.Sprintf(`{"%s": [{"%s": …}]}`, holder.Name(), name)
		}
		return fmt.Sprintf(`{"%s": {"%s": …}}`, holder.Name(), name)
	}
	return ""
}

// unknownFieldError returns the error for a name that is not among the fields of a message.
func (r Reader) unknownFieldError(descriptors protoreflect.FieldDescriptors, name string) error {
	var known []string
	for i := range descriptors.Len() {
		known = append(known, string(descriptors.Get(i).Name()))
	}

	// Add the names that only this format has, each after the API's name for the same field.
	for _, formatName := range slices.Sorted(maps.Keys(r.Names)) {
		at := slices.Index(known, r.Names[formatName])
		if at >= 0 && !slices.Contains(known, formatName) {
			known = slices.Insert(known, at+1, formatName)
		}
	}

	return &UnknownError{
		Name:  name,
		Where: nestedExample(descriptors, name),
		Meant: r.suggest(descriptors, name),
		Known: strings.Join(known, " "),
	}
}

// suggest returns the field that an unknown name probably refers to, which is the name followed by
// "_seconds" or a similarly spelled name. It returns "" if there is none.
func (r Reader) suggest(descriptors protoreflect.FieldDescriptors, name string) string {
	if descriptors.ByName(protoreflect.Name(name+"_seconds")) != nil {
		return name + "_seconds"
	}

	names := slices.Sorted(maps.Keys(r.Names))
	for i := range descriptors.Len() {
		names = append(names, string(descriptors.Get(i).Name()))
	}
	return input.Nearest(name, names)
}

// Reader reads JSON into messages.
type Reader struct {
	// Names maps the format's field names to the API's, where they differ.
	Names map[string]string

	// Short gives some message types a short form. It maps the name of a type to one of its string
	// fields. The text may then have a JSON string in place of an object of that type, and the string
	// sets that field.
	Short map[protoreflect.Name]protoreflect.Name

	// EmptyLists accepts [] for an empty object or map, because PHP encodes both alike.
	EmptyLists bool

	// Ignore, if set, selects the unknown fields of the outermost object that are skipped instead of
	// rejected.
	Ignore func(name string) bool
	// IgnoreOnlyEmpty limits Ignore to the fields whose value is null or "".
	IgnoreOnlyEmpty bool

	// OnZero, if set, is called for each field that the text explicitly sets to its zero value. The
	// message m reports such a field as unset, so the caller could not otherwise tell it from an
	// omitted field.
	OnZero func(m protoreflect.Message, field protoreflect.FieldDescriptor)
	// OnNull, if set, is called for each field that the text sets to null, which leaves it unset.
	OnNull func(m protoreflect.Message, field protoreflect.FieldDescriptor)

	limit Limit // set by ReadLimited; nil means no limit
}

// A Limit is called before a message, a list element or a map entry is allocated, with the length
// that its field is about to have. An error stops the reading.
type Limit func(field protoreflect.FieldDescriptor, length int) error

// ReadLimited is like Read, but calls limit before it allocates a message, a list element or a map
// entry. Use it for untrusted input.
func (r Reader) ReadLimited(text []byte, m proto.Message, limit Limit) error {
	r.limit = limit
	return r.Read(text, m)
}

// checkLimit applies the Limit, if there is one, to a field that is a list, a map or a message.
func (r Reader) checkLimit(field protoreflect.FieldDescriptor, length int) error {
	if r.limit == nil || (!field.IsList() && field.Message() == nil) {
		return nil
	}
	return r.limit(field, length)
}

// maxWordBytes is the maximum length in bytes of a name, a number or a time. Parsers and error
// messages copy such values many times, so a huge one would waste memory.
const maxWordBytes = 4 << 10

var errLongWord = fmt.Errorf("longer than %d bytes", maxWordBytes)

// Read decodes a UTF-8 JSON object into an empty message.
func (r Reader) Read(text []byte, m proto.Message) error {
	if err := input.CheckJSON(text); err != nil {
		return err
	}
	return r.readObject(trimSpace(text), m.ProtoReflect())
}

// findField returns the field with the given name in this format, or nil if there is none.
func (r Reader) findField(
	descriptors protoreflect.FieldDescriptors, name string,
) protoreflect.FieldDescriptor {
	apiName := protoreflect.Name(r.Names[name])
	if apiName != "" && descriptors.ByName(apiName) != nil {
		return descriptors.ByName(apiName)
	}
	if field := descriptors.ByName(protoreflect.Name(name)); field != nil {
		return field
	}
	return descriptors.ByJSONName(name)
}

// Object returns the raw members of a JSON object. It rejects duplicate members and members that
// are not in names.
func Object(text []byte, names ...string) (map[string][]byte, error) {
	if err := input.CheckJSON(text); err != nil {
		return nil, err
	}

	object, _ := value(text)
	if object[0] != '{' {
		return nil, fmt.Errorf("want a JSON object, got %s", kindOf(object))
	}

	// A map avoids quadratic time, because there can be as many names as members.
	known := make(map[string]bool, len(names))
	for _, name := range names {
		known[name] = true
	}

	found := make(map[string][]byte, len(names))
	err := members(object, func(name string, raw []byte) error {
		if !known[name] {
			return &UnknownError{Name: name, Known: strings.Join(names, " ")}
		}
		if found[name] != nil {
			return duplicateError(name)
		}
		found[name] = raw
		return nil
	})
	return found, err
}

// Text decodes a JSON string, and returns an error for any other value.
func Text(raw []byte) (string, error) {
	switch raw[0] {
	case '"':
		return unquote(raw)
	case '{', '[':
		return "", fmt.Errorf("want a quoted string, got %s", kindOf(raw))
	}
	return "", valueError(raw, fmt.Sprintf(`quote the string: "%s"`, clip(raw)))
}

// isNull reports whether a valid JSON value is null.
func isNull(raw []byte) bool { return raw[0] == 'n' }

// isString reports whether a valid JSON value is a string.
func isString(raw []byte) bool { return raw[0] == '"' }

func duplicateError(name string) error { return fmt.Errorf("%s is given twice", name) }

// prefixField prepends a field name to the path in an error.
func prefixField(field string, err error) error {
	inner, ok := errors.AsType[*Error](err)
	if !ok {
		outer := &Error{Field: field, Problem: err.Error()}
		if unknown, ok := errors.AsType[*UnknownError](err); ok {
			outer.unknown = unknown
		}
		return outer
	}

	if inner.Field != "" && inner.Field[0] != '[' {
		field += "."
	}
	return &Error{
		Field:   field + inner.Field,
		Value:   inner.Value,
		Problem: inner.Problem,
		unknown: inner.unknown,
	}
}

// readObject decodes a JSON object into a message.
func (r Reader) readObject(object []byte, message protoreflect.Message) error {
	if r.isEmptyList(object) {
		return nil
	}
	if object[0] != '{' {
		return fmt.Errorf("want a JSON object, got %s", kindOf(object))
	}

	descriptors := message.Descriptor().Fields()
	seen := make([]protoreflect.FieldNumber, 0, 16)       // a constant capacity avoids the heap
	verbatim := map[protoreflect.FieldDescriptor][]byte{} // JSON text by destination field
	ignore := r.Ignore
	r.Ignore = nil // r is a copy, so this affects only the nested objects

	err := members(object, func(name string, raw []byte) error {
		field := r.findField(descriptors, name)
		if field == nil {
			mayIgnore := !r.IgnoreOnlyEmpty || isNull(raw) || string(raw) == `""`
			if ignore != nil && mayIgnore && ignore(name) {
				return nil
			}
			return r.unknownFieldError(descriptors, name)
		}

		if slices.Contains(seen, field.Number()) {
			return duplicateError(name)
		}
		seen = append(seen, field.Number())

		if bytesField := BytesFor(field); bytesField != nil {
			verbatim[bytesField] = raw
			return nil
		}
		return r.readMember(message, field, name, raw)
	})
	if err != nil {
		return err
	}

	// Members such as payload_json are stored last. setVerbatim rejects one if its bytes field is
	// also given directly, and that other member may come later in the object.
	for field, raw := range verbatim {
		if err := r.setVerbatim(message, field, raw); err != nil {
			return err
		}
	}
	return nil
}

// readMember decodes one member of an object into its field. name is the field's name as written.
func (r Reader) readMember(
	message protoreflect.Message, field protoreflect.FieldDescriptor, name string, raw []byte,
) error {
	if isNull(raw) {
		if r.OnNull != nil {
			r.OnNull(message, field)
		}
		return nil // null is the same as an omitted field
	}

	// A synthetic oneof is only how protobuf represents an optional field, so it excludes nothing.
	if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		if other := message.WhichOneof(oneof); other != nil {
			return fmt.Errorf("%s and %s are mutually exclusive", other.Name(), name)
		}
	}

	if err := r.readField(message, field, raw); err != nil {
		return prefixField(name, err)
	}
	if r.OnZero != nil && !message.Has(field) {
		r.OnZero(message, field)
	}
	return nil
}

// setVerbatim copies raw, the JSON text of a member such as payload_json, into the corresponding
// bytes field. It returns an error if the object has already set that field directly, or has set
// another field of the same oneof.
//
// A JSON null has two meanings. On its own, it is a value like any other, and the field gets the
// four bytes "null". If one of those other fields is set, null means that the member is omitted, so
// there is no conflict.
func (r Reader) setVerbatim(
	message protoreflect.Message, field protoreflect.FieldDescriptor, raw []byte,
) error {
	var alreadySet protoreflect.FieldDescriptor // the conflicting field, if any
	if message.Has(field) {
		alreadySet = field
	} else if oneof := field.ContainingOneof(); oneof != nil {
		alreadySet = message.WhichOneof(oneof)
	}

	switch {
	case alreadySet == nil:
		message.Set(field, protoreflect.ValueOfBytes(slices.Clone(raw)))
	case isNull(raw):
		// The member counts as omitted, and the field that is already set keeps its value.
	case alreadySet == field:
		return r.conflictError(string(field.Name()))
	default:
		return fmt.Errorf("%s and %s are mutually exclusive",
			alreadySet.Name(), field.Name()+jsonSuffix)
	}
	return nil
}

// isEmptyList reports whether raw is [] and the reader accepts that in place of an empty object.
func (r Reader) isEmptyList(raw []byte) bool {
	return r.EmptyLists && raw[0] == '[' && trimSpace(raw[1:])[0] == ']'
}

// jsonSuffix ends the name of a field that accepts a bytes field's content as JSON, such as
// payload_json for payload.
const jsonSuffix = "_json"

// BytesFor returns the bytes field that stores the text of a field such as payload_json, or nil for
// any other field.
func BytesFor(field protoreflect.FieldDescriptor) protoreflect.FieldDescriptor {
	name, hasSuffix := strings.CutSuffix(string(field.Name()), jsonSuffix)
	if !hasSuffix || !holdsAnyJSON(field) {
		return nil
	}
	return field.ContainingMessage().Fields().ByName(protoreflect.Name(name))
}

// conflictError returns the error for a field that is given both as bytes and as JSON. It uses the
// format's field names.
func (r Reader) conflictError(field string) error {
	names := []string{field, field + jsonSuffix}
	for formatName, apiName := range r.Names {
		if i := slices.Index(names, apiName); i >= 0 {
			names[i] = formatName
		}
	}
	slices.Sort(names)
	return fmt.Errorf("%s and %s are mutually exclusive", names[0], names[1])
}

// holdsAnyJSON reports whether a field holds arbitrary JSON.
func holdsAnyJSON(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Message().FullName() == "google.protobuf.Value"
}

// readField decodes a JSON value that is not null into a field of a message.
func (r Reader) readField(
	message protoreflect.Message, field protoreflect.FieldDescriptor, raw []byte,
) error {
	switch {
	case field.IsMap():
		return r.readMap(message.Mutable(field).Map(), field, raw)
	case field.IsList():
		return r.readList(message.Mutable(field).List(), field, raw)
	}

	if err := r.checkLimit(field, 1); err != nil {
		return err
	}
	newMessage := func() protoreflect.Value { return message.NewField(field) }
	decoded, err := r.readSingleValue(newMessage, field, raw)
	if err != nil {
		return err
	}
	message.Set(field, decoded)
	return nil
}

// readList decodes a JSON array into a list field.
func (r Reader) readList(
	to protoreflect.List, field protoreflect.FieldDescriptor, raw []byte,
) error {
	return Elements(raw, func(i int, element []byte) error {
		if err := r.checkLimit(field, i+1); err != nil {
			return err
		}
		decoded, err := r.readSingleValue(to.NewElement, field, element)
		if err != nil {
			return prefixField(fmt.Sprintf("[%d]", i), err)
		}
		to.Append(decoded)
		return nil
	})
}

// readMap decodes a JSON object into a map field.
func (r Reader) readMap(to protoreflect.Map, field protoreflect.FieldDescriptor, raw []byte) error {
	if r.isEmptyList(raw) {
		return nil
	}
	if raw[0] != '{' {
		return fmt.Errorf(`want an object, {"key": …}, got %s`, kindOf(raw))
	}

	return members(raw, func(name string, raw []byte) error {
		if err := r.checkLimit(field, to.Len()+1); err != nil {
			return err
		}

		key, err := Scalar(field.MapKey(), name)
		if err != nil {
			return prefixField(fmt.Sprintf("[%q]", name), err)
		}
		if to.Has(key.MapKey()) {
			return fmt.Errorf("%q is given twice", name)
		}

		decoded, err := r.readSingleValue(to.NewValue, field.MapValue(), raw)
		if err != nil {
			return prefixField(fmt.Sprintf("[%q]", name), err)
		}
		to.Set(key.MapKey(), decoded)
		return nil
	})
}

// readSingleValue decodes a value that is neither a list nor a map. newMessage allocates an empty
// message.
func (r Reader) readSingleValue(
	newMessage func() protoreflect.Value, field protoreflect.FieldDescriptor, raw []byte,
) (protoreflect.Value, error) {
	if field.Message() == nil {
		return readScalar(field, raw)
	}
	if field.Message().FullName() == "google.protobuf.Timestamp" {
		return readTimestamp(raw)
	}

	decoded := newMessage()
	if short := r.Short[field.Message().Name()]; short != "" && isString(raw) {
		text, err := unquote(raw)
		shortField := field.Message().Fields().ByName(short)
		decoded.Message().Set(shortField, protoreflect.ValueOfString(text))
		return decoded, err
	}

	// The other well-known types, such as Duration, have JSON forms of their own.
	if field.Message().ParentFile().Package() == "google.protobuf" {
		return decoded, protojson.Unmarshal(raw, decoded.Message().Interface())
	}
	return decoded, r.readObject(raw, decoded.Message())
}

// readTimestamp decodes a JSON string in one of the formats of input.Time.
func readTimestamp(raw []byte) (none protoreflect.Value, err error) {
	text, err := Text(raw)
	if err != nil {
		return none, errors.New(`want a time in quotes, such as "2030-01-31T08:00:00Z"`)
	}
	if len(text) > maxWordBytes {
		return none, valueError(raw, errLongWord.Error())
	}

	parsed, err := input.Time(text)
	if err != nil {
		return none, valueError(raw, err.Error())
	}
	return protoreflect.ValueOfMessage(timestamppb.New(parsed).ProtoReflect()), nil
}

// readScalar decodes a JSON value for a field that is not a message.
func readScalar(
	field protoreflect.FieldDescriptor, raw []byte,
) (none protoreflect.Value, err error) {
	if field.Kind() == protoreflect.BytesKind {
		return bytesValue(field, raw)
	}

	var text string
	switch {
	case field.Kind() == protoreflect.StringKind || isString(raw):
		text, err = Text(raw)
		if err != nil {
			return none, err
		}
	case raw[0] == '{' || raw[0] == '[':
		return none, fmt.Errorf("can't be an %s", kindOf(raw))
	default:
		text = string(raw)
	}

	parsed, err := Scalar(field, text)
	if err != nil {
		return none, valueError(raw, err.Error())
	}
	return parsed, nil
}

// Scalar parses unquoted text as the value of a field that is not a message.
func Scalar(field protoreflect.FieldDescriptor, text string) (none protoreflect.Value, err error) {
	switch field.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text), nil
	case protoreflect.BytesKind:
		decoded, err := base64Of(text)
		return protoreflect.ValueOfBytes(decoded), err
	}

	if len(text) > maxWordBytes {
		return none, errLongWord
	}

	switch field.Kind() {
	case protoreflect.BoolKind:
		if word, ok := input.Name(text, []string{"true", "false"}); ok {
			return protoreflect.ValueOfBool(word == "true"), nil
		}
		return none, errors.New("want true or false")
	case protoreflect.EnumKind:
		return parseEnum(field.Enum().Values(), text)
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return parseFloat(field, text)
	}
	return parseInteger(field, text)
}

// parseFloat parses a floating-point number. A field of seconds also accepts a duration, as in
// input.Duration.
func parseFloat(
	field protoreflect.FieldDescriptor, text string,
) (none protoreflect.Value, err error) {
	number, err := strconv.ParseFloat(input.Trim(text), 64)
	if strings.HasSuffix(string(field.Name()), "_seconds") && err != nil {
		duration, err := input.Duration(text)
		if err != nil {
			return none, errors.New("want seconds, such as 90 or 0.5")
		}
		return protoreflect.ValueOfFloat64(duration.Seconds()), nil
	}
	if err != nil {
		return none, errors.New("want a number")
	}

	if field.Kind() == protoreflect.FloatKind {
		return protoreflect.ValueOfFloat32(float32(number)), nil
	}
	return protoreflect.ValueOfFloat64(number), nil
}

// parseInteger parses an integer, and checks that it fits the field's type.
func parseInteger(
	field protoreflect.FieldDescriptor, text string,
) (none protoreflect.Value, err error) {
	digits, err := input.Whole(text)
	if err != nil {
		return none, err
	}

	switch field.Kind() {
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		n, err := strconv.ParseUint(digits, 10, 32)
		return protoreflect.ValueOfUint32(uint32(n)), rangeError(err)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		n, err := strconv.ParseUint(digits, 10, 64)
		return protoreflect.ValueOfUint64(n), rangeError(err)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		n, err := strconv.ParseInt(digits, 10, 32)
		return protoreflect.ValueOfInt32(int32(n)), rangeError(err)
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return protoreflect.ValueOfInt64(n), rangeError(err)
}

// rangeError describes an integer that does not fit its type. It omits the type's bounds, because
// most fields allow a smaller range.
func rangeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, strconv.ErrSyntax): // ParseUint rejects a minus sign
		return errors.New("must not be negative")
	}
	return errors.New("out of range")
}

// parseEnum parses an enum value from its case-insensitive name or its number.
func parseEnum(
	values protoreflect.EnumValueDescriptors, text string,
) (none protoreflect.Value, err error) {
	if exact := values.ByName(protoreflect.Name(text)); exact != nil {
		return protoreflect.ValueOfEnum(exact.Number()), nil
	}
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n)), nil
	}

	names := make([]string, values.Len())
	for i := range names {
		names[i] = string(values.Get(i).Name())
	}

	if name, ok := input.Name(text, names); ok {
		return protoreflect.ValueOfEnum(values.ByName(protoreflect.Name(name)).Number()), nil
	}

	// A first value with such a name only means that the field is not set, so the error does not
	// offer it as a choice.
	if strings.HasSuffix(names[0], "unspecified") || strings.HasSuffix(names[0], "default") {
		names = names[1:]
	}
	last := len(names) - 1
	return none, errors.New("want " + strings.Join(names[:last], ", ") + " or " + names[last])
}

// clip truncates a value for an error message.
func clip(raw []byte) string {
	const most = 60
	return excerpt.Marked(raw, most)
}
