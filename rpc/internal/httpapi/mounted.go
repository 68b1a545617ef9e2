package httpapi

import (
	"context"
	"net/http"
	"path"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
)

// mountedStreamLife is how long a stream lasts in another HTTP server, whose Shutdown waits for
// every request. Clients reconnect.
const mountedStreamLife = 3 * time.Second

// Mounted returns the routes for another HTTP server, which authenticates its users itself. Every
// request is made with token.
//
// That server's middleware may compress and redirect, so the routes do neither. A browser adds that
// server's cookie or password to the requests of any page, so no header exempts a request from the
// cross-origin check.
func (s *Server) Mounted(token string) http.Handler {
	protection := http.NewCrossOriginProtection()
	return echo(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		if r.URL.Path == "/v1/live" || r.URL.Path == "/v1/events" {
			defer time.AfterFunc(mountedStreamLife, cancel).Stop()
		}
		r = r.Clone(ctx)
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Del("Accept-Encoding")
		switch {
		case s.cfg.Retired():
			refuse(w, raftfsm.ErrStopped)
		case protection.Check(r) != nil:
			s.deny(w, r, errCrossOrigin)
		case redirected(r.URL.EscapedPath()):
			noSuchPath(w, r)
		default:
			s.routes.ServeHTTP(w, r)
		}
	}))
}

// redirected reports whether the ServeMux of the routes might redirect a path: one that is not
// clean, or the root of a subtree.
func redirected(p string) bool { return p != path.Clean("/"+p) || p == "/v1" || p == "/dashboard" }
