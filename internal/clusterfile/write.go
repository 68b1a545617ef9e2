package clusterfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Write writes a file that Reader reads back unchanged, as JSON or YAML. It omits the URLs of alerts.
func Write(w io.Writer, format render.Format, file File) error {
	document := struct {
		Owner     string            `json:"owner"`
		Queues    []json.RawMessage `json:"queues"`
		Schedules []json.RawMessage `json:"schedules"`
		Alerts    []json.RawMessage `json:"alerts"`
		Quotas    []json.RawMessage `json:"quotas"`
	}{Owner: file.Owner}
	sections := map[Kind]*[]json.RawMessage{
		KindQueue:    &document.Queues,
		KindSchedule: &document.Schedules,
		KindAlert:    &document.Alerts,
		KindQuota:    &document.Quotas,
	}
	for _, section := range sections {
		*section = []json.RawMessage{}
	}

	for _, entry := range file.Entries {
		text, err := entryJSON(entry)
		if err == nil && format == render.YAML && entry.Kind == KindSchedule {
			err = checkSurvivesYAML(text)
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w", entry.Kind, entry.Name, err)
		}
		section := sections[entry.Kind]
		*section = append(*section, text)
	}
	return render.Write(w, format, document)
}

// entryJSON returns an entry with its name, and without the fields that have their default.
func entryJSON(entry Entry) (json.RawMessage, error) {
	switch definition := entry.Definition.(type) {
	case *rowlockv1.PutScheduleRequest:
		out, err := DefineSchedule(definition)
		if err != nil {
			return nil, err
		}
		out.Name = entry.Name
		if definition.GetMisfire() == nil {
			out.Misfire = nil
		}
		if definition.GetOverlap() == rowlockv1.Overlap_skip {
			out.Overlap = ""
		}
		return marshal(out)
	case *rowlockv1.PutAlertRequest:
		withoutURL := proto.CloneOf(definition)
		withoutURL.Url = ""
		entry.Definition = withoutURL
	}

	text := fmt.Appendf(nil, "{%q:%q", entry.Kind.nameKey(), entry.Name)
	text, err := appendFields(text, entry.Definition)
	return append(text, '}'), err
}

// JSON returns a definition as a JSON object, with the fields as a file has them. An alert includes
// its URL.
func JSON(definition proto.Message) (json.RawMessage, error) {
	if schedule, ok := definition.(*rowlockv1.PutScheduleRequest); ok {
		out, err := DefineSchedule(schedule)
		if err != nil {
			return nil, err
		}
		return marshal(out)
	}
	members, err := appendFields(nil, definition)
	return fmt.Appendf(nil, "{%s}", bytes.TrimPrefix(members, []byte(","))), err
}

// appendFields appends the fields that are set as members of a JSON object, each after a comma.
func appendFields(text []byte, definition proto.Message) ([]byte, error) {
	all, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(definition)
	if err != nil {
		return nil, err
	}
	var values map[string]json.RawMessage
	if err := json.Unmarshal(all, &values); err != nil {
		return nil, err
	}

	message := definition.ProtoReflect()
	descriptors := message.Descriptor().Fields()
	for i := range descriptors.Len() {
		field := descriptors.Get(i)
		value, isSet := values[string(field.Name())]
		if !isSet {
			continue
		}
		if field.Kind() == protoreflect.Uint64Kind { // protobuf quotes it, which people do not
			value = strconv.AppendUint(nil, message.Get(field).Uint(), 10)
		}
		if value, err = marshal(value); err != nil {
			return nil, err
		}
		text = fmt.Appendf(text, ",%q:%s", field.Name(), value)
	}
	return text, nil
}

// marshal returns compact JSON. Unlike json.Marshal, it leaves the characters of payloads as they are.
func marshal(value any) (json.RawMessage, error) {
	var text bytes.Buffer
	err := render.Line(&text, render.JSON, value)
	return bytes.TrimSpace(text.Bytes()), err
}

// checkSurvivesYAML refuses an entry that would be read back differently from YAML, such as one whose
// payload has a key twice.
func checkSurvivesYAML(entry json.RawMessage) error {
	var text bytes.Buffer
	if err := render.Write(&text, render.YAML, entry); err != nil {
		return err
	}
	same := false
	err := yamlValues(text.Bytes(), &booleanWords{}, func(_ int, read []byte) error {
		same = SameJSON(entry, read)
		return nil
	})
	if err != nil || !same {
		return errors.New("YAML cannot hold its payload exactly: export it as JSON")
	}
	return nil
}
