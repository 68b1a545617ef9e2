package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLinkedPagesExist checks that each link refers to a page in the repository, so that renaming a page cannot break it.
func TestLinkedPagesExist(t *testing.T) {
	for _, page := range []string{Index, Filters, Servers, TLS, Tokens, Backups, Disaster} {
		path, ok := strings.CutPrefix(page, Root)
		path, _, _ = strings.Cut(path, "#")
		if !ok {
			t.Errorf("%s isn't below %s", page, Root)
		}
		if _, err := os.Stat(filepath.Join("..", "..", "docs", filepath.FromSlash(path))); err != nil {
			t.Error(err)
		}
	}
}
