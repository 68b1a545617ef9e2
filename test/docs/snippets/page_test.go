package snippets

import (
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

var update = flag.Bool("update", false, "copy the examples into the pages")

const root = "../../.."

func TestPages(t *testing.T) {
	files := os.DirFS(root)
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md", "sdk/*/README.md", "sdk/*/docs/*.md"} {
		pages, err := fs.Glob(files, pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		for _, page := range pages {
			if !strings.HasPrefix(page, "docs/adr/") {
				t.Run(page, func(t *testing.T) { checkPage(t, files, page) })
			}
		}
	}
}

func checkPage(t *testing.T, files fs.FS, page string) {
	text, err := fs.ReadFile(files, page)
	if err != nil {
		t.Fatal(err)
	}
	want, err := Fill(files, string(text))
	if err != nil {
		t.Error(err)
	}
	if want == string(text) {
		return
	}
	if !*update {
		t.Fatal("an example differs from its source: make generate")
	}
	if err := os.WriteFile(filepath.Join(root, page), []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestExampleShowsTheImportsThatItUses(t *testing.T) {
	for _, c := range []struct{ file, imports, code, want string }{
		{"a.go", "import (\n\t\"math/rand/v2\"\n\t\"os\"\n\t\"time\"\n\n\tpb \"a.b/c\"\n)", `f(rand.N(1), pb.X, x.os.Y, "os.Z") // in time.`, "import (\n\t\"math/rand/v2\"\n\tpb \"a.b/c\"\n)"},
		{"a.go", "import (\n\t\"os\"\n\t\"a.b/c/client\"\n)", "func f(o ...client.Option)", `import "a.b/c/client"`},
		{"a.py", "import os\nimport time\nfrom a import (\n    b,\n    c as d,\n    e,\n)", `d(e, f"{os.sep}", "b")  # in time`, "import os\nfrom a import c as d, e"},
		{"a.ts", "import a from \"a\";\nimport * as b from \"b\";\nimport {\n  c,\n  type D,\n} from \"c\";", "b.c as D;", "import * as b from \"b\";\nimport { type D } from \"c\";"},
	} {
		files := fstest.MapFS{c.file: {Data: []byte(c.imports + "\n// #region r\n" + c.code + "\n// #endregion\n")}}
		start := "<!-- from: " + c.file + "#r -->\n```go\n"
		got, err := Fill(files, start+"stale\n```\n")
		if want := start + c.want + "\n\n" + c.code + "\n```\n"; got != want || err != nil {
			t.Errorf("got %q and error %v, want %q", got, err, want)
		}
	}
}

func TestBlockWithoutASourceFails(t *testing.T) {
	files := fstest.MapFS{"a.py": {Data: []byte("x\n")}, "open.py": {Data: []byte("# region r\n")}}
	for marker, want := range map[string]string{
		"":                         "no test runs this block",
		"<!-- from: a.py#r -->":    "there is no region r",
		"<!-- from: open.py#r -->": "has no end",
		"<!-- run by: b.py -->":    "does not exist",
	} {
		page := "<!-- from: a.py -->\n```python\nx\n```\n" + marker + "\n```python\ny\n```\n"
		got, err := Fill(files, page)
		if got != page || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q and error %v, want an unchanged page and %q", marker, got, err, want)
		}
	}
}

func TestRegionsRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var file strings.Builder
		parts := map[string][]string{}
		for i := range 1 + random.IntN(6) {
			name, indent := fmt.Sprint("r", random.IntN(3)), strings.Repeat(" ", random.IntN(9))
			head, body := fmt.Sprintf("if %d:", i), fmt.Sprintf("f(%d)", random.Int())
			for _, line := range []string{"hidden", "# region " + name, head, "  # region inner", "  " + body, "  # endregion", "# endregion"} {
				file.WriteString(indent + line + "\n")
			}
			parts[name] = append(parts[name], head+"\n  "+body)
			parts["inner"] = append(parts["inner"], body)
		}
		for name, texts := range parts {
			got, err := region(file.String(), name)
			if want := strings.Join(texts, "\n\n"); got != want || err != nil {
				t.Fatalf("region %s of\n%s\ngot %q and error %v, want %q", name, &file, got, err, want)
			}
		}
	}
}
