package render

import (
	"io"
	"os"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/sys/unix"
)

// column is a column of a table that has a header.
type column struct {
	name  string
	cells int // the width of its widest cell
	width int // the width assigned to the column
}

// Width returns the number of columns of the terminal w. It returns 0, meaning unlimited, if w is
// not a terminal.
func Width(w io.Writer) int {
	file, ok := Unguarded(w).(*os.File)
	if !ok {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// The widths to which long columns are truncated in a narrow terminal. IDs, times and short names
// are never truncated, because users copy them.
const (
	wideColumn   = 24
	narrowColumn = 12
	wholeColumn  = 20 // columns up to this width are never truncated
)

// layOut sets the column widths so that a table with a header fits the given line width, if
// possible. A width of 0 means unlimited. It first truncates long columns a little, then reduces
// the padding and wraps the header, and then truncates further.
func (t *Table) layOut(line int) {
	if len(t.columns) == 0 {
		return
	}
	padding := 3
	total := func() int {
		sum := padding * (len(t.columns) - 1)
		for _, c := range t.columns {
			sum += c.width
		}
		return sum
	}
	fits := func() bool { return line == 0 || total() <= line }
	long := make([]bool, len(t.columns))
	for i, c := range t.columns {
		long[i] = c.width > wholeColumn
	}
	t.shrink(long, wideColumn, fits)
	if !fits() {
		padding = 2
		t.breakHead()
	}
	t.shrink(long, narrowColumn, fits)
	if !fits() {
		padding = 1
	}
	style := t.writer.Style()
	style.Box.PaddingRight = strings.Repeat(" ", padding)
	configs := make([]table.ColumnConfig, len(t.columns))
	head := make(table.Row, len(t.columns))
	for i, c := range t.columns {
		// The pages of one list line up where the values allow it.
		configs[i] = table.ColumnConfig{Number: i + 1, WidthMin: text.LongestLineLen(c.name), WidthMax: c.width, WidthMaxEnforcer: cut}
		head[i] = c.name
	}
	t.writer.SetColumnConfigs(configs)
	if !t.headless {
		t.writer.AppendHeader(head)
	}
}

// shrink narrows the widest of the long columns until the table fits or none is wider than least.
func (t *Table) shrink(long []bool, least int, fits func() bool) {
	for !fits() {
		widest := -1
		for i, c := range t.columns {
			if long[i] && c.width > least && (widest < 0 || c.width > t.columns[widest].width) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		t.columns[widest].width--
	}
}

// breakHead wraps the column names that are wider than their cells, with one word per line.
func (t *Table) breakHead() {
	for i := range t.columns {
		c := &t.columns[i]
		if broken := strings.ReplaceAll(c.name, " ", "\n"); c.width == text.StringWidth(c.name) && broken != c.name {
			c.name = broken
			c.width = max(text.LongestLineLen(broken), c.cells)
		}
	}
}
