package access_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/access/oidctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// oidcCluster is a cluster that trusts some issuers.
type oidcCluster struct {
	*cluster
	tokens pb.AccessServiceClient
}

// issuerOf returns the configuration of a provider. A provider uses a real socket, so a test must start it outside its bubble.
func issuerOf(p *oidctest.Provider) *access.Issuer {
	return &access.Issuer{IssuerConfig: access.IssuerConfig{URL: p.URL, Audience: "rowlock", CA: p.CA}}
}

func startOIDC(t *testing.T, issuers ...*access.Issuer) *oidcCluster {
	t.Helper()
	c := start(t, func(config *rpc.Config) { config.Issuers = issuers })
	return &oidcCluster{c, pb.NewAccessServiceClient(c.conn)}
}

// grantReader creates a record that can read the queue of the same name.
func (c *oidcCluster) grantReader(req *pb.CreateTokenRequest) {
	c.t.Helper()
	req.Grants = []*pb.Grant{{Role: "reader", Queues: []string{req.GetName()}}}
	must[*pb.CreateTokenResponse](c.t)(c.tokens.CreateToken(c.as(c.root), req))
}

func (c *oidcCluster) signIn(token string) string {
	c.t.Helper()
	session, err := c.tokens.SignIn(c.as(token), &pb.SignInRequest{})
	if err != nil {
		c.t.Errorf("sign-in: %v", err)
	}
	return session.GetSecret()
}

// expect checks the name and queues of a token's caller, or the status code if it is rejected.
func (c *oidcCluster) expect(token, want string) {
	c.t.Helper()
	me, err := c.tokens.WhoAmI(c.as(token), &pb.WhoAmIRequest{})
	got := me.GetName()
	for _, grant := range me.GetGrants() {
		got += " " + strings.Join(grant.GetQueues(), " ")
	}
	if err != nil {
		got = status.Code(err).String()
	}
	if got != want {
		c.t.Errorf("got %q (%v), want %q", got, err, want)
	}
}

func memberOf(p *oidctest.Provider, subject string, groups ...string) string {
	return p.IssueClaims(subject, "rowlock", map[string]any{"groups": groups})
}

func TestGroupGrants(t *testing.T) {
	first, second := oidctest.Start(t, "", ""), oidctest.Start(t, "", "")
	nested := issuerOf(second)
	nested.GroupsClaim = "kubernetes.io.namespace"
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(first), nested)
		c.grantReader(&pb.CreateTokenRequest{Name: "ada", Subject: "1"})
		c.grantReader(&pb.CreateTokenRequest{Name: "billing", Group: "billing"})
		c.grantReader(&pb.CreateTokenRequest{Name: "mail", Group: first.URL + "#mail"})
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Group: second.URL + "#shop"})
		pod := func(namespace string) string {
			return second.IssueClaims("1", "rowlock", map[string]any{"kubernetes.io": map[string]any{"namespace": namespace}})
		}
		for token, want := range map[string]string{
			memberOf(first, "1", "mail"):                        "ada ada mail",
			memberOf(first, "2", "mail", "billing", "mail", ""): "oidc:2 billing mail",
			pod("shop"): "oidc:" + second.URL + "#1 shop",
		} {
			c.expect(token, want)
			c.expect(c.signIn(token), want)
		}
		for _, token := range []string{
			memberOf(first, "billing"), memberOf(first, "2", "1", "shop", second.URL+"#shop"), memberOf(first, "", "mail"), pod("billing"),
		} {
			c.expect(token, "Unauthenticated")
		}

		session := c.signIn(memberOf(first, "2", "billing", "mail"))
		if _, err := c.tokens.SignIn(c.as(session), &pb.SignInRequest{}); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a session extended itself: %v, want FailedPrecondition", err)
		}
		must[*pb.SignOutResponse](t)(c.tokens.SignOut(c.as(session), &pb.SignOutRequest{}))
		c.expect(session, "Unauthenticated")

		overage := first.IssueClaims("3", "rowlock", map[string]any{
			"_claim_names": map[string]any{"groups": "src1"}, "_claim_sources": map[string]any{"src1": map[string]any{"endpoint": first.URL}},
		})
		if _, err := c.tokens.WhoAmI(c.as(overage), &pb.WhoAmIRequest{}); !strings.Contains(fmt.Sprint(err), "left the groups out") {
			t.Errorf("a token with a groups overage claim: %v", err)
		}
	})
}

func TestSessionsEndWithTheirGrants(t *testing.T) {
	p := oidctest.Start(t, "", "")
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(p))
		c.grantReader(&pb.CreateTokenRequest{Name: "staff", Group: "staff"})
		for how, end := range map[string]func(name string){
			"rotated": func(name string) {
				req := &pb.RotateTokenRequest{Name: name, OverlapSeconds: proto.Float64(0)}
				must[*pb.RotateTokenResponse](t)(c.tokens.RotateToken(c.as(c.root), req))
			},
			"revoked": func(name string) {
				must[*pb.RevokeTokenResponse](t)(c.tokens.RevokeToken(c.as(c.root), &pb.RevokeTokenRequest{Name: name}))
			},
			"expired": func(string) { time.Sleep(10 * time.Second) },
		} {
			ttl := 3600.0
			if how == "expired" {
				ttl = 10
			}
			for token, req := range map[string]*pb.CreateTokenRequest{
				memberOf(p, how):               {Name: how + "-subject", Subject: how, TtlSeconds: ttl},
				memberOf(p, "1", "staff", how): {Name: how + "-group", Group: how, TtlSeconds: ttl},
			} {
				c.grantReader(req)
				session := c.signIn(token)
				watch, err := pb.NewWatchServiceClient(c.conn).Watch(c.as(session), &pb.WatchRequest{Queue: req.GetName()})
				if err != nil {
					t.Fatal(err)
				}
				must[*pb.WatchResponse](t)(watch.Recv())
				end(req.GetName())
				c.expect(session, "Unauthenticated")
				if how != "rotated" && req.GetSubject() != "" {
					c.expect(token, "Unauthenticated")
				}
				for err == nil {
					_, err = watch.Recv()
				}
				if status.Code(err) != codes.Unauthenticated {
					t.Errorf("%s: the stream ended with %v, want Unauthenticated", req.GetName(), err)
				}
			}
		}
	})
}

func TestSessionLimitsNeverBlockSignIn(t *testing.T) {
	p := oidctest.Start(t, "", "")
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(p))
		c.grantReader(&pb.CreateTokenRequest{Name: "staff", Group: "staff"})
		other, oldest := c.signIn(memberOf(p, "other", "staff")), c.signIn(memberOf(p, "busy", "staff"))
		for range 20 {
			c.signIn(memberOf(p, "busy", "staff"))
		}
		c.expect(oldest, "Unauthenticated")
		c.expect(other, "oidc:other staff")

		var users sync.WaitGroup
		for i := range 40 { // long subjects fill the record quickly
			users.Go(func() { c.signIn(memberOf(p, fmt.Sprintf("%02000d", i), "staff")) })
		}
		users.Wait()
		c.expect(other, "Unauthenticated")
		c.expect(c.signIn(memberOf(p, "other", "staff")), "oidc:other staff")
	})
}

// TestKeysOnAnotherHost serves the keys as kube-apiserver does, and as a public bucket does.
func TestKeysOnAnotherHost(t *testing.T) {
	for name, required := range map[string]string{"protected": "Bearer pod", "public": ""} {
		t.Run(name, func(t *testing.T) {
			p := oidctest.Start(t, "", "")
			proxy := httputil.NewSingleHostReverseProxy(must[*url.URL](t)(url.Parse(p.URL)))
			proxy.Transport = p.Client().Transport
			var down atomic.Bool
			keys := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case down.Load():
					w.WriteHeader(http.StatusBadGateway)
				case r.Header.Get("Authorization") != required:
					w.WriteHeader(http.StatusForbidden)
				default:
					proxy.ServeHTTP(w, r)
				}
			}))
			t.Cleanup(keys.Close)
			p.MoveKeys(keys.URL + "/keys")
			issuer := issuerOf(p)
			issuer.TokenFile = filepath.Join(t.TempDir(), "token")
			if err := os.WriteFile(issuer.TokenFile, []byte("pod\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			simulate(t, func(t *testing.T) {
				c := startOIDC(t, issuer)
				c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
				down.Store(true)
				c.expect(memberOf(p, "worker"), "Unavailable")
				down.Store(false)
				c.expect(memberOf(p, "worker"), "shop shop")
				down.Store(true)
				c.expect(memberOf(p, "worker"), "shop shop") // the keys are cached
			})
		})
	}
}

func TestUnreachableIssuerIsUnavailable(t *testing.T) {
	p := oidctest.Start(t, "", "")
	p.GoAway(true)
	simulate(t, func(t *testing.T) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		issuer := issuerOf(p)
		issuer.LogTo(slog.New(slog.NewTextHandler(log, nil)))
		startOIDC(t, issuer).expect(memberOf(p, "worker"), "Unavailable")
		if text, err := os.ReadFile(log.Name()); !strings.Contains(string(text), p.URL) {
			t.Errorf("the outage is not in the log: %q, %v", text, err)
		}
	})
}
