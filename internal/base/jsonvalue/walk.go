package jsonvalue

import (
	"encoding/json"
	"reflect"
	"strings"
	"sync"
)

var (
	marshaler  = reflect.TypeFor[json.Marshaler]()
	numberType = reflect.TypeFor[json.Number]()
)

// walk calls visit for the parts of a value that encoding/json encodes, except those with a
// MarshalJSON method.
//
// A marshal function of json/v2 could find the same parts, but only by encoding the value again.
// That calls those methods twice, and one that drains an iterator would lose its data.
func walk(root reflect.Value, visit func(reflect.Value)) {
	w := walker{visit: visit, seen: map[reference]bool{}}
	w.walk(root)
}

type walker struct {
	visit func(reflect.Value)
	seen  map[reference]bool // a field that JSON ignores can close a cycle
}

// reference identifies a pointer, map or slice.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

func (w *walker) walk(v reflect.Value) {
	if !v.IsValid() || implements(v, marshaler) || w.hasSeen(v) {
		return
	}
	w.visit(v)

	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		w.walk(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			w.walk(v.Index(i))
		}
	case reflect.Struct:
		w.walkFields(v)
	case reflect.Map:
		for _, element := range v.Seq2() {
			w.walk(element)
		}
	default:
	}
}

// walkFields visits the fields of a struct. Those of an embedded struct count as its own.
func (w *walker) walkFields(v reflect.Value) {
	for field, value := range v.Fields() {
		switch {
		case !isEncoded(field):
		case !isPromoting(field):
			w.walk(value)
		case value.Kind() == reflect.Struct:
			w.walkFields(value)
		case !value.IsNil() && !w.hasSeen(value):
			w.walkFields(value.Elem())
		}
	}
}

// implements reports whether encoding/json can call the methods of an interface on v.
func implements(v reflect.Value, methods reflect.Type) bool {
	return v.Type().Implements(methods) || (v.CanAddr() && v.Addr().Type().Implements(methods))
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

// isPromoting reports whether a field is an embedded struct whose fields JSON writes in its place.
func isPromoting(field reflect.StructField) bool {
	t := field.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return field.Anonymous && name == "" && t.Kind() == reflect.Struct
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
