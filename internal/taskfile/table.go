package taskfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/table"
)

// Table configures how a CSV or TSV file is read. Each row becomes a task whose payload is an
// object of the row's values, as strings.
type Table struct {
	table.Options
	// Fields maps task fields, such as unique_key, to the columns that set them. An empty value
	// leaves the field's default.
	Fields map[string]string
	// Found is called with the layout when the header has been read. It is optional.
	Found func(*table.Reader)
}

// ReadAsTable makes Check and Batches read the file as CSV or TSV.
func (f *File) ReadAsTable(t *Table) { f.table = t }

// LooksLikeTable reports whether the file is CSV or TSV rather than JSON, judging by its name and
// its first lines. A file that starts like JSON is JSON under any name. Without a known extension,
// a table needs a delimiter and no line that starts like JSON.
func (f *File) LooksLikeTable() (bool, error) {
	start, err := io.ReadAll(io.LimitReader(input.NewReader(f.fromStart()), 64<<10))
	if err != nil || len(bytes.TrimSpace(start)) == 0 || jsonStart.Match(start) {
		return false, err
	}
	switch strings.ToLower(filepath.Ext(f.name)) {
	case ".csv", ".tsv", ".tab", ".xlsx", ".xls", ".ods": // the reader explains what to do with a workbook
		return true, nil
	case ".json", ".jsonl", ".ndjson":
		return false, nil
	}
	if jsonLine.Match(start) {
		return false, nil
	}
	rows, err := table.NewReader(bytes.NewReader(start), table.Options{})
	if err != nil {
		return bytes.ContainsAny(start, ",;\t"), nil //nolint:nilerr // reading the table reports the error
	}
	if len(rows.Columns) > 1 {
		return true, nil
	}
	for err == nil {
		_, _, err = rows.Read()
	}
	return errors.Is(err, table.ErrWidth), nil // a later line has a delimiter
}

var (
	jsonStart = regexp.MustCompile(`^\s*(\{|\[\s*([{\]]|$))`) // but not a header such as [id],[name]
	jsonLine  = regexp.MustCompile(`(?m)^\s*[{\[]`)
)

// scan calls fn with the JSON form of each row's task.
func (t *Table) scan(r io.Reader, fn func(line int, text []byte) error) error {
	rows, err := table.NewReader(r, t.Options)
	switch {
	case errors.Is(err, io.EOF) && t.HeaderLine > 0:
		return fmt.Errorf("the file has no header on line %d or later", t.HeaderLine)
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return err
	}
	fields, err := t.locate(rows.Columns)
	if err != nil {
		return &input.LineError{Line: rows.HeaderLine, Err: err}
	}
	if t.Found != nil {
		t.Found(rows)
	}
	task := newObjectWriter(rows.Columns)
	for {
		line, values, err := rows.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := fn(line, task.encode(values, fields)); err != nil {
			return err
		}
	}
}

// fieldColumn is a task field and the index of the column that sets it.
type fieldColumn struct {
	field  string
	column int
}

func (t *Table) locate(columns []string) (fields []fieldColumn, err error) {
	for _, field := range slices.Sorted(maps.Keys(t.Fields)) {
		name := t.Fields[field]
		if similar, ok := input.Name(name, columns); ok && !slices.Contains(columns, name) {
			name = similar
		}
		column := slices.Index(columns, name)
		if column < 0 {
			return nil, fmt.Errorf("there is no column %q for %s; the columns are %q", name, field, columns)
		}
		fields = append(fields, fieldColumn{field, column})
	}
	return fields, nil
}

// objectWriter encodes rows. It keeps the order of the columns, which encoding a map would lose.
type objectWriter struct {
	bytes.Buffer
	encoder *json.Encoder
	keys    []string // what precedes each column's value, such as ,"email":
}

func newObjectWriter(columns []string) *objectWriter {
	w := &objectWriter{}
	w.encoder = json.NewEncoder(w)
	w.encoder.SetEscapeHTML(false)
	for i, column := range columns {
		w.Reset()
		if i > 0 {
			w.WriteByte(',')
		}
		w.text(column)
		w.keys = append(w.keys, w.String()+":")
	}
	return w
}

// encode returns a row's task. The result is valid until the next call.
func (w *objectWriter) encode(values []string, fields []fieldColumn) []byte {
	w.Reset()
	w.WriteString(`{"payload":{`)
	for i, key := range w.keys {
		w.WriteString(key)
		w.text(values[i])
	}
	w.WriteByte('}')
	for _, f := range fields {
		if value := input.Trim(values[f.column]); value != "" {
			w.WriteByte(',')
			w.text(f.field)
			w.WriteByte(':')
			w.text(value)
		}
	}
	w.WriteByte('}')
	return w.Bytes()
}

func (w *objectWriter) text(s string) {
	_ = w.encoder.Encode(s) // a string always encodes
	w.Truncate(w.Len() - 1) // the newline that Encode appends
}
