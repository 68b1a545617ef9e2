package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// encoder writes a response as protojson does with UseProtoNames and EmitDefaultValues, except that
// it replaces invalid UTF-8 and can embed JSON verbatim. It reads the generated structs directly,
// because protojson would take over a third of the server's CPU time per task. It supports only the
// types that responses use. TestEncodeEqualsProtoJSON keeps the two encodings equal.
type encoder struct {
	text   []byte
	embeds bool // whether payload_json and result_json are filled in
	err    error
}

// encode appends a response to buffer. It does not modify the response.
func encode(buffer []byte, response proto.Message) ([]byte, error) {
	e := encoder{text: buffer}
	switch response.(type) {
	case *pb.LeaseResponse, *pb.GetTaskResponse, *pb.WaitTaskResponse:
		e.embeds = true
	}
	e.value(reflect.ValueOf(response))
	return e.text, e.err
}

// structField is a field of a generated struct.
type structField struct {
	index    int
	key      string // the quoted name and a colon
	optional bool   // whether nil means that the field is not set
	verbatim bool   // whether it is the JSON form of a bytes field
}

var structFields sync.Map // from reflect.Type to []structField

func fieldsOf(t reflect.Type) []structField {
	if cached, ok := structFields.Load(t); ok {
		return cached.([]structField)
	}
	var fields []structField
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() {
			continue
		}
		tag, kind := f.Tag.Get("protobuf"), f.Type.Kind()
		_, rest, _ := strings.Cut(tag, ",name=")
		name, _, _ := strings.Cut(rest, ",")
		fields = append(fields, structField{
			index: i, key: `"` + name + `":`, verbatim: f.Type == reflect.TypeFor[*structpb.Value](),
			optional: kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Slice && strings.HasSuffix(tag, ",oneof"),
		})
	}
	structFields.Store(t, fields)
	return fields
}

func (e *encoder) raw(text string) { e.text = append(e.text, text...) }

// end closes an object or a list, in which every element is followed by a comma.
func (e *encoder) end(bracket byte) {
	if last := len(e.text) - 1; e.text[last] == ',' {
		e.text = e.text[:last]
	}
	e.text = append(e.text, bracket)
}

func (e *encoder) value(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		e.string(v.String())
	case reflect.Bool:
		e.text = strconv.AppendBool(e.text, v.Bool())
	case reflect.Uint32:
		e.text = strconv.AppendUint(e.text, v.Uint(), 10)
	case reflect.Uint64:
		e.text = append(strconv.AppendUint(append(e.text, '"'), v.Uint(), 10), '"')
	case reflect.Int64:
		e.text = append(strconv.AppendInt(append(e.text, '"'), v.Int(), 10), '"')
	case reflect.Int32:
		e.int32(v)
	case reflect.Float32, reflect.Float64:
		e.float(v)
	case reflect.Slice:
		e.list(v)
	case reflect.Map:
		e.pairs(v)
	default:
		e.pointer(v)
	}
}

// pointer writes a message or an optional scalar.
func (e *encoder) pointer(v reflect.Value) {
	if v.IsNil() { // an element of a list, or the whole response
		v = reflect.New(v.Type().Elem())
	}
	switch m := v.Interface().(type) {
	case *timestamppb.Timestamp:
		e.time(m)
	case *structpb.Value:
		e.encoded(protojson.Marshal(m))
	case proto.Message:
		e.raw("{")
		e.members(v)
		e.end('}')
	default:
		e.value(v.Elem())
	}
}

// members writes the fields of the struct that v points to.
func (e *encoder) members(v reflect.Value) {
	holder := v.Elem()
	for _, f := range fieldsOf(holder.Type()) {
		switch field := holder.Field(f.index); {
		case f.verbatim && e.embeds:
			// A protobuf Value would lose the order of keys and the precision of long numbers.
			if data := embedded(v.Interface(), f.key); message.IsPortableJSON(data) {
				e.raw(f.key)
				e.text = append(append(e.text, data...), ',')
			}
		case f.optional && field.IsNil():
		case field.Kind() == reflect.Interface: // a oneof, which wraps the field that is set in a struct
			e.members(field.Elem())
		default:
			e.raw(f.key)
			e.value(field)
			e.raw(",")
		}
	}
}

// embedded returns the bytes that the JSON field of m with the given key shows.
func embedded(m any, key string) []byte {
	if wait, ok := m.(*pb.WaitTaskResponse); ok && key == `"checkpoint_json":` {
		return wait.GetCheckpoint().GetValue()
	}
	switch m := m.(type) {
	case *pb.LeasedTask:
		return m.GetPayload()
	case *pb.ParentOutcome:
		return m.GetResult()
	case interface{ GetTask() *pb.Task }:
		if key == `"result_json":` {
			return m.GetTask().GetResult()
		}
		return m.GetTask().GetPayload()
	}
	return nil
}

func (e *encoder) list(v reflect.Value) {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		e.text = append(base64.StdEncoding.AppendEncode(append(e.text, '"'), v.Bytes()), '"')
		return
	}
	e.raw("[")
	for i := range v.Len() {
		e.value(v.Index(i))
		e.raw(",")
	}
	e.end(']')
}

// pairs writes a map in the order of its keys, which are strings throughout the API.
func (e *encoder) pairs(v reflect.Value) {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	e.raw("{")
	for _, key := range keys {
		e.value(key)
		e.raw(":")
		e.value(v.MapIndex(key))
		e.raw(",")
	}
	e.end('}')
}

// int32 writes a number, or its name if it is a known value of an enum.
func (e *encoder) int32(v reflect.Value) {
	if enum, ok := reflect.TypeAssert[protoreflect.Enum](v); ok {
		if known := enum.Descriptor().Values().ByNumber(enum.Number()); known != nil {
			e.string(string(known.Name()))
			return
		}
	}
	e.text = strconv.AppendInt(e.text, v.Int(), 10)
}

func (e *encoder) float(v reflect.Value) {
	switch size := math.Abs(v.Float()); {
	case math.IsNaN(size):
		e.raw(`"NaN"`)
	case math.IsInf(v.Float(), 1):
		e.raw(`"Infinity"`)
	case math.IsInf(v.Float(), -1):
		e.raw(`"-Infinity"`)
	case size != 0 && size < 1e-6 || size >= 1e21: // written with an exponent
		e.encoded(json.Marshal(v.Interface()))
	default:
		e.text = strconv.AppendFloat(e.text, v.Float(), 'f', -1, v.Type().Bits())
	}
}

// time writes 0, 3, 6 or 9 fractional digits.
func (e *encoder) time(t *timestamppb.Timestamp) {
	e.encoded(nil, t.CheckValid())
	e.text = t.AsTime().AppendFormat(append(e.text, '"'), time.RFC3339Nano)
	e.text = e.text[:len(e.text)-len("Z")]
	digits := 9
	for n := t.GetNanos(); digits > 0 && n%10 == 0; n /= 10 {
		digits--
	}
	e.raw("00"[:(3-digits%3)%3])
	e.raw(`Z"`)
}

func (e *encoder) string(s string) {
	plain := true
	for i := 0; i < len(s) && plain; i++ {
		plain = s[i] >= ' ' && s[i] != '"' && s[i] != '\\'
	}
	if plain && utf8.ValidString(s) {
		e.text = append(append(append(e.text, '"'), s...), '"')
		return
	}
	// Unlike encoding/json, protojson does not escape HTML.
	e.encoded(protojson.Marshal(structpb.NewStringValue(strings.ToValidUTF8(s, string(utf8.RuneError)))))
}

func (e *encoder) encoded(text []byte, err error) {
	e.text, e.err = append(e.text, text...), errors.Join(e.err, err)
}
