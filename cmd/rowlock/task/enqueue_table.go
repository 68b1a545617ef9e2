package task

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/table"
	"github.com/rowlock/rowlock/internal/taskfile"
)

// tableFlags configure how --from-file reads CSV and TSV. Setting any of them marks the file as a
// table.
type tableFlags struct {
	delimiter  string
	headerLine int
	encoding   string
	fields     map[string]string
}

func (t *tableFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&t.delimiter, "csv-delimiter", "", "delimiter of a CSV file: one character, or tab (default: that of the header)")
	flags.IntVar(&t.headerLine, "csv-header-line", 0, "line of a CSV file that has the column names (default: the first below any title)")
	flags.StringVar(&t.encoding, "csv-encoding", "", "encoding of a CSV file, such as windows-1252 (default: UTF-8 or UTF-16)")
	cli.PairsVar(flags, &t.fields, "csv-field", "set a task field from a CSV column, as field=column, such as unique_key=email")
}

// given returns the name of one of the flags that is set, or "".
func (*tableFlags) given(flags *pflag.FlagSet) string {
	names := []string{"csv-delimiter", "csv-header-line", "csv-encoding", "csv-field"}
	if i := slices.IndexFunc(names, flags.Changed); i >= 0 {
		return names[i]
	}
	return ""
}

// configure sets file to be read as a table if a table flag is set or the content looks like a table.
func (t *tableFlags) configure(p *cli.Program, flags *pflag.FlagSet, file *taskfile.File) error {
	if t.given(flags) == "" {
		if is, err := file.LooksLikeTable(); err != nil {
			return cli.Usagef("--from-file: %s", err)
		} else if !is {
			return nil
		}
	}
	if flags.Changed("payload") {
		return cli.Usagef("--payload cannot be used with a CSV file: each row is a payload")
	}
	options, err := t.options(flags)
	if err != nil {
		return err
	}
	config := &taskfile.Table{Options: options, Fields: t.fields}
	config.Found = func(r *table.Reader) {
		config.Found = nil // a large file is read twice
		fmt.Fprintf(p.Stderr, "Reading CSV with the delimiter %q and the header on line %d: %.40q.\n", r.Delimiter, r.HeaderLine, r.Columns)
	}
	file.ReadAsTable(config)
	return nil
}

func (t *tableFlags) options(flags *pflag.FlagSet) (options table.Options, err error) {
	switch d := t.delimiter; {
	case !flags.Changed("csv-delimiter"):
	case strings.EqualFold(d, "tab"), d == `\t`, d == "\t":
		options.Delimiter = '\t'
	case len(d) == 1 && d[0] > ' ' && d[0] <= '~' && d != `"`:
		options.Delimiter = d[0]
	default:
		return options, cli.Usagef("--csv-delimiter %q: want one character, such as ';', or tab", d)
	}
	options.HeaderLine = t.headerLine
	if flags.Changed("csv-header-line") && t.headerLine < 1 {
		return options, cli.Usagef("--csv-header-line %d: want 1 or more", t.headerLine)
	}
	if flags.Changed("csv-encoding") {
		if options.Encoding, err = htmlindex.Get(input.Trim(t.encoding)); err != nil {
			return options, cli.Usagef("--csv-encoding %q: want a name such as windows-1252, shift_jis or utf-16le", t.encoding)
		}
		if name, _ := htmlindex.Name(options.Encoding); name == "utf-8" {
			options.Encoding = nil // a decoder would replace invalid bytes instead of reporting them
		}
	}
	for field := range t.fields {
		if strings.HasPrefix(field, "payload") {
			return options, cli.Usagef("--csv-field %s: the payload is always the whole row", field)
		}
	}
	return options, nil
}

// tableAdvice returns a hint to append to an error in a table, or "" if there is none.
func tableAdvice(err error) string {
	switch {
	case errors.Is(err, table.ErrDelimiter):
		return " (set --csv-delimiter)"
	case errors.Is(err, table.ErrTitle):
		return " (set --csv-header-line)"
	case errors.Is(err, table.ErrHeader):
		return " (add a header line that gives each CSV column a unique name, or set --csv-header-line if the header is further down)"
	case errors.Is(err, table.ErrWidth):
		return " (quote values that contain the delimiter, or set --csv-delimiter or --csv-header-line)"
	case errors.Is(err, table.ErrTotals), errors.Is(err, table.ErrUnits), errors.Is(err, table.ErrNote):
		return " (delete it, or set --csv-header-line to enqueue every row below that line)"
	case errors.Is(err, table.ErrEncoding):
		return " (or set --csv-encoding)"
	}
	return ""
}
