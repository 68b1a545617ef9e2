package access_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestIssuerTokensAreVerified checks that a valid token from an external issuer, such as Kubernetes, is accepted, and that tokens with the
// wrong subject, audience, expiry or signature are rejected.
func TestIssuerTokensAreVerified(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var issuer *httptest.Server
	issuer = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer pod" {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		response := any(map[string]any{
			"issuer": issuer.URL, "jwks_uri": issuer.URL + "/keys", "id_token_signing_alg_values_supported": []string{"ES256"},
		})
		if r.URL.Path == "/keys" {
			response = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "1", Algorithm: "ES256", Use: "sig"}}}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response)
	}))
	t.Cleanup(issuer.Close)
	dir := t.TempDir()
	ca, pod := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "pod")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(pod, []byte("pod\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	simulate(t, func(t *testing.T) {
		c := start(t, func(config *rpc.Config) {
			config.Issuers = access.Issuers{{IssuerConfig: access.IssuerConfig{URL: issuer.URL, Audience: "rowlock", CA: ca, TokenFile: pod}}}
		})
		const worker = "system:serviceaccount:shop:worker"
		tokens := pb.NewAccessServiceClient(c.conn)
		made, err := tokens.CreateToken(c.as(c.root), &pb.CreateTokenRequest{Name: "shop", Subject: worker, Grants: []*pb.Grant{{Role: "reader", Queues: []string{"shop.*"}}}})
		if err != nil || made.GetSecret() != "" {
			t.Fatal(made, err)
		}
		issue := func(by any, subject, audience string, ends time.Duration) string {
			signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: by, KeyID: "1"}}, nil)
			if err != nil {
				t.Fatal(err)
			}
			token, err := jwt.Signed(signer).Claims(jwt.Claims{
				Issuer: issuer.URL, Subject: subject, Audience: jwt.Audience{audience}, Expiry: jwt.NewNumericDate(time.Now().Add(ends)),
			}).Serialize()
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		forger, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		good := issue(key, worker, "rowlock", time.Hour)
		for name, test := range map[string]struct {
			token string
			want  codes.Code
		}{
			"good":             {good, codes.OK},
			"good, again":      {good, codes.OK},
			"somebody else's":  {issue(key, "system:serviceaccount:other:worker", "rowlock", time.Hour), codes.Unauthenticated},
			"for another":      {issue(key, worker, "vault", time.Hour), codes.Unauthenticated},
			"ended":            {issue(key, worker, "rowlock", -time.Hour), codes.Unauthenticated},
			"forged":           {issue(forger, worker, "rowlock", time.Hour), codes.Unauthenticated},
			"without a signer": {good[:strings.LastIndexByte(good, '.')+1], codes.Unauthenticated},
		} {
			for range 2 {
				me, err := tokens.WhoAmI(c.as(test.token), &pb.WhoAmIRequest{})
				if status.Code(err) != test.want || (err == nil && me.GetName() != "shop") {
					t.Errorf("%s: %v, %v, want %s", name, me, err, test.want)
				}
			}
		}
		// The token has the grants of its record, and loses them when the record is revoked.
		if _, err := pb.NewQueueServiceClient(c.conn).GetQueue(c.as(good), &pb.GetQueueRequest{Name: "billing"}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a foreign queue: %v, want PermissionDenied", err)
		}
		watch, err := pb.NewWatchServiceClient(c.conn).Watch(c.as(good), &pb.WatchRequest{Queue: "shop.a"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tokens.RevokeToken(c.as(c.root), &pb.RevokeTokenRequest{Name: "shop"}); err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, err = watch.Recv()
		}
		if status.Code(err) != codes.Unauthenticated {
			t.Errorf("its stream ended with %v, want Unauthenticated", err)
		}
		if _, err := tokens.WhoAmI(c.as(good), &pb.WhoAmIRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("after that: %v, want Unauthenticated", err)
		}
	})
}
