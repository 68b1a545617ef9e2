package jsonvalue

import (
	"encoding/json"
	"reflect"
	"sync"
)

var (
	marshaler   = reflect.TypeFor[json.Marshaler]()
	unmarshaler = reflect.TypeFor[json.Unmarshaler]()
	numberType  = reflect.TypeFor[json.Number]()
)

// walk calls visit for the parts of a value that encoding/json handles. It skips the types that
// implement custom. visit reports whether it has replaced its argument.
func walk(root reflect.Value, custom reflect.Type, visit func(reflect.Value) (replaced bool)) {
	w := walker{custom: custom, visit: visit, seen: map[reference]bool{}}
	w.walk(root)
}

type walker struct {
	custom reflect.Type
	visit  func(reflect.Value) bool
	seen   map[reference]bool // a field that JSON ignores can close a cycle
}

// reference identifies a pointer, map or slice.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

// walk reports whether v itself was replaced.
func (w *walker) walk(v reflect.Value) bool {
	if !v.IsValid() || w.isCustom(v) || w.hasSeen(v) {
		return false
	}
	if w.visit(v) {
		return true
	}

	replaced := false
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		w.walk(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			replaced = w.walk(v.Index(i)) || replaced
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if isEncoded(v.Type().Field(i)) {
				replaced = w.walk(v.Field(i)) || replaced
			}
		}
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem() // those in the map cannot be set
		for entry := v.MapRange(); v.CanInterface() && entry.Next(); {
			element.SetIterValue(entry)
			if w.walk(element) {
				v.SetMapIndex(entry.Key(), element)
			}
		}
	default:
	}
	return replaced
}

func (w *walker) isCustom(v reflect.Value) bool {
	return v.Type().Implements(w.custom) || (v.CanAddr() && v.Addr().Type().Implements(w.custom))
}

func (w *walker) hasSeen(v reflect.Value) bool {
	var r reference
	switch v.Kind() {
	case reflect.Pointer:
		r = reference{typ: v.Type(), address: v.Pointer()}
	case reflect.Map, reflect.Slice:
		r = reference{typ: v.Type(), address: v.Pointer(), length: v.Len()}
	default:
		return false
	}
	seen := w.seen[r]
	w.seen[r] = true
	return seen
}

func isEncoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}

// withInterface caches hasInterface, so that an ID in an int64 field costs no more than another number.
var withInterface sync.Map

// hasInterface reports whether a value of a type can contain an interface.
func hasInterface(t reflect.Type) bool {
	if t == nil {
		return false
	}
	known, ok := withInterface.Load(t)
	if !ok {
		known = reachesInterface(t, map[reflect.Type]bool{})
		withInterface.Store(t, known)
	}
	return known.(bool)
}

func reachesInterface(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return reachesInterface(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if isEncoded(field) && reachesInterface(field.Type, seen) {
				return true
			}
		}
	default:
	}
	return t.Kind() == reflect.Interface
}
