package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestArchitecturePageNamesExistingCode checks that the files and functions named in the tables of docs/ARCHITECTURE.md exist.
func TestArchitecturePageNamesExistingCode(t *testing.T) {
	root := filepath.Join("..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	quoted, name := regexp.MustCompile("`[^`]+`"), regexp.MustCompile(`^[A-Za-z]+$`)
	functions := 0
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(line, "|")
		if len(cells) != 4 || !strings.Contains(cells[2], ".go`") {
			continue
		}
		source := ""
		for _, text := range quoted.FindAllString(cells[2], -1) {
			text = strings.Trim(text, "`")
			if name.MatchString(text) && source != "" {
				functions++
				if !regexp.MustCompile(`(?m)^func (\([^)]+\) )?` + text + `[\[(]`).MatchString(source) {
					t.Errorf("%s: no function %s", strings.TrimSpace(cells[2]), text)
				}
				continue
			}
			source = ""
			if strings.HasSuffix(text, ".go") {
				content, err := os.ReadFile(filepath.Join(root, text))
				if err != nil {
					t.Error(err)
				}
				source = string(content)
			} else if _, err := os.Stat(filepath.Join(root, text)); err != nil {
				t.Error(err)
			}
		}
	}
	if functions < 20 {
		t.Errorf("only %d functions were looked for", functions)
	}
}
