package gateway

import (
	"net/http"
	"strings"
	"sync"

	"github.com/rowlock/rowlock/rpc/internal/routetable"
)

// verbs are the routes that end with a verb, such as "POST tasks/*/complete" for POST
// /v1/tasks/{task_id}:complete.
var verbs = sync.OnceValue(func() map[string]bool {
	found := map[string]bool{}
	for _, route := range routetable.All {
		noun, verb, ends := strings.Cut(strings.TrimPrefix(route.Path, prefix), ":")
		if !ends {
			continue
		}
		if collection, _, one := strings.Cut(noun, "/"); one {
			noun = collection + "/*"
		}
		found[route.HTTPMethod+" "+noun+"/"+verb] = true
	}
	return found
})

const prefix = "/v1/"

// Slashes accepts a slash instead of the colon before a verb, as in POST /v1/tasks/ID/complete,
// because users often guess that form.
func Slashes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, found := strings.CutPrefix(r.URL.Path, prefix)
		parts := strings.Split(path, "/")
		last := len(parts) - 1
		shape := r.Method + " " + parts[0] + "/" + parts[last]
		if last == 2 {
			shape = r.Method + " " + parts[0] + "/*/" + parts[last]
		}
		if found && (last == 1 || last == 2) && verbs()[shape] {
			url := *r.URL
			url.Path = prefix + strings.Join(parts[:last], "/") + ":" + parts[last]
			url.RawPath = ""
			r = r.WithContext(r.Context())
			r.URL = &url
		}
		next.ServeHTTP(w, r)
	})
}
