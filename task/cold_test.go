package task

import (
	"reflect"
	"testing"
	"unsafe"
)

// eachString calls f for each string within v. It gives an element to each empty list.
func eachString(v reflect.Value, path string, f func(path string, s *string)) {
	v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem() // makes unexported fields settable
	switch v.Kind() {
	case reflect.String:
		f(path, (*string)(v.Addr().UnsafePointer()))
	case reflect.Struct:
		for field, value := range v.Fields() {
			eachString(value, path+"."+field.Name, f)
		}
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		eachString(v.Elem(), path, f)
	case reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		eachString(v.Index(0), path, f)
	}
}

// TestCloneLeavesNoStringInTheArena covers every cold field, including any that is added later.
func TestCloneLeavesNoStringInTheArena(t *testing.T) {
	var c cold
	arena := []byte("kept")
	eachString(reflect.ValueOf(&c).Elem(), "cold", func(_ string, s *string) { *s = unsafe.String(&arena[0], len(arena)) })
	c.detach()
	copy(arena, "lost")
	eachString(reflect.ValueOf(&c).Elem(), "cold", func(path string, s *string) {
		if *s != "kept" {
			t.Errorf("clone does not copy %s", path)
		}
	})
}
