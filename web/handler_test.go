package web

import (
	"bytes"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"
)

// maxCompressedSize limits the total compressed size of the files, in bytes.
const maxCompressedSize = 250_000

func get(t *testing.T, h http.Handler, target string, header http.Header) *http.Response {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, target, nil)
	r.Header = header
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func TestHandler(t *testing.T) {
	h, err := Handler()
	if err != nil {
		t.Fatal(err)
	}
	page := get(t, h, "/", nil)
	body, err := io.ReadAll(page.Body)
	if err != nil {
		t.Fatal(err)
	}
	if page.StatusCode != http.StatusOK || !bytes.Contains(body, []byte("<title>Rowlock</title>")) {
		t.Fatalf("status %d: %s", page.StatusCode, body)
	}
	csp := page.Header.Get("Content-Security-Policy")
	if !strings.HasPrefix(csp, "default-src 'none';") || strings.Contains(csp, "unsafe") {
		t.Errorf("the policy is %q", csp)
	}
	if inline := regexp.MustCompile(`<script[^>]*>[^<]|<style|\sstyle=|\son\w+=`).Find(body); inline != nil {
		t.Errorf("the policy doesn't let %q run", inline)
	}
	files := regexp.MustCompile(`(?:src|href)="([^"]+)"`).FindAllSubmatch(body, -1)
	if len(files) < 3 {
		t.Fatalf("the page names %d files", len(files))
	}
	for _, f := range files {
		name, relative := strings.CutPrefix(string(f[1]), "./")
		if !relative {
			t.Errorf("%s isn't found under a prefix", f[1])
		}
		r := get(t, h, "/"+name, http.Header{"Accept-Encoding": {"gzip"}})
		if r.StatusCode != http.StatusOK || r.Header.Get("Content-Encoding") != "gzip" || !strings.Contains(r.Header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s: status %d, %v", name, r.StatusCode, r.Header)
		}
	}
	if again := get(t, h, "/", http.Header{"If-None-Match": {page.Header.Get("ETag")}}); again.StatusCode != http.StatusNotModified {
		t.Errorf("an unchanged page is sent again: status %d", again.StatusCode)
	}
	if other := get(t, h, "/dashboard/other.js", nil); other.StatusCode != http.StatusNotFound {
		t.Errorf("a file that isn't there: status %d", other.StatusCode)
	}
}

func TestFilesAreSmall(t *testing.T) {
	total := 0
	err := fs.WalkDir(dist, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(dist, name)
		if err != nil {
			return err
		}
		if path.Ext(name) == ".map" || bytes.Contains(content, []byte("sourceMappingURL")) {
			t.Errorf("%s is or has a source map", name)
		}
		total += len(compress(content))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if total > maxCompressedSize {
		t.Errorf("the files take %d bytes, of %d", total, maxCompressedSize)
	}
}
