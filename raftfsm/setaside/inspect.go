package setaside

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// This file reads commands by reflection, so that it covers command types that are added later.

// A message lists at most maxCommands commands of an entry, and at most maxItems items of a command.
const maxCommands, maxItems = 20, 3

// describe returns a command's type and identifying fields. The result is logged, so it contains no
// user data beyond names.
func describe(c task.Command) string {
	v := reflect.ValueOf(task.Inner(c)).Elem()
	return v.Type().Name() + describeValue(v)
}

func describeValue(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Slice:
		return "[" + abbreviate(v.Len(), maxItems, func(i int) string { return describeValue(v.Index(i)) }) + "]"
	case reflect.Struct:
		var fields []string
		for name := range strings.FieldsSeq("ID IDs Name Schedule Queue Kind Session Sessions Tasks Outcomes Items Ticks") {
			if f := v.FieldByName(name); f.IsValid() && !f.IsZero() {
				fields = append(fields, strings.ToLower(name)+"="+describeValue(f))
			}
		}
		return "{" + strings.Join(fields, " ") + "}"
	default:
		return fmt.Sprint(v.Interface())
	}
}

// abbreviate formats and joins the first limit items of a list of n items, and appends the number
// of remaining items.
func abbreviate(n, limit int, item func(int) string) string {
	var parts []string
	for i := range min(n, limit) {
		parts = append(parts, item(i))
	}
	if n > limit {
		parts = append(parts, fmt.Sprintf("and %d more", n-limit))
	}
	return strings.Join(parts, ", ")
}

// highestID returns the highest task, workflow, batch or operation ID that a command contains.
func highestID(c task.Command) task.ID { return highestIDIn(reflect.ValueOf(task.Inner(c))) }

func highestIDIn(v reflect.Value) (id task.ID) {
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[task.ID]():
		return task.ID(v.Uint())
	case v.Type() == reflect.TypeFor[task.OperationCursor](): // a scan position, not a reference
	case kind == reflect.Pointer && !v.IsNil():
		return highestIDIn(v.Elem())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			id = max(id, highestIDIn(v.Field(i)))
		}
	case (kind == reflect.Slice || kind == reflect.Array) && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			id = max(id, highestIDIn(v.Index(i)))
		}
	}
	return id
}
