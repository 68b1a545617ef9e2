package render

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Format is a command's output format. It implements pflag.Value.
type Format string

// The formats.
const (
	People Format = "table"
	JSON   Format = "json"
	YAML   Format = "yaml"
)

// String implements pflag.Value.
func (f *Format) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *Format) Type() string { return "table|json|yaml" }

// Set implements pflag.Value.
func (f *Format) Set(s string) error {
	switch v := Format(strings.ToLower(s)); v {
	case People, JSON, YAML:
		*f = v
		return nil
	}
	return errors.New("want table, json or yaml")
}

// Write prints a value as JSON or YAML. Both use the same field names and order.
func Write(w io.Writer, format Format, value any) error {
	text, err := encode(value)
	if err != nil {
		return err
	}
	if format == YAML {
		if text, err = toYAML(text); err != nil {
			return err
		}
	}
	_, err = w.Write(text)
	return err
}

// Line prints one value of an unbounded stream, as a line of JSON or an item of a YAML sequence.
func Line(w io.Writer, format Format, value any) error {
	if format == YAML {
		return Write(w, YAML, []any{value})
	}
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(value); err != nil {
		return fmt.Errorf("encoding the output: %w", err)
	}
	return nil
}

// encode returns indented JSON with a trailing newline. It does not escape <, > and &.
func encode(value any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(value); err != nil {
		return nil, fmt.Errorf("encoding the output: %w", err)
	}
	return b.Bytes(), nil
}
