// Package jsonvalue encodes and decodes payloads, results and step values. It differs from
// encoding/json in one way: in an any, an integer that a float64 would change arrives exactly. It is
// an int64 or else a uint64 if it fits, and otherwise a json.Number. Other numbers stay float64.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"strconv"
	"strings"
)

// Marshal is json.Marshal, but it writes a float with an exponent if Unmarshal would otherwise take
// it for an integer.
func Marshal(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err != nil || !hasLongInteger(data, mayBeRoundedFloat) {
		return data, err
	}

	// If an integer has the same digits as a float, both stay as they are.
	floats := map[string]bool{}
	integers := map[string]bool{}
	walk(reflect.ValueOf(value), func(v reflect.Value) {
		switch {
		case v.CanFloat():
			floats[strconv.FormatFloat(v.Float(), 'f', -1, v.Type().Bits())] = true
		case v.CanInt():
			integers[strconv.FormatInt(v.Int(), 10)] = true
		case v.CanUint():
			integers[strconv.FormatUint(v.Uint(), 10)] = true
		case v.Type() == numberType:
			integers[v.String()] = true
		}
	})
	return token.ReplaceAllFunc(data, func(text []byte) []byte {
		if !floats[string(text)] || integers[string(text)] || !changesAsFloat(string(text)) {
			return text
		}
		f, _ := strconv.ParseFloat(string(text), 64) // it was written from a float
		return strconv.AppendFloat(nil, f, 'e', -1, 64)
	}), nil
}

// Unmarshal is json.Unmarshal, but it keeps large integers exact in an any. A type with its own
// UnmarshalJSON method decides for itself.
func Unmarshal(data []byte, target any) error {
	if hasLongInteger(data, nil) && hasInterface(reflect.TypeOf(target)) {
		return jsonv2.Unmarshal(data, target, exactIntegers)
	}
	return json.Unmarshal(data, target)
}

// exactIntegers adds unmarshalNumber to the rules of json.Unmarshal.
var exactIntegers = jsonv2.JoinOptions(
	json.DefaultOptionsV1(),
	jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(unmarshalNumber)),
)

// unmarshalNumber decodes a number into an empty interface, and leaves all else to json/v2. Its
// target is not an *any, because that would not match a named type such as driver.Value.
func unmarshalNumber(decoder *jsontext.Decoder, target any) error {
	v := reflect.ValueOf(target).Elem()
	if v.Kind() != reflect.Interface || v.NumMethod() > 0 || decoder.PeekKind() != '0' {
		return errors.ErrUnsupported
	}
	if held := v.Elem(); held.Kind() == reflect.Pointer && !held.IsNil() {
		return errors.ErrUnsupported // the number is decoded through the pointer
	}

	text, err := decoder.ReadValue()
	if err != nil {
		return err
	}
	number, err := numberOf(json.Number(text))
	v.Set(reflect.ValueOf(number))
	return err
}

// numberOf returns the value that an any gets for a number.
func numberOf(number json.Number) (any, error) {
	text := number.String()
	if !changesAsFloat(text) {
		return number.Float64()
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return n, nil
	}
	return number, nil
}

// changesAsFloat reports whether a number is an integer that a float64 would round, or would be
// written with other digits when a handler passes it on.
func changesAsFloat(text string) bool {
	if len(text) < longDigits || strings.ContainsAny(text, ".eE") {
		return false
	}
	f, err := strconv.ParseFloat(text, 64)
	return err != nil || strconv.FormatFloat(f, 'f', -1, 64) != text || strconv.FormatFloat(f, 'f', 0, 64) != text
}

// mayBeRoundedFloat reports whether json.Marshal can write a float with these digits, although they
// are not its exact value.
func mayBeRoundedFloat(digits []byte) bool {
	const floatDigits = 17
	return len(bytes.TrimRight(digits, "0")) <= floatDigits && changesAsFloat(string(digits))
}
