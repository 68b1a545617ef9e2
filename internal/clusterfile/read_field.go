package clusterfile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// An entry's fields have the names and values of the API. This file adds what people expect of a file:
// sizes and rates with units, and a webhook URL that stays out of it.

// urlEnv is the field of an alert that names the environment variable with its URL.
const urlEnv = "url_env"

// alertFields are the settings of an alert. Its request also has options of the write.
var alertFields = strings.Fields("queues schedules failure_rate age_seconds dead_letters queue_warnings format omit_output " + urlEnv)

// fields returns the fields that an entry of this kind can have, apart from its name.
func (k Kind) fields() (names []string) {
	switch k {
	case KindSchedule:
		return scheduleFields
	case KindAlert:
		return alertFields
	}
	all := k.NewDefinition().ProtoReflect().Descriptor().Fields()
	for i := range all.Len() {
		names = append(names, string(all.Get(i).Name()))
	}
	return names
}

// readField reads a field into an entry. A field whose value is null counts as omitted.
func (r *Reader) readField(entry *Entry, name string, value node) error {
	if field := entry.Definition.ProtoReflect().Descriptor().Fields().ByJSONName(name); field != nil {
		name = string(field.Name())
	}
	switch {
	case !slices.Contains(entry.Kind.fields(), name):
		return unknownField(entry.Kind, name)
	case value.isNull():
		return nil
	case name == urlEnv:
		return r.readURL(entry, value)
	case !slices.Contains(entry.Stated, Field(name)):
	case Field(name) == "task":
		return errors.New("task, workflow and batch are mutually exclusive")
	default:
		return fmt.Errorf("%s is given twice", name)
	}
	entry.Stated = append(entry.Stated, Field(name))

	text, err := value.json()
	if err != nil {
		return err
	}
	if schedule, ok := entry.Definition.(*rowlockv1.PutScheduleRequest); ok {
		return readScheduleField(schedule, name, text)
	}
	field := entry.Definition.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
	if text, err = withoutUnits(field, text); err != nil {
		return err
	}
	return fields.Reader{}.Read(objectOf(name, text), entry.Definition)
}

// objectOf returns a JSON object with one member, whose name needs no escaping.
func objectOf(name string, value []byte) []byte {
	return slices.Concat([]byte(`{"`), []byte(name), []byte(`":`), value, []byte("}"))
}

func readScheduleField(schedule *rowlockv1.PutScheduleRequest, name string, text []byte) error {
	if Field(name) == "task" {
		if err := readTemplate(schedule, name, text); err != nil {
			return err
		}
		// The second test is slow, and is needed only to tell "payload" from "payload_json".
		mayBeBase64 := func(t *rowlockv1.NewTask) bool { return encodedJSON(t.GetPayload()) }
		if slices.ContainsFunc(Templates(schedule), mayBeBase64) {
			return checkPayloadKeys(rawTasks(objectOf(name, text)))
		}
		return nil
	}

	if err := (fields.Reader{}).Read(objectOf(name, text), schedule); err != nil {
		return explainUnknown(err)
	}
	if name == "spec" {
		schedule.Spec.Expression = normalizeIntervals(schedule.GetSpec().GetExpression())
	}
	return nil
}

// withoutUnits converts a size such as "256MiB" or a rate such as "100/s" to the API's JSON. It
// returns any other value unchanged.
func withoutUnits(field protoreflect.FieldDescriptor, value []byte) ([]byte, error) {
	isSize := strings.HasSuffix(string(field.Name()), "_bytes")
	isRate := field.Message() != nil && field.Message().Name() == "Rate"
	if value[0] != '"' || (!isSize && !isRate) {
		return value, nil
	}
	text, err := fields.Text(value)
	if err != nil {
		return nil, err
	}

	if isSize {
		size, err := input.Size(text)
		if err != nil {
			return nil, fmt.Errorf("%s %.100s: %w", field.Name(), value, err)
		}
		return strconv.AppendUint(nil, size, 10), nil
	}
	tasks, per, err := input.Rate(text)
	if err != nil {
		return nil, fmt.Errorf("%s %.100s: %w", field.Name(), value, err)
	}
	return fmt.Appendf(nil, `{"tasks":%d,"per_seconds":%g}`, tasks, per.Seconds()), nil
}

// readURL gives an alert the URL in the environment variable that value names. Its error never quotes
// a URL, not even one that was written in place of the variable.
func (r *Reader) readURL(entry *Entry, value node) error {
	variable, err := readString(urlEnv, value)
	if err != nil {
		return err
	}
	if variable == "" || strings.ContainsAny(variable, ":/$ ") {
		return errors.New("url_env: want the name of an environment variable, such as MAIL_HOOK")
	}
	url := input.Trim(r.Getenv(variable))
	if url == "" {
		return fmt.Errorf("url_env: the environment variable %.100s is empty or not set", variable)
	}

	alert, _ := entry.Definition.(*rowlockv1.PutAlertRequest)
	alert.Url = url
	entry.Stated = append(entry.Stated, "url")
	return nil
}

// unknownField returns the error for a field that an entry cannot have.
func unknownField(kind Kind, name string) error {
	known := kind.fields()
	unknown := &fields.UnknownError{
		Name:  name,
		Meant: input.Nearest(name, known),
		Known: kind.nameKey() + " " + strings.Join(known, " "),
	}
	switch {
	case slices.Contains(known, name+"_seconds"):
		unknown.Meant = name + "_seconds"
	case kind == KindSchedule && (name == "cron" || name == "expression"):
		unknown.Where = `{"spec": {"expression": …}}`
	case kind == KindAlert && name == "url":
		unknown.Advice = "a URL is a secret, so put it into an environment variable, and name that in url_env"
	case kind == KindQueue && name == "paused":
		unknown.Advice = "a file cannot pause a queue, so use 'rowlock queue pause'"
	}
	return unknown
}
