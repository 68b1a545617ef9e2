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

// This file encodes responses as JSON. The output is that of protojson with UseProtoNames and
// EmitDefaultValues, with three differences:
//
//   - Invalid UTF-8 is replaced instead of causing an error.
//   - Some responses embed a payload or result verbatim, if it is JSON (see bytesToEmbed).
//   - An empty field is omitted if a program that sends it back would be refused (see omitsEmpty).
//
// protojson would take over a third of the server's CPU time per task, so the encoder reads the
// generated structs directly. It supports only the types that responses use.
// TestEncodeEqualsProtoJSON keeps the two encodings equal.
//
// The file proceeds from the whole to its parts: writeValue selects a method by type, and the
// methods for messages, lists and maps call writeValue for each element. They write a comma after
// every element, and writeClosing removes the last one. For example, a list of two numbers grows
// like this:
//
//	[
//	[1,
//	[1,2,
//	[1,2]

// encoder accumulates the JSON text of one response. An error does not stop it.
type encoder struct {
	text []byte

	// embedsJSON is set if the response has fields such as payload_json and result_json filled in.
	// Such a field shows the content of a bytes field as JSON, where the bytes field itself has
	// base64.
	embedsJSON bool

	// isCount is set for the response to CountOperation.
	isCount bool

	err error // all errors so far
}

// encode appends a response to buffer. It does not modify the response.
func encode(buffer []byte, response proto.Message) ([]byte, error) {
	e := encoder{text: buffer}
	switch response.(type) {
	case *pb.LeaseResponse, *pb.GetTaskResponse, *pb.WaitTaskResponse:
		e.embedsJSON = true
	case *pb.CountOperationResponse:
		e.isCount = true
	}

	e.writeValue(reflect.ValueOf(response))
	return e.text, e.err
}

// writeValue writes a value of any supported type. As in protojson, 64-bit integers are quoted.
func (e *encoder) writeValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		e.writeString(v.String())
	case reflect.Bool:
		e.text = strconv.AppendBool(e.text, v.Bool())
	case reflect.Int32:
		e.writeInt32(v)
	case reflect.Uint32:
		e.text = strconv.AppendUint(e.text, v.Uint(), 10)
	case reflect.Int64:
		e.writeRaw(`"`)
		e.text = strconv.AppendInt(e.text, v.Int(), 10)
		e.writeRaw(`"`)
	case reflect.Uint64:
		e.writeRaw(`"`)
		e.text = strconv.AppendUint(e.text, v.Uint(), 10)
		e.writeRaw(`"`)
	case reflect.Float32, reflect.Float64:
		e.writeFloat(v)
	case reflect.Slice:
		e.writeSlice(v)
	case reflect.Map:
		e.writeMap(v)
	default:
		e.writePointer(v)
	}
}

// writePointer writes a message or an optional scalar.
func (e *encoder) writePointer(v reflect.Value) {
	// An unset field never gets here, because writeFields omits it. A nil pointer is therefore an
	// element of a list or map, or the whole response, and is written as an empty message.
	if v.IsNil() {
		v = reflect.New(v.Type().Elem())
	}

	switch target := v.Interface().(type) {
	case *timestamppb.Timestamp:
		e.writeTimestamp(target)
	case *structpb.Value:
		e.writeEncoded(protojson.Marshal(target))
	case proto.Message:
		e.writeRaw("{")
		e.writeFields(v)
		e.writeClosing('}')
	default:
		e.writeValue(v.Elem())
	}
}

// writeFields writes the fields of the generated struct that v points to, without braces.
func (e *encoder) writeFields(v reflect.Value) {
	holder := v.Elem()
	for _, field := range fieldsOf(holder.Type()) {
		value := holder.Field(field.index)
		switch {
		case field.verbatim && e.embedsJSON:
			e.writeEmbedded(v.Interface(), field.key)
		case field.optional && value.IsNil(): // an unset field is omitted
		case e.omitsEmpty(holder.Type(), field) && isEmpty(value):
		case value.Kind() == reflect.Interface:
			// A oneof points to a wrapper struct, whose only field is the one that is set.
			e.writeFields(value.Elem())
		default:
			e.writeRaw(field.key)
			e.writeValue(value)
			e.writeRaw(",")
		}
	}
}

// omitsEmpty reports whether a field is omitted if it is empty. Programs send a schedule's tasks back,
// perhaps to a server that does not know former_kinds. They also start an operation with the
// selection that its count has returned, which must have no empty criterion (criteria.go).
func (e *encoder) omitsEmpty(holder reflect.Type, field structField) bool {
	return field.key == `"former_kinds":` || (e.isCount && holder == reflect.TypeFor[pb.Selection]())
}

// isEmpty reports whether v is an empty string or list.
func isEmpty(v reflect.Value) bool {
	return (v.Kind() == reflect.String || v.Kind() == reflect.Slice) && v.Len() == 0
}

// writeEmbedded writes a field such as payload_json by copying the content of the corresponding bytes
// field, such as payload. Converting the content to a protobuf Value would lose the order of keys
// and the precision of long numbers. The field is omitted unless message.IsPortableJSON accepts the
// content.
func (e *encoder) writeEmbedded(holder any, key string) {
	data := bytesToEmbed(holder, key)
	if !message.IsPortableJSON(data) {
		return
	}
	e.writeRaw(key)
	e.text = append(e.text, data...)
	e.writeRaw(",")
}

// bytesToEmbed returns the bytes to copy into a field such as payload_json, or nil if there are none.
// holder is the message that has the field, and key is the field's quoted name with a colon.
func bytesToEmbed(holder any, key string) []byte {
	if wait, ok := holder.(*pb.WaitTaskResponse); ok && key == `"checkpoint_json":` {
		return wait.GetCheckpoint().GetValue()
	}

	switch holder := holder.(type) {
	case *pb.LeasedTask:
		return holder.GetPayload()
	case *pb.ParentOutcome:
		return holder.GetResult()
	case interface{ GetTask() *pb.Task }: // GetTaskResponse and WaitTaskResponse
		if key == `"result_json":` {
			return holder.GetTask().GetResult()
		}
		return holder.GetTask().GetPayload()
	}
	return nil
}

// writeSlice writes a slice: a bytes field as a string in base64, and a repeated field as an array.
func (e *encoder) writeSlice(v reflect.Value) {
	isBytes := v.Type().Elem().Kind() == reflect.Uint8
	if isBytes {
		e.writeRaw(`"`)
		e.text = base64.StdEncoding.AppendEncode(e.text, v.Bytes())
		e.writeRaw(`"`)
		return
	}

	e.writeRaw("[")
	for i := range v.Len() {
		e.writeValue(v.Index(i))
		e.writeRaw(",")
	}
	e.writeClosing(']')
}

// writeMap writes a map in the order of its keys, which are strings throughout the API.
func (e *encoder) writeMap(v reflect.Value) {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int {
		return strings.Compare(a.String(), b.String())
	})

	e.writeRaw("{")
	for _, key := range keys {
		e.writeValue(key)
		e.writeRaw(":")
		e.writeValue(v.MapIndex(key))
		e.writeRaw(",")
	}
	e.writeClosing('}')
}

// writeInt32 writes a number, or its name if it is a known value of an enum.
func (e *encoder) writeInt32(v reflect.Value) {
	if enum, ok := reflect.TypeAssert[protoreflect.Enum](v); ok {
		if known := enum.Descriptor().Values().ByNumber(enum.Number()); known != nil {
			e.writeString(string(known.Name()))
			return
		}
	}
	e.text = strconv.AppendInt(e.text, v.Int(), 10)
}

// writeFloat writes a number, or a string for the values that JSON has no number for.
func (e *encoder) writeFloat(v reflect.Value) {
	number := v.Float()
	magnitude := math.Abs(number)
	needsExponent := (magnitude != 0 && magnitude < 1e-6) || magnitude >= 1e21

	switch {
	case math.IsNaN(number):
		e.writeRaw(`"NaN"`)
	case math.IsInf(number, 1):
		e.writeRaw(`"Infinity"`)
	case math.IsInf(number, -1):
		e.writeRaw(`"-Infinity"`)
	case needsExponent:
		// encoding/json writes exponents as protojson does: 1e-7, where strconv has 1e-07.
		e.writeEncoded(json.Marshal(v.Interface()))
	default:
		e.text = strconv.AppendFloat(e.text, number, 'f', -1, v.Type().Bits())
	}
}

// writeTimestamp writes a timestamp in RFC 3339 format, in UTC and with 0, 3, 6 or 9 fractional
// digits.
func (e *encoder) writeTimestamp(timestamp *timestamppb.Timestamp) {
	e.err = errors.Join(e.err, timestamp.CheckValid())

	e.writeRaw(`"`)
	e.text = timestamp.AsTime().AppendFormat(e.text, time.RFC3339Nano)

	// The layout drops all trailing zeros of the fraction, so some are put back before the Z.
	e.text = e.text[:len(e.text)-len("Z")]
	e.writeRaw(fractionPadding(timestamp.GetNanos()))
	e.writeRaw(`Z"`)
}

// fractionPadding returns the zeros that extend the significant digits of a fraction of a second to
// a multiple of three. For example, .5 needs "00", .1234 needs "00" too, and .123 needs none.
func fractionPadding(nanos int32) string {
	digits := 9
	for digits > 0 && nanos%10 == 0 {
		nanos /= 10
		digits--
	}

	switch digits % 3 {
	case 1:
		return "00"
	case 2:
		return "0"
	}
	return ""
}

// writeString writes a quoted string. It replaces invalid UTF-8.
func (e *encoder) writeString(text string) {
	if !needsEscaping(text) && utf8.ValidString(text) {
		e.writeRaw(`"`)
		e.writeRaw(text)
		e.writeRaw(`"`)
		return
	}

	// encoding/json cannot do the escaping, because it also escapes HTML and protojson does not.
	valid := strings.ToValidUTF8(text, string(utf8.RuneError))
	e.writeEncoded(protojson.Marshal(structpb.NewStringValue(valid)))
}

// needsEscaping reports whether text has a character that a JSON string cannot contain literally.
func needsEscaping(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '"' || c == '\\' {
			return true
		}
	}
	return false
}

// writeRaw writes text without quoting or escaping it.
func (e *encoder) writeRaw(text string) { e.text = append(e.text, text...) }

// writeEncoded writes the output of another JSON encoder, and records its error.
func (e *encoder) writeEncoded(text []byte, err error) {
	e.text = append(e.text, text...)
	e.err = errors.Join(e.err, err)
}

// writeClosing closes an object or an array, and removes the comma after its last element.
func (e *encoder) writeClosing(bracket byte) {
	if last := len(e.text) - 1; e.text[last] == ',' {
		e.text = e.text[:last]
	}
	e.text = append(e.text, bracket)
}

// structField describes how to encode a field of a generated struct.
type structField struct {
	index    int    // position in the struct
	key      string // the quoted name and a colon; unused for a oneof
	optional bool   // whether nil means that the field is not set
	verbatim bool   // whether it is the JSON form of a bytes field
}

// structFields caches the results of fieldsOf. It maps a reflect.Type to a []structField.
var structFields sync.Map

// fieldsOf returns the protobuf fields of a generated struct, in the order of their declaration.
func fieldsOf(structType reflect.Type) []structField {
	if cached, ok := structFields.Load(structType); ok {
		return cached.([]structField)
	}

	var fields []structField
	for i := range structType.NumField() {
		if field := structType.Field(i); field.IsExported() {
			fields = append(fields, describeField(i, field))
		}
	}
	structFields.Store(structType, fields)
	return fields
}

// describeField reads the type and the tag of a generated field. A tag has this form:
//
//	protobuf:"bytes,4,opt,name=payload_json,json=payloadJson,proto3"
func describeField(index int, field reflect.StructField) structField {
	tag := field.Tag.Get("protobuf")
	_, fromName, _ := strings.Cut(tag, ",name=")
	name, _, _ := strings.Cut(fromName, ",")

	// Messages and optional scalars are pointers, and a oneof is an interface. An optional bytes
	// field is a plain slice, which only its tag distinguishes from one that is always written.
	kind := field.Type.Kind()
	optionalBytes := kind == reflect.Slice && strings.HasSuffix(tag, ",oneof")

	return structField{
		index:    index,
		key:      `"` + name + `":`,
		optional: kind == reflect.Pointer || kind == reflect.Interface || optionalBytes,
		verbatim: field.Type == reflect.TypeFor[*structpb.Value](),
	}
}
