package jsonvalue

import (
	"bytes"
	"encoding"
	"fmt"
	"reflect"
)

var textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()

// CheckExported returns an error if a value contains a struct that is not zero, but that is written
// as {} because it has no exported field. data is the value's JSON.
func CheckExported(value any, data []byte) (err error) {
	if !bytes.Contains(data, []byte("{}")) {
		return nil
	}
	walk(reflect.ValueOf(value), func(v reflect.Value) {
		if err == nil && v.Kind() == reflect.Struct && isHidden(v) {
			err = fmt.Errorf(`%s has no exported field, so its data would be lost: export its fields, or tag them json:"-"`, v.Type())
		}
	})
	return err
}

// isHidden reports whether JSON would write none of a struct's data.
func isHidden(v reflect.Value) bool {
	if v.IsZero() || implements(v, textMarshaler) {
		return false
	}
	for _, field := range reflect.VisibleFields(v.Type()) {
		isWritten := isEncoded(field) && !isPromoting(field)
		isExcluded := field.Tag.Get("json") == "-" // the program knows that it is not sent
		if isWritten || isExcluded {
			return false
		}
	}
	return true
}
