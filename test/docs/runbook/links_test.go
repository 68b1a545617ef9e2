//go:build system

package runbook

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/manual"
)

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	address = regexp.MustCompile(regexp.QuoteMeta(manual.Root) + `[\w./#-]+\w`)
	heading = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	fenced  = regexp.MustCompile("(?ms)^```.*?^```$")
	markup  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// resolve checks that a link's file exists, and that it has the heading that the link's anchor names.
func resolve(t *testing.T, target string) error {
	t.Helper()
	file, anchor, anchored := strings.Cut(target, "#")
	if _, err := os.Stat(file); err != nil || !anchored {
		return err
	}
	for _, h := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(read(t, file), ""), -1) {
		if strings.ReplaceAll(markup.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor {
			return nil
		}
	}
	return fmt.Errorf("%s has no heading #%s", file, anchor)
}

// TestLinks checks that the links in pages, source files and alerts lead to existing files and headings.
func TestLinks(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	skipped := []string{"build", "node_modules", "patches", "testdata"}
	links := 0
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name := entry.Name(); entry.IsDir() && (strings.HasPrefix(name, ".") && name != ".." || slices.Contains(skipped, name)) {
			return filepath.SkipDir
		}
		var targets []string
		switch filepath.Ext(path) {
		case ".md":
			for _, match := range link.FindAllStringSubmatch(fenced.ReplaceAllString(read(t, path), ""), -1) {
				switch target := match[1]; {
				case strings.HasPrefix(target, "#"):
					targets = append(targets, path+target)
				case !strings.Contains(target, "://"):
					targets = append(targets, filepath.Join(filepath.Dir(path), target))
				}
			}
			fallthrough
		case ".go", ".yaml", ".tpl", ".json":
			for _, target := range address.FindAllString(read(t, path), -1) {
				targets = append(targets, filepath.Join(root, "docs", strings.TrimPrefix(target, manual.Root)))
			}
		}
		for _, target := range targets {
			links++
			if err := resolve(t, target); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		return nil
	})
	if err != nil || links < 100 {
		t.Errorf("%d links, %v", links, err)
	}
}
