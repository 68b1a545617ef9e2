package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
)

// Hosts are the names under which browsers and proxies may reach a server that requires no
// credentials.
type Hosts struct {
	all     bool
	allowed []url.URL // without a port, an entry matches every port
}

// ParseHosts parses entries of the form HOST or HOST:PORT. The entry "*" allows every host.
func ParseHosts(entries []string) (Hosts, error) {
	var h Hosts
	for _, entry := range entries {
		entry = strings.TrimSpace(entry)
		if entry == "*" {
			h.all = true
			continue
		}
		u, err := url.Parse("http://" + entry)
		if err != nil || u.Host != entry || u.Hostname() == "" || strings.ContainsAny(entry, "*,") {
			return Hosts{}, fmt.Errorf("%q is not a host: use HOST, HOST:PORT or *, such as rowlock.example.org", entry)
		}
		h.allowed = append(h.allowed, *u)
	}
	return h, nil
}

func hostname(u *url.URL) string { return strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")) }

// allowsHost reports whether a Host header is safe from DNS rebinding by a foreign page. Ports are
// ignored, because tunnels and proxies change them.
func (h Hosts) allowsHost(host string, own []string) bool {
	name := hostname(&url.URL{Host: host})
	if _, err := netip.ParseAddr(name); err == nil || name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	return slices.ContainsFunc(own, func(o string) bool { return hostname(&url.URL{Host: o}) == name }) ||
		slices.ContainsFunc(h.allowed, func(u url.URL) bool { return hostname(&u) == name })
}

// allowsOrigin reports whether a request with an allowed Host comes from a program or from one of
// the server's own pages.
func (h Hosts) allowsOrigin(r *http.Request) bool {
	header := r.Header.Get("Origin")
	if header == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" { // pages cannot set either header
		return true
	}
	origin, err := url.Parse(header)
	if err != nil || origin.Host == "" {
		return false
	}
	port := cmp.Or(origin.Port(), map[string]string{"http": "80", "https": "443"}[origin.Scheme])
	return strings.EqualFold(origin.Host, r.Host) || slices.ContainsFunc(h.allowed, func(u url.URL) bool {
		return hostname(&u) == hostname(origin) && (u.Port() == "" || u.Port() == port)
	})
}

// checkHosts keeps web pages from using a server whose only protection is that it listens on
// loopback. On other addresses the server's names are unknown, so the check applies only if some
// are configured.
func (s *Server) checkHosts(next http.Handler) http.Handler {
	h := s.cfg.AllowedHosts
	if s.cfg.RequiresCredentials || h.all || (!s.cfg.Loopback && len(h.allowed) == 0) {
		return next
	}
	remedy := "if it is the address of your proxy, add its host name to --http-allowed-hosts"
	if s.cfg.Reword != nil {
		remedy = s.cfg.Reword(remedy)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case isProbe(r):
			next.ServeHTTP(w, r)
		case r.TLS == nil && !h.allowsHost(r.Host, s.cfg.OwnHosts): // with TLS, the browser has checked the name against the certificate
			s.deny(w, r, fault.New(codes.PermissionDenied, "cross_origin", "host %q is not allowed: %s", message.Clip(r.Host), remedy))
		case !h.allowsOrigin(r):
			origin := message.Clip(r.Header.Get("Origin"))
			s.deny(w, r, fault.New(codes.PermissionDenied, "cross_origin", "origin %q is not allowed: %s", origin, remedy))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func isProbe(r *http.Request) bool {
	return r.Method == http.MethodGet && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz")
}

// deny rejects a request and records the denial.
func (s *Server) deny(w http.ResponseWriter, r *http.Request, err error) {
	s.cfg.Guard.DeniedHTTP(r, err)
	refuse(w, err)
}
