package httpapi

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// signInTimeout is how long a user has to sign in at the issuer.
const signInTimeout = 15 * time.Minute

// serveSignIn registers the routes for signing in to and out of the dashboard.
func (s *Server) serveSignIn(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/sign-in", func(w http.ResponseWriter, _ *http.Request) {
		out := struct {
			Issuer  string   `json:"issuer"` // the first of Issuers, or empty
			Issuers []string `json:"issuers"`
		}{Issuers: []string{}}
		if s.cfg.Guard.On() {
			out.Issuers = s.cfg.Issuers.SigningIn()
		}
		if len(out.Issuers) > 0 {
			out.Issuer = out.Issuers[0]
		}
		writeJSON(w, out)
	})
	mux.HandleFunc("POST /v1/sign-in", s.signInHandler(s.beginSignIn))
	mux.HandleFunc("POST /v1/session", s.signInHandler(s.openSession))
	mux.HandleFunc("DELETE /v1/session", s.signInHandler(s.closeSession))
}

// signInRequest is the body of POST /v1/sign-in and POST /v1/session.
type signInRequest struct {
	Address string `json:"address"` // the dashboard URL that the issuer redirects back to
	Issuer  string `json:"issuer"`  // for /v1/sign-in; the default is the first issuer
	Silent  bool   `json:"silent"`  // for /v1/sign-in; show no prompt
	Code    string `json:"code"`    // for /v1/session; from the issuer's redirect, like State
	State   string `json:"state"`
}

func (s *Server) beginSignIn(w http.ResponseWriter, r *http.Request, req signInRequest) (any, error) {
	attempt, err := access.NewAttempt(req.Address)
	if err != nil {
		return nil, err
	}
	address, err := s.cfg.Issuers.Begin(r.Context(), req.Issuer, attempt, req.Silent)
	if err != nil {
		return nil, err
	}
	s.setCookie(w, "sign-in", attempt.Secret, req.Address, signInTimeout)
	return map[string]string{"address": address}, nil
}

func (s *Server) openSession(w http.ResponseWriter, r *http.Request, req signInRequest) (any, error) {
	attempt, err := access.NewAttempt(req.Address)
	if err != nil {
		return nil, err
	}
	attempt.Secret = ""
	if c, err := r.Cookie(s.cookieName("sign-in")); err == nil {
		attempt.Secret = c.Value
	}
	issued, err := s.cfg.Issuers.Exchange(r.Context(), attempt, req.Code, req.State)
	if err != nil {
		return nil, err
	}
	// The leader creates the session. It authenticates the issuer's token as it would for any
	// request.
	ctx := issued.Context(r.Context())
	session, err := pb.NewAccessServiceClient(s.gateway).SignIn(ctx, &pb.SignInRequest{})
	if err != nil {
		return nil, err
	}
	s.setCookie(w, "sign-in", "", req.Address, 0)
	s.setCookie(w, "session", session.GetSecret(), req.Address, session.GetExpiresAt().AsTime().Sub(s.cfg.Now()))
	return map[string]string{"name": session.GetName()}, nil
}

func (s *Server) closeSession(w http.ResponseWriter, r *http.Request, req signInRequest) (any, error) {
	_, err := pb.NewAccessServiceClient(s.gateway).SignOut(access.Pass(r), &pb.SignOutRequest{})
	if req.Address != "" {
		s.setCookie(w, "session", "", req.Address, 0)
	}
	return map[string]string{}, err
}

// cookieName returns a cookie name that is specific to this cluster, because browsers share cookies
// between the ports of a host.
func (s *Server) cookieName(what string) string {
	sum := sha256.Sum256([]byte(s.cfg.Node.Status().ClusterID))
	return "rowlock-" + what + "-" + hex.EncodeToString(sum[:4])
}

// setCookie sets a cookie that is scoped to the dashboard's path, hidden from scripts, and not sent
// with cross-site requests. An empty value or a lifetime under a second deletes the cookie.
func (s *Server) setCookie(w http.ResponseWriter, what, value, address string, life time.Duration) {
	at, err := url.Parse(address)
	if err != nil { // an invalid address has no cookie to set
		return
	}
	below := at.EscapedPath()
	if !strings.HasSuffix(below, "/") {
		below = strings.TrimSuffix(path.Dir(below), "/") + "/"
	}
	seconds := int(life.Seconds())
	if value == "" || seconds <= 0 {
		seconds = -1
	}
	http.SetCookie(w, &http.Cookie{
		Name: s.cookieName(what), Value: value, Path: below, MaxAge: seconds, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: at.Scheme == "https",
	})
}

var errCrossOrigin = fault.New(codes.PermissionDenied, "cross_origin",
	"cross-origin request refused: open the dashboard directly; a proxy without TLS must forward the Host header")

// fromBrowsers rejects cross-origin requests from browsers, and converts a session cookie to an
// Authorization header.
func (s *Server) fromBrowsers(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		shown := r.Header.Get("Authorization") != ""
		byCookie := false
		if !shown && r.Header.Get("Cookie") != "" {
			if c, err := r.Cookie(s.cookieName("session")); err == nil && c.Value != "" {
				r.Header.Set("Authorization", "Bearer "+c.Value)
				byCookie = true
			}
		}
		// Without Sec-Fetch-Site, the check compares Origin with Host, which proxies often rewrite.
		// That fallback is therefore applied only to requests with a session cookie.
		if !shown && (byCookie || r.Header.Get("Sec-Fetch-Site") != "") {
			if err := protection.Check(r); err != nil {
				s.deny(w, r, errCrossOrigin)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// signInHandler returns a handler that decodes a signInRequest, calls do, and writes its result as
// JSON.
func (s *Server) signInHandler(do func(http.ResponseWriter, *http.Request, signInRequest) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req signInRequest
		err := s.readJSON(w, r, MaxHeader, false, &req)
		if err == nil {
			var out any
			if out, err = do(w, r, req); err == nil {
				writeJSON(w, out)
				return
			}
		}
		refuse(w, err)
	}
}

func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil { // unreachable, because the values contain only strings
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	writeBody(w, append(body, '\n'))
}
