package archtest

import (
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPackageCommentsNameTheirAudience checks that the comment of each importable package agrees with docs/reference/go-packages.md.
func TestPackageCommentsNameTheirAudience(t *testing.T) {
	root := filepath.Join("..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "go-packages.md"))
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)`").FindAllStringSubmatch(string(page), -1) {
		listed[row[1]] = true
	}
	paths, err := exec.Command("go", "list", "-C", root, "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for path := range strings.FieldsSeq(string(paths)) {
		if strings.Contains(path, "/internal/") || strings.Contains(path, "/examples/") || strings.Contains(path, "/node_modules/") {
			continue
		}
		dir, want := filepath.Clean("."+strings.TrimPrefix(path, module)), "This package is not for applications"
		if listed[dir] {
			want = "This package is for applications"
		}
		delete(listed, dir)
		if !strings.Contains(packageComment(t, filepath.Join(root, dir)), want) {
			t.Errorf("the comment of %s lacks %q", path, want)
		}
	}
	if len(listed) > 0 {
		t.Errorf("the page lists packages that do not exist: %v", listed)
	}
}

func packageComment(t *testing.T, dir string) (comment string) {
	t.Helper()
	p, err := build.ImportDir(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		comment += file.Doc.Text()
	}
	return comment
}
