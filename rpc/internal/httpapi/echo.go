package httpapi

import "net/http"

const echoHeader = "Rowlock-Echo"

// echo copies a request's echoHeader to its response. HTTP/1.1 matches responses to requests only
// by their order, which fails silently if processes share a connection or a proxy confuses two.
func echo(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if value := r.Header[echoHeader]; len(value) > 0 {
			w.Header()[echoHeader] = value[:1]
		}
		next.ServeHTTP(w, r)
	})
}
