// Package view copies between the API's messages and their views, the structs that the Go SDK
// returns and the command line prints. A view declares each field once, and needs no code to copy
// it.
//
// A field of a view corresponds to the message's field with its JSON name, or with its Go name if
// JSON has none. The view may omit the suffix "_seconds" and add the suffix "_base64". An embedded
// struct corresponds to the message itself. The tag "api" overrides these rules:
//
//	api:"limit"           another field
//	api:"spec.time_zone"  a field of a nested message; it is not copied back to a message
//	api:"."               the message itself
//	api:"-"               no field
//
// Values of the same type are shared, not cloned. Enums correspond to their names. An absent
// message is copied to a pointer as nil, and to a struct as an empty message. A zero value is
// copied to a pointer as nil. An empty list is nil, unless JSON would show it as null. Other
// conversions need a Rule.
//
// Copy panics if a view has a field that it cannot match or convert. Package internal/test/apifields finds
// the fields that a view lacks.
package view

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/internal/base/taskoption"
)

// copier copies one addressable value to another, which starts as zero.
type copier func(to, from reflect.Value)

type types struct{ to, from reflect.Type }

// Rule customizes the copy from one type to another.
type Rule struct {
	types
	copy      copier
	completes bool
}

// Convert returns a rule that converts each From to a To with f.
func Convert[To, From any](f func(From) To) Rule {
	r := Complete(func(to *To, from *From) { *to = f(*from) })
	r.completes = false
	return r
}

// Complete returns a rule that calls f after the fields of a struct have been copied, to set those
// that depend on others.
func Complete[To, From any](f func(*To, *From)) Rule {
	return Rule{types{reflect.TypeFor[To](), reflect.TypeFor[From]()}, func(to, from reflect.Value) {
		f(to.Addr().Interface().(*To), from.Addr().Interface().(*From))
	}, true}
}

// Rules are the rules of a set of views. They are safe for concurrent use.
type Rules struct {
	byTypes map[types]Rule
	plans   sync.Map // from types to copier, so that fields are matched only once
}

// NewRules returns a set of rules, at most one for each pair of types.
func NewRules(rules ...Rule) *Rules {
	r := &Rules{byTypes: map[types]Rule{}}
	for _, rule := range rules {
		r.byTypes[rule.types] = rule
	}
	return r
}

// Copy copies a message to a view, a view to a message, or a list of either. The destination must
// be empty.
func Copy[To, From any](r *Rules, to *To, from From) {
	key := types{reflect.TypeFor[To](), reflect.TypeFor[From]()}
	plan, ok := r.plans.Load(key)
	if !ok {
		plan, _ = r.plans.LoadOrStore(key, r.plan(key.to, key.from))
	}
	plan.(copier)(reflect.ValueOf(to).Elem(), reflect.ValueOf(&from).Elem())
}

// Options returns a function that copies every task option between two structs that represent a
// task. The destination's options must be zero. Options panics if a struct lacks an option, or if
// no rule converts its type.
func Options[To, From any](r *Rules) func(*To, *From) {
	var steps []step
	for _, option := range taskoption.All() {
		name := strings.TrimSuffix(option, "_seconds")
		to := find(reflect.TypeFor[To](), name)
		from := find(reflect.TypeFor[From](), name)
		steps = append(steps, newStep(to, from, r.plan(to.Type, from.Type)))
	}
	each := dereference(reflect.TypeFor[*From](), inOrder(steps))
	return func(to *To, from *From) { each(reflect.ValueOf(to).Elem(), reflect.ValueOf(from)) }
}

func (r *Rules) plan(to, from reflect.Type) copier {
	rule, ruled := r.byTypes[types{to, from}]
	switch {
	case ruled && !rule.completes:
		return rule.copy
	case from.AssignableTo(to) && to.Kind() == reflect.Slice:
		return assignList
	case from.AssignableTo(to):
		return reflect.Value.Set
	case to.Kind() == reflect.Pointer:
		return r.optional(to, from)
	case from.Kind() == reflect.Pointer:
		return dereference(from, r.plan(to, from.Elem()))
	case to.Kind() == reflect.Slice && from.Kind() == reflect.Slice:
		return r.list(to.Elem(), from.Elem())
	case to.Kind() == reflect.Struct && from.Kind() == reflect.Struct:
		return r.fields(to, from, rule.copy)
	case to.Kind() == reflect.Int && from.Kind() == reflect.Uint32:
		return func(to, from reflect.Value) { to.SetInt(int64(from.Uint())) }
	case to.Kind() == reflect.String && enumValues(from) != nil:
		return enumName(enumValues(from))
	case from.Kind() == reflect.String && enumValues(to) != nil:
		return enumNumber(enumValues(to))
	}
	panic(fmt.Sprintf("view: no rule converts %v to %v", from, to))
}

// assignList keeps a list that is not empty, because a view can have several forms of one field,
// such as JSON and base64.
func assignList(to, from reflect.Value) {
	if to.Len() == 0 {
		to.Set(from)
	}
}

// optional copies to a pointer, which stays nil if the source is nil, or is not a pointer and
// converts to zero.
func (r *Rules) optional(to, from reflect.Type) copier {
	fill := allocate(r.plan(to.Elem(), from))
	present := from.Kind() == reflect.Pointer
	return func(to, from reflect.Value) {
		if from.IsZero() {
			return
		}
		fill(to, from)
		if !present && to.Elem().IsZero() {
			to.SetZero()
		}
	}
}

// allocate applies a copier to a new value, to which the destination then points.
func allocate(next copier) copier {
	return func(to, from reflect.Value) {
		to.Set(reflect.New(to.Type().Elem()))
		next(to.Elem(), from)
	}
}

// dereference applies a copier to the target of a pointer, or to a zero value if it is nil.
func dereference(pointer reflect.Type, next copier) copier {
	zero := reflect.New(pointer.Elem())
	return func(to, from reflect.Value) {
		if from.IsNil() {
			from = zero
		}
		next(to, from.Elem())
	}
}

// list copies a list with elements of the given types.
func (r *Rules) list(to, from reflect.Type) copier {
	each := r.plan(to, from)
	if to.Kind() == reflect.Pointer && from.Kind() != reflect.Pointer { // a message's list cannot contain nil
		each = allocate(r.plan(to.Elem(), from))
	}
	return func(to, from reflect.Value) {
		to.Grow(from.Len())
		to.SetLen(from.Len())
		for i := range from.Len() {
			each(to.Index(i), from.Index(i))
		}
	}
}

// step copies one field of a struct.
type step struct {
	to, from int // the indexes of the fields, or whole
	copy     copier
	// keepsZero reports that a zero value is copied as zero. Most fields are zero, and skipping
	// them halves the time.
	keepsZero bool
}

// whole stands for a struct itself instead of one of its fields.
const whole = -1

func part(v reflect.Value, i int) reflect.Value {
	if i == whole {
		return v
	}
	return v.Field(i)
}

func newStep(to, from reflect.StructField, c copier) step {
	result := reflect.New(to.Type).Elem()
	c(result, reflect.New(from.Type).Elem())
	return step{to.Index[0], from.Index[0], c, result.IsZero()}
}

// fields copies between a message and its view, and then calls complete if it is not nil.
func (r *Rules) fields(to, from reflect.Type, complete copier) copier {
	steps := r.steps(to, from)
	if complete != nil {
		steps = append(steps, step{whole, whole, complete, false})
	}
	return inOrder(steps)
}

func inOrder(steps []step) copier {
	return func(to, from reflect.Value) {
		for _, s := range steps {
			if value := part(from, s.from); !s.keepsZero || !value.IsZero() {
				s.copy(part(to, s.to), value)
			}
		}
	}
}

// steps returns a step for each field of the view, which is either of the two structs.
func (r *Rules) steps(to, from reflect.Type) (steps []step) {
	view := to
	message := from
	_, toMessage := reflect.New(to).Interface().(protoreflect.ProtoMessage)
	if toMessage {
		view = from
		message = to
	}
	for f := range view.Fields() {
		path := pathOf(f)
		if f.Tag.Get("api") == "-" || (toMessage && len(path) > 1) {
			continue
		}
		other := reflect.StructField{Type: message, Index: []int{whole}}
		if len(path) > 0 {
			other = find(message, path[0])
			path = path[1:]
		}
		if toMessage {
			steps = append(steps, newStep(other, f, r.plan(other.Type, f.Type)))
			continue
		}
		steps = append(steps, newStep(f, other, r.read(f.Type, other.Type, path)))
		if tag := f.Tag.Get("json"); f.Type.Kind() == reflect.Slice && tag != "" && !strings.Contains(tag, ",omit") {
			steps = append(steps, newStep(f, other, notNil))
		}
	}
	return steps
}

func notNil(list, _ reflect.Value) {
	if list.IsNil() {
		list.Set(reflect.MakeSlice(list.Type(), 0, 0))
	}
}

// read copies the field at a path in a message.
func (r *Rules) read(to, from reflect.Type, path []string) copier {
	switch {
	case len(path) == 0:
		return r.plan(to, from)
	case from.Kind() == reflect.Pointer:
		return dereference(from, r.read(to, from.Elem(), path))
	}
	f := find(from, path[0])
	i := f.Index[0]
	next := r.read(to, f.Type, path[1:])
	return func(to, from reflect.Value) { next(to, from.Field(i)) }
}

// pathOf returns the names that lead from a message to the counterpart of a view's field.
func pathOf(f reflect.StructField) []string {
	if path := f.Tag.Get("api"); path != "" || f.Anonymous {
		return strings.FieldsFunc(path, func(c rune) bool { return c == '.' })
	}
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return []string{cmp.Or(strings.TrimSuffix(strings.TrimPrefix(name, "-"), "_base64"), f.Name)}
}

// find returns a message's field.
func find(message reflect.Type, name string) reflect.StructField {
	name = strings.ReplaceAll(name, "_", "")
	for _, name := range []string{name, name + "Seconds"} {
		for f := range message.Fields() {
			if f.IsExported() && strings.EqualFold(f.Name, name) {
				return f
			}
		}
	}
	panic(fmt.Sprintf("view: %v has no field %s", message, name))
}

// Field returns the field with the given name in the first of the messages that has one, or nil.
func Field(name string, messages ...protoreflect.ProtoMessage) protoreflect.FieldDescriptor {
	for _, m := range messages {
		if f := m.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name)); f != nil {
			return f
		}
	}
	return nil
}

// enumValues returns nil if t is not an enum.
func enumValues(t reflect.Type) protoreflect.EnumValueDescriptors {
	if enum, ok := reflect.Zero(t).Interface().(protoreflect.Enum); ok {
		return enum.Descriptor().Values()
	}
	return nil
}

// enumName copies an enum as its name, or as its number if only a newer server knows it.
func enumName(values protoreflect.EnumValueDescriptors) copier {
	return func(to, from reflect.Value) {
		if v := values.ByNumber(protoreflect.EnumNumber(from.Int())); v != nil {
			to.SetString(string(v.Name()))
		} else {
			to.SetString(strconv.FormatInt(from.Int(), 10))
		}
	}
}

// enumNumber copies a name to an enum. An unknown name is 0.
func enumNumber(values protoreflect.EnumValueDescriptors) copier {
	return func(to, from reflect.Value) {
		if v := values.ByName(protoreflect.Name(from.String())); v != nil {
			to.SetInt(int64(v.Number()))
		}
	}
}
