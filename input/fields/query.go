package fields

import (
	"encoding/base64"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input"
)

// queryOffset matches a UTC offset whose plus sign was decoded as a space because the query was not
// escaped.
var queryOffset = regexp.MustCompile(`(:\d\d(?:\.\d+)?) (\d\d:?\d\d)$`)

// Query converts a query parameter to the syntax that protobuf parses. It returns several values
// for a comma-separated list. For a field such as payload_json, it returns the value of its
// [BytesFor] field.
func Query(field protoreflect.FieldDescriptor, text string) ([]string, error) {
	if BytesFor(field) != nil {
		return []string{base64.StdEncoding.EncodeToString([]byte(text))}, input.CheckJSON([]byte(text))
	}
	if message := field.Message(); message != nil && !field.IsMap() {
		if message.FullName() != "google.protobuf.Timestamp" {
			return []string{text}, nil
		}
		t, err := input.Time(queryOffset.ReplaceAllString(text, "$1+$2"))
		if err != nil {
			return nil, err
		}
		return []string{t.UTC().Format(time.RFC3339Nano)}, nil
	}
	if field.IsMap() || field.Kind() == protoreflect.StringKind {
		return []string{text}, nil
	}
	texts := []string{text}
	if field.IsList() && strings.Contains(text, ",") {
		texts = strings.Split(text, ",")
	}
	for i := range texts {
		v, err := Scalar(field, input.Trim(texts[i]))
		if err != nil {
			return nil, err
		}
		if texts[i], err = canonicalText(field, v); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

func canonicalText(field protoreflect.FieldDescriptor, v protoreflect.Value) (string, error) {
	if field.Kind() == protoreflect.BytesKind {
		return base64.StdEncoding.EncodeToString(v.Bytes()), nil
	}
	if field.Kind() != protoreflect.EnumKind {
		return v.String(), nil
	}
	if known := field.Enum().Values().ByNumber(v.Enum()); known != nil {
		return string(known.Name()), nil
	}
	return "", errors.New("there is no value " + strconv.Itoa(int(v.Enum())))
}
