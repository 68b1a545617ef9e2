package render

import (
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// Table is human-readable output: either columns with a header, or pairs of a name and a value. It
// has no borders, so that values are easy to copy.
type Table struct {
	writer   table.Writer
	headless bool
	columns  []column
	lines    []byte
}

// widthMax is the maximum column width. It keeps free text, such as an error message, from breaking
// the layout.
const widthMax = 60

func (t *Table) open() table.Writer {
	if t.writer == nil {
		t.writer = table.NewWriter()
		style := table.StyleDefault
		style.Options = table.OptionsNoBordersAndSeparators
		style.Box.PaddingLeft = ""
		style.Box.PaddingRight = "   "
		style.Format.Header = text.FormatUpper
		t.writer.SetStyle(style)
		t.writer.SuppressTrailingSpaces()
	}
	return t.writer
}

// Head sets the column names.
func (t *Table) Head(names ...string) {
	for _, name := range names {
		t.columns = append(t.columns, column{name: name, width: text.StringWidth(name)})
	}
}

// cut truncates each line of a cell to width, marking the cut with an ellipsis. Only header cells
// have several lines.
func cut(cell string, width int) string {
	lines := strings.Split(cell, "\n")
	for i := range lines {
		lines[i] = text.Snip(lines[i], width, "…")
	}
	return strings.Join(lines, "\n")
}

// Row adds one row. Line breaks and control characters in it are shown as spaces.
func (t *Table) Row(values ...any) {
	row := make(table.Row, len(values))
	for i, value := range values {
		if s, ok := value.(string); ok {
			value = Plain(s)
		}
		row[i] = value
		if i < len(t.columns) {
			c := &t.columns[i]
			c.cells = max(c.cells, min(text.StringWidth(fmt.Sprint(value)), widthMax))
			c.width = max(c.width, c.cells)
		}
	}
	t.open().AppendRow(row)
}

// Line adds a line above the rows. It is not aligned, and so costs much less than a row.
func (t *Table) Line(s string) { t.lines = append(append(t.lines, Plain(s)...), '\n') }

// Pair adds a name and its value. It adds nothing if the value is empty.
func (t *Table) Pair(name, value string) {
	if value != "" {
		t.open().AppendRow(table.Row{name, Plain(value)})
	}
}

// Write prints the table.
func (t *Table) Write(w io.Writer) error { return t.write(w) }

func (t *Table) write(w io.Writer) error {
	out := t.lines
	if text := t.text(Width(w)); text != "" {
		out = append(out, text+"\n"...)
	}
	if len(out) == 0 {
		return nil
	}
	_, err := w.Write(out)
	return err
}

// text renders the table for the given line width. A width of 0 means unlimited.
func (t *Table) text(line int) string {
	t.open()
	t.layOut(line)
	return t.writer.Render()
}

// Plain removes color codes and similar sequences. It replaces the other control characters with
// spaces, including those that change the direction of text, so that untrusted text, such as an
// error message, cannot control the terminal.
func Plain(s string) string {
	if strings.Contains(s, controlIntroducer) {
		s = string(dropControlSequences([]byte(s)))
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || (r >= '\u202a' && r <= '\u202e') || (r >= '\u2066' && r <= '\u2069') {
			return ' '
		}
		return r
	}, s)
}
