package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Output is the destination and format of a command's results.
type Output struct {
	w      io.Writer
	format render.Format
}

// OutputFlag registers --output (-o).
func (p *Program) OutputFlag(cmd *cobra.Command) *Output {
	out := &Output{w: p.Stdout, format: render.People}
	cmd.Flags().VarP(&out.format, "output", "o", "output format")
	Settings(cmd.Flags(), "output")
	return out
}

// Print writes value in the selected machine-readable format, or else calls table and writes the
// table.
func (o *Output) Print(value any, table func(*render.Table)) error {
	if o.format != render.People {
		return render.Write(o.w, o.format, value)
	}
	var t render.Table
	table(&t)
	return t.Write(o.w)
}

// NewList returns a list that is written to o page by page.
func NewList[T any](o *Output, table func(*render.Table, []T)) *render.List[T] {
	return render.NewList(o.w, o.format, table)
}

// PrintList writes a complete list. If the list is empty, table output shows the message none.
func PrintList[T any](o *Output, table func(*render.Table, []T), items []T, none string) error {
	list := NewList(o, table)
	if err := list.Page(items); err != nil {
		return err
	}
	return list.Close(none)
}

// Line writes value as one line of a machine-readable stream.
func (o *Output) Line(value any) error { return render.Line(o.w, o.format, value) }

// To returns an Output with the same format that writes to w.
func (o *Output) To(w io.Writer) *Output { return &Output{w: w, format: o.format} }

// Format returns the selected format.
func (o *Output) Format() render.Format { return o.format }

// People reports whether the format is the human-readable table.
func (o *Output) People() bool { return o.format == render.People }

// Lag reports on stderr how far a stale read may lag behind the leader. It does nothing if l is nil.
func (p *Program) Lag(l *rowlockv1.Lag) {
	switch {
	case l == nil:
	case l.GetSeconds() < 0:
		fmt.Fprintln(p.Stderr, "Stale: the responding member has no known leader yet.")
	default:
		heard := time.Duration(l.GetSeconds() * float64(time.Second)).Round(time.Millisecond)
		fmt.Fprintf(p.Stderr, "Stale: at least %s behind; "+
			"the leader last contacted the responding member %s ago.\n", render.Count(l.GetEntries(), "log entry"), heard)
	}
}

// count is the machine-readable output of PrintCount.
type count struct {
	Tasks int `json:"tasks"`
}

// PrintCount prints the number of tasks that an operation affected. word is a past participle, such
// as "deleted".
func (p *Program) PrintCount(out *Output, word string, n int) error {
	return out.Print(count{Tasks: n}, func(t *render.Table) {
		noun := "tasks "
		if n == 1 {
			noun = "task "
		}
		t.Row(n, noun+word)
	})
}
