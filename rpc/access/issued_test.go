package access_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/access/oidctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func expectIssued(t *testing.T, list *pb.IssuedTokens, want string) {
	t.Helper()
	got := make([]string, len(list.GetTokens()))
	for i, token := range list.GetTokens() {
		got[i] = token.GetName() + " by " + token.GetCreatedBy()
	}
	if list == nil || strings.Join(got, ", ") != want || int(list.GetTotal()) != len(got) {
		t.Errorf("still valid: %v, want %q", list, want)
	}
}

func (c *oidcCluster) revoke(token, name string) *pb.IssuedTokens {
	c.t.Helper()
	return must[*pb.RevokeTokenResponse](c.t)(c.tokens.RevokeToken(c.as(token), &pb.RevokeTokenRequest{Name: name})).GetStillValid()
}

func TestRevocationListsIssuedTokens(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startOIDC(t)
		create := func(by, fields string) string {
			return c.do(by, "CreateToken", `{%s, "grants":[{"role":"admin"}]}`, fields).at("secret")
		}
		a := create(c.root, `"name":"a"`)
		create(c.root, `"name":"unrelated"`)
		create(c.root, `"name":"rotated"`)
		c.do(a, "RotateToken", `{"name":"rotated"}`)
		create(a, `"name":"grant", "subject":"1"`)
		create(create(a, `"name":"expired", "ttl_seconds":2`), `"name":"indirect"`)
		time.Sleep(3 * time.Second)

		const want = "grant by a, rotated by a, indirect by expired"
		next := must[*pb.RotateTokenResponse](t)(c.tokens.RotateToken(c.as(a), &pb.RotateTokenRequest{Name: "a", OverlapSeconds: new(0.0)}))
		expectIssued(t, next.GetStillValid(), want)
		expectIssued(t, c.revoke(next.GetSecret(), "a"), want)
		expectIssued(t, c.revoke(c.root, "unrelated"), "")
	})
}

func TestRevocationOfAGroupGrant(t *testing.T) {
	provider := oidctest.Start(t, "", "")
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(provider))
		c.do(c.root, "CreateToken", `{"name":"admins", "group":"admins", "grants":[{"role":"admin"}]}`)
		c.grantReader(&pb.CreateTokenRequest{Name: "readers", Group: "readers"})
		user := c.signIn(memberOf(provider, "1", "admins", "readers"))
		c.do(user, "CreateToken", `{"name":"made", "grants":[{"role":"reader"}]}`)
		g, ctx := c.runningGuard(user)
		var credential string
		must[any](t)(g.Unary(access.Clients, pb.AccessService_WhoAmI_FullMethodName, func(ctx context.Context, _ any) (any, error) {
			credential = g.Credential(ctx)
			return &pb.WhoAmIResponse{}, nil
		})(ctx, &pb.WhoAmIRequest{}))

		expectIssued(t, c.revoke(c.root, "readers"), "")
		if g.Revoked(credential) {
			t.Error("the credential was revoked with a grant that cannot run tasks")
		}
		expectIssued(t, c.revoke(c.root, "admins"), "made by oidc:1")
		if !g.Revoked(credential) {
			t.Error("the credential outlived its grant")
		}
	})
}
