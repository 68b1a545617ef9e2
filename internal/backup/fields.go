package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Field is a field that differs between two values. Name is its JSON name. From and To are encoded
// as JSON, and are empty if the field is absent.
type Field struct{ Name, From, To string }

// String formats the difference as one line.
func (f Field) String() string {
	return fmt.Sprintf("%s: %s -> %s", f.Name, cmp.Or(f.From, "none"), cmp.Or(f.To, "none"))
}

// Fields returns the fields that differ between the JSON encodings of a and b, sorted by name. The
// names of nested fields are joined with dots.
func Fields(a, b any) ([]Field, error) {
	was, err := flat(a)
	if err != nil {
		return nil, err
	}
	is, err := flat(b)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, side := range []map[string]string{was, is} {
		for name := range side {
			names[name] = true
		}
	}
	var out []Field
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if was[name] != is[name] {
			out = append(out, Field{name, was[name], is[name]})
		}
	}
	return out, nil
}

func flat(v any) (map[string]string, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	var tree map[string]json.RawMessage
	if err := json.Unmarshal(text, &tree); err != nil {
		return nil, err
	}
	out := map[string]string{}
	flatten("", tree, out)
	return out, nil
}

func flatten(prefix string, tree map[string]json.RawMessage, out map[string]string) {
	for name, value := range tree {
		var inner map[string]json.RawMessage
		if json.Unmarshal(value, &inner) == nil && inner != nil {
			flatten(prefix+name+".", inner, out)
		} else {
			out[prefix+name] = string(value)
		}
	}
}
