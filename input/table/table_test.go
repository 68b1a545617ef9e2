package table_test

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/rowlock/rowlock/input/table"
)

// read returns the header, followed by the rows.
func read(text string, options table.Options) (rows [][]string, lines []int, err error) {
	r, err := table.NewReader(strings.NewReader(text), options)
	if err != nil {
		return nil, nil, err
	}
	rows, lines = [][]string{r.Columns}, []int{r.HeaderLine}
	for {
		line, values, err := r.Read()
		if errors.Is(err, io.EOF) {
			return rows, lines, nil
		}
		if err != nil {
			return nil, nil, err
		}
		rows, lines = append(rows, values), append(lines, line)
	}
}

func TestLayouts(t *testing.T) {
	for _, c := range []struct {
		text    string
		options table.Options
		want    string // expected rows, with their line numbers
	}{
		{text: "\ufeffName;Sum\r\nJörg;12,50\r\n\"M; E\";007\r\n", want: "1:Name/Sum 2:Jörg/12,50 3:M; E/007"},
		{text: "a\tb, c\n1\t2, 3\n", want: "1:a/b, c 2:1/2, 3"},
		{text: "a|b\r1|\"x\ny\"\r2|3", want: "1:a/b 2:1/x\ny 4:2/3"},
		{text: "sep=;\na,b;c\n1,2;3\n", want: "2:a,b/c 3:1,2/3"},
		{text: "Report, March\n\na;b\n1;2,5\n3;4,5\n", want: "3:a/b 4:1/2,5 5:3/4,5"},
		{text: "#TYPE System.IO.FileInfo\r\n\"Name\"\r\n\"a;b\"\r\n", want: "2:Name 3:a;b"},
		{text: "a;b, net;\"c,d,e\"\n1;2;3\n", want: "1:a/b, net/c,d,e 2:1/2/3"},
		{text: "a;b\nx;y\n\nDoe, J, K;z\nRoe, L, M;z\n", want: "1:a/b 2:x/y 4:Doe, J, K/z 5:Roe, L, M/z"},
		{text: "a,b\r\r\n1,2\r\r\n3,4\r\r\n", want: "1:a/b 2:1/2 3:3/4"},
		{"roles\nadmin;billing\n", table.Options{HeaderLine: 1}, "1:roles 2:admin;billing"},
		{"a,b\n\n1,2\n", table.Options{HeaderLine: 1}, "1:a/b 3:1/2"},
		{text: "Report,,\nExported:,today,\n,,\na,b,c\n1,,\n,,\n\n4,5,6\n", want: "4:a/b/c 5:1// 8:4/5/6"},
		{text: "One,\nTwo,\nThree,\n,\na,b\n1,2\n", want: "5:a/b 6:1/2"},
		{text: ",a,,b,\n,1,,2,\n,3,,4\n", want: "1:a/b 2:1/2 3:3/4"},
		{text: "a,b\n1,2,\n", want: "1:a/b 2:1/2"},
		{text: "a, b\n1, \"x, y\"\n2, z\n", want: "1:a/b 2:1/x, y 3:2/z"},
		{text: "a,b\n 1 ,5\" disk\n", want: "1:a/b 2: 1 /5\" disk"},
		{text: "a,b\n1,2\n\ufeffa,b\n3,4\n", want: "1:a/b 2:1/2 4:3/4"},
		{text: "name\nAda\n\"Doe, J\"\n", want: "1:name 2:Ada 3:Doe, J"},
		{text: "a,b\n", want: "1:a/b"},
		{"\"Big\" list\nname,2030\nAda,1\n", table.Options{HeaderLine: 2}, "2:name/2030 3:Ada/1"},
		{"a,b\nTotal,1\n", table.Options{HeaderLine: 1}, "1:a/b 2:Total/1"},
		{"a,b\n,kg\nx,1\n\nSee note,\n", table.Options{HeaderLine: 1}, "1:a/b 2:/kg 3:x/1 5:See note/"},
		{text: "a,b\nAda,n/a\nBo,1\nJo Doe,\n", want: "1:a/b 2:Ada/n/a 3:Bo/1 4:Jo Doe/"},
		{text: "a,b\n,x\n\nJo Doe,\nBo,y\n", want: "1:a/b 2:/x 4:Jo Doe/ 5:Bo/y"},
		{"sum\n12,50\n", table.Options{Delimiter: ';'}, "1:sum 2:12,50"},
		{"a;b\nJ\xf6rg;\x80\n", table.Options{Encoding: charmap.Windows1252}, "1:a/b 2:Jörg/€"},
		{"\ufeffa;b\nö;1\n", table.Options{Encoding: charmap.Windows1252}, "1:a/b 2:ö/1"},
	} {
		rows, lines, err := read(c.text, c.options)
		var got []string
		for i, row := range rows {
			got = append(got, fmt.Sprintf("%d:%s", lines[i], strings.Join(row, "/")))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%q: %q, %v, want %q", c.text, got, err, c.want)
		}
	}
}

func TestAmbiguousOrMalformedFilesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"a,b,a\n1,2,3\n":                                        `line 1: cannot use the header: columns 1 and 3 are both named "a"`,
		"a,,c\n1,2,3\n":                                         `line 2: cannot use the header: column 2 has the value "2", but no name on line 1`,
		"Ada,ada@example.com\nBo,b\n":                           `line 1: cannot use the header: "ada@example.com" looks like a value`,
		"sum\n12,50\n7,00\n":                                    "line 2: the row does not match the header",
		"name\nDoe, John\nRoe, Jane\n":                          "line 2: the row does not match the header",
		"roles\nadmin;billing\nx;y\n":                           "line 2: the row does not match the header: it has the delimiter ';', but line 1 has none",
		"user,\nada,admin\nbob,viewer\n":                        `line 2: cannot use the header: column 2 has the value "admin", but no name`,
		"# by Ada, today\na,b,c\n1,2,3\n":                       "line 2: the row does not match the header",
		"# Exported\nname\nAda\n":                               `line 1: cannot use the header: "# Exported" looks like a comment`,
		"name\n\nAda\nBo\n":                                     "line 1: cannot determine the header: it is either this line or, if this is a title, line 3",
		"Guests\nin May\n\nname\nAda\n":                         "line 1: cannot determine the header",
		"company\nGlobex\nInitech\n\nAcme, Inc\nFoo, Ltd\n":     "line 1: cannot determine the header",
		"Guests, May\n\na,b\nx,y\n":                             "line 1: cannot determine the header",
		"name\nAda\nBo\n\nDoe, John\n":                          "line 1: cannot determine the header",
		"name\n" + strings.Repeat("Ada\n", 10) + "\na,b\nx,y\n": "line 13: the row does not match the header",
		"a,b;c\n1,2;3\n":                                        "line 1: cannot determine the delimiter",
		"a,b\n1,2,3\n4,5,6\n":                                   "line 2: the row does not match the header",
		"a,b\n1,2\n3\n":                                         "line 3: the row does not match the header",
		"a,b\n1,2\n3,\"x\n4,5\n":                                "line 3: a quote is not closed",
		"a,b\n1,\"x\"y\n":                                       "line 2: text follows the quoted value",
		"a,b\n1,J\xf6rg\n":                                      "line 2: cannot decode the text: not UTF-8",
		"a\x00,\x00b\x00\n\x00":                                 "line 1: cannot decode the text: it contains NUL bytes",
		"a,b,c\nAda,x,1\nTotal,,1\n":                            "line 3: the last row looks like a row of totals",
		"a,b,c\n,kg,EUR\nAda,3,4\n":                             "line 2: the first row looks like a row of units",
		"a;b\nEinheit;m2\nAda;3,5\n":                            "line 2: the first row looks like a row of units",
		"a,b\n[s],-\n1e3,2\n":                                   "line 2: the first row looks like a row of units",
		"a,b\nx,y\n,\nAs of May,\n#,":                           "line 4: the row looks like a note",
		"PK\x03\x04":                                            "the file is a workbook",
		"a,b\n1,\"" + strings.Repeat("x\n", table.MaxRowBytes):  "line 2: the row is longer than",
	} {
		if _, _, err := read(text, table.Options{}); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
	}
}

// TestRoundTrip saves random tables with encoding/csv in random dialects, and reads them back without options.
func TestRoundTrip(t *testing.T) {
	pieces := []string{
		"", "007", "12345678901234567890", "1,50", "a;b", "x|y", "\t", "\n", "\r\n", `"`, " ", "é", "😀", "=1+1", "#", "sep=;",
	}
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		want := make([][]string, 2+random.IntN(8))
		width := 2 + random.IntN(4)
		for i := range want {
			for range width {
				want[i] = append(want[i], pick(pieces...)+pick(pieces...)+pick(pieces...))
			}
			want[i][random.IntN(width)] += "v" // an empty row would be skipped
		}
		for j := range width {
			want[0][j] = fmt.Sprint("column ", j)
		}
		delimiter, end := pick(",", ";", "\t", "|"), pick("\n", "\r\n", "\r")
		empty := strings.Repeat(delimiter, width-1) + end
		text := pick("", "sep="+delimiter+end) + pick("", "#TYPE Row"+end) + pick("", "Title"+end+end, "Title"+empty+empty, empty)
		for i, row := range want {
			var line bytes.Buffer
			w := csv.NewWriter(&line)
			w.Comma = rune(delimiter[0])
			if err := w.WriteAll([][]string{row}); err != nil {
				t.Fatal(err)
			}
			text += strings.TrimSuffix(line.String(), "\n") + end
			if i > 0 { // above an empty row, the header could be a title
				text += pick("", "", end, empty)
			}
		}
		saved := pick("", "\ufeff") + text
		if random.IntN(3) == 0 {
			saved, _ = unicode.UTF16(unicode.Endianness(random.IntN(2) == 0), unicode.UseBOM).NewEncoder().String(text)
		}
		if got, _, err := read(saved, table.Options{}); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: %q\ngot  %q, %v\nwant %q", seed, text, got, err, want)
		}
	}
}

// TestNoRowIsTakenForTheHeader reads files without a title, whose values are not quoted. Each is read
// as written, or rejected.
func TestNoRowIsTakenForTheHeader(t *testing.T) {
	accepted := 0
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		header := []string{"name", "roles"}[:1+random.IntN(2)]
		want := [][]string{header}
		text := pick("", "#TYPE Row\n") + strings.Join(header, ",") + pick("", ",") + "\n"
		for i := range 1 + random.IntN(6) {
			// Below an empty row, a wider row would be the header of a file with one column.
			isAfterEmpty := random.IntN(5) == 0
			row := make([]string, len(header))
			for j := range row {
				row[j] = fmt.Sprint("v", i, j)
				if !isAfterEmpty || len(header) > 1 {
					row[j] += pick("", "", ";a", ";a;b", "|a", "\ta")
				}
			}
			if isAfterEmpty {
				text += "\n"
			}
			text += strings.Join(row, ",") + "\n"
			want = append(want, row)
		}
		got, _, err := read(text, table.Options{})
		if err != nil {
			continue
		}
		accepted++
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: %q\ngot  %q\nwant %q", seed, text, got, want)
		}
	}
	if accepted < 1000 {
		t.Errorf("only %d files were accepted", accepted)
	}
}

func FuzzReader(f *testing.F) {
	f.Add("sep=;\nTitle;\n\na;b\n\"1\n\";2\r")
	f.Fuzz(func(t *testing.T, text string) {
		rows, _, _ := read(text, table.Options{})
		for _, row := range rows {
			if len(row) != len(rows[0]) {
				t.Fatalf("%q does not match the header %q", row, rows[0])
			}
		}
	})
}
