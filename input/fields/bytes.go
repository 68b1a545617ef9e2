package fields

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

var errBase64 = errors.New("want bytes in base64")

// bytesValue reads a bytes field. Errors point to the field's JSON alternative, if it has one.
func bytesValue(field protoreflect.FieldDescriptor, v []byte) (none protoreflect.Value, err error) {
	if v[0] == '"' {
		text, err := unquote(v)
		if err != nil {
			return none, err
		}
		if b, err := base64Of(text); err == nil {
			return protoreflect.ValueOfBytes(b), nil
		}
	}
	twin := field.ContainingMessage().Fields().ByName(field.Name() + jsonSuffix)
	nested := v[0] == '{' || v[0] == '['
	switch {
	case nested && twin != nil:
		return none, fmt.Errorf("can't be an %s: JSON goes into %s, and this takes base64", kindOf(v), twin.Name())
	case nested:
		return none, fmt.Errorf("can't be an %s", kindOf(v))
	case twin != nil:
		return none, valueError(v, fmt.Sprintf("%v; for text, a number or any other JSON value, use %s", errBase64, twin.Name()))
	}
	return none, valueError(v, errBase64.Error())
}

// base64Of decodes strict base64, which has one alphabet, complete padding or none, zero trailing
// bits, and optional line breaks. A lenient decoder would turn many plain words into unrelated
// bytes.
func base64Of(text string) ([]byte, error) {
	encoding := standardEncodings
	if strings.IndexByte(text, '-') >= 0 || strings.IndexByte(text, '_') >= 0 {
		encoding = urlEncodings
	}
	decode := encoding.raw.DecodeString
	if strings.IndexByte(text, '=') >= 0 {
		decode = encoding.padded.DecodeString
	}
	b, err := decode(text)
	if err != nil {
		return nil, errBase64
	}
	return b, nil
}

type encodings struct{ padded, raw *base64.Encoding }

var (
	standardEncodings = encodings{base64.StdEncoding.Strict(), base64.RawStdEncoding.Strict()}
	urlEncodings      = encodings{base64.URLEncoding.Strict(), base64.RawURLEncoding.Strict()}
)
