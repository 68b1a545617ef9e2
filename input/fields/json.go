package fields

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
)

// The functions in this file scan JSON that has already been validated. A jsontext.Decoder would
// validate it again at each level of nesting. With one, validating and splitting an enqueue request
// takes 1.5 times the CPU time for one task, 1.8 times for 1,000 tasks, and 3.4 times for a 64 KiB
// string.

// value returns the first JSON value in b and the bytes after it.
func value(b []byte) (v, rest []byte) {
	b = trimSpace(b)
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = closingQuote(b, i)
			if depth == 0 {
				return b[:i+1], b[i+1:]
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return b[:i], b[i:]
			}
			depth--
			if depth == 0 {
				return b[:i+1], b[i+1:]
			}
		case ',', ':', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return b[:i], b[i:]
			}
		}
	}
	return b, nil
}

// closingQuote returns the index of the quote that ends the string that starts at b[start].
func closingQuote(b []byte, start int) int {
	i := start + 1
	end := i + bytes.IndexByte(b[i:], '"')
	if b[end-1] != '\\' { // no backslash escapes this quote
		return end
	}
	for ; b[i] != '"'; i++ {
		if b[i] == '\\' {
			i++
		}
	}
	return i
}

func trimSpace(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t' || b[0] == '\r' || b[0] == '\n') {
		b = b[1:]
	}
	return b
}

// Elements calls fn with each element of a JSON array. list must be valid JSON.
func Elements(list []byte, fn func(i int, element []byte) error) error {
	list = trimSpace(list)
	if list[0] != '[' {
		return fmt.Errorf("want a list, […], got %s", kindOf(list))
	}
	rest := trimSpace(list[1:])
	for i := 0; rest[0] != ']'; i++ {
		var element []byte
		element, rest = value(rest)
		if err := fn(i, element); err != nil {
			return err
		}
		rest = trimSpace(rest)
		if rest[0] == ',' {
			rest = trimSpace(rest[1:])
		}
	}
	return nil
}

// members calls fn with each member of an object.
func members(object []byte, fn func(name string, value []byte) error) error {
	rest := trimSpace(trimSpace(object)[1:])
	for rest[0] != '}' {
		var quoted, v []byte
		quoted, rest = value(rest)
		if len(quoted) > maxWordBytes {
			return valueError(quoted, "the name is "+errLongWord.Error())
		}
		name, err := unquote(quoted)
		if err != nil {
			return err
		}
		v, rest = value(trimSpace(rest)[1:]) // Skip the colon.
		if err := fn(name, v); err != nil {
			return err
		}
		rest = trimSpace(rest)
		if rest[0] == ',' {
			rest = trimSpace(rest[1:])
		}
	}
	return nil
}

// unquote decodes a JSON string. encoding/json would silently replace an unpaired surrogate with
// U+FFFD.
func unquote(quoted []byte) (string, error) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1]), nil
	}
	text, err := jsontext.AppendUnquote(nil, quoted)
	if err != nil { // the JSON is otherwise valid
		return "", valueError(quoted, "the string has an unpaired surrogate")
	}
	return string(text), nil
}

// kindOf returns the name of a JSON value's type, for error messages.
func kindOf(v []byte) string {
	switch v[0] {
	case '{':
		return "object"
	case '[':
		return "array"
	case '"':
		return "string"
	case 't', 'f':
		return "bool"
	case 'n':
		return "null"
	}
	return "number"
}
