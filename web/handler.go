package web

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"html"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed dist
var dist embed.FS

// policy is the Content-Security-Policy. It allows only this server's files and no inline scripts
// or styles, so that stored text can never run as a script.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'none'; base-uri 'none'; frame-ancestors 'none'"

// file is an embedded file. Its tag and compressed form are computed on first use, so that servers
// start sooner.
type file struct {
	content    []byte
	compressed func() []byte
	tag        func() string
	kind       string
}

// Handler serves the page at / and its assets under /dashboard/.
func Handler() (http.Handler, error) {
	files := map[string]*file{}
	root, err := fs.Sub(dist, "dist")
	if err != nil {
		return nil, err
	}
	err = fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		f := &file{}
		if f.content, err = fs.ReadFile(root, name); err != nil {
			return err
		}
		f.compressed = sync.OnceValue(func() []byte { return compress(f.content) })
		f.tag = sync.OnceValue(func() string {
			sum := sha256.Sum256(f.content)
			return base64.RawURLEncoding.EncodeToString(sum[:12])
		})
		f.kind = contentTypes[path.Ext(name)]
		if f.kind == "" {
			return fmt.Errorf("web: %s: a file of an unknown kind", name)
		}
		files["/"+name] = f
		return nil
	})
	if err != nil {
		return nil, err
	}
	return handler(files), nil
}

// contentTypes maps file extensions to content types. The machine's own MIME table may have types
// for which browsers refuse to run a script.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
	".md":   "text/plain; charset=utf-8",
}

func compress(content []byte) []byte {
	var out bytes.Buffer // writes to a buffer cannot fail
	w, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	_, _ = w.Write(content)
	_ = w.Close()
	return out.Bytes()
}

type prefixKey struct{}

// WithPrefix makes the page load its files from an absolute path prefix. It is for a request whose
// address does not end in a slash, where the page's relative links would miss the last segment.
func WithPrefix(ctx context.Context, prefix string) context.Context {
	return context.WithValue(ctx, prefixKey{}, prefix)
}

type handler map[string]*file

func (files handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Path
	cache := "public, max-age=31536000, immutable" // asset names change with their content
	if name == "/" {
		name = "/index.html"
		cache = "no-cache"
	}
	f := files[name]
	if f == nil {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Type", f.kind)
	h.Set("Cache-Control", cache)
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Add("Vary", "Accept-Encoding")
	content := f.content
	tag := f.tag()
	if prefix, ok := r.Context().Value(prefixKey{}).(string); ok && name == "/index.html" {
		content = bytes.ReplaceAll(content, []byte(`="./`), []byte(`="`+html.EscapeString(prefix)+"/"))
		tag += "-prefix"
	} else if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		content = f.compressed()
		tag += "-gzip"
	}
	h.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
