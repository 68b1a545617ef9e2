package swarm

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const taskOption, queueSetting = "the task option ", "the queue setting "

// allFields names the API's task options and queue settings, their nested fields, and the values of their enums other than zero.
func allFields() []string {
	options := declaredFields(taskOption, new(pb.NewTask).ProtoReflect().Descriptor())
	return append(options, declaredFields(queueSetting, new(pb.QueueSettings).ProtoReflect().Descriptor())...)
}

func declaredFields(prefix string, m protoreflect.MessageDescriptor) (names []string) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		name := prefix + field.TextName()
		switch {
		case isNested(field):
			names = append(names, declaredFields(name+".", field.Message())...)
		case field.Enum() != nil:
			for v := 1; v < field.Enum().Values().Len(); v++ {
				names = append(names, fmt.Sprint(name, "=", field.Enum().Values().Get(v).Name()))
			}
		default:
			names = append(names, name)
		}
	}
	return names
}

// countFields counts the fields that a message sets, by their names in allFields.
func countFields(counts map[string]int, prefix string, m protoreflect.Message) {
	for field, value := range m.Range {
		name := prefix + field.TextName()
		switch {
		case isNested(field) && field.IsList():
			for i := range value.List().Len() {
				countFields(counts, name+".", value.List().Get(i).Message())
			}
		case isNested(field):
			countFields(counts, name+".", value.Message())
		case field.Enum() != nil:
			counts[fmt.Sprint(name, "=", field.Enum().Values().ByNumber(value.Enum()).Name())]++
		default:
			counts[name]++
		}
	}
}

// isNested reports whether a field holds messages of the API, unlike a map or a timestamp.
func isNested(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && !field.IsMap() && field.Message().ParentFile().Package() == field.ParentFile().Package()
}

// settingNames returns the fields of a SetQueue request that replaces all settings.
func settingNames() (names []string) {
	fields := new(pb.QueueSettings).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		names = append(names, fields.Get(i).TextName())
	}
	return names
}
