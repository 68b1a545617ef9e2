package doctor

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// anonymousName is the name of a caller without credentials under --accept-anonymous.
const anonymousName = "anonymous"

// checkTokenOrigin warns of credentials that are still valid and were created by an unauthenticated
// caller. Anyone who could reach the server at the time may hold them.
//
// token describes a name and all of its credentials. These are its secrets, which are the access
// tokens that callers present, and its OIDC grant, which gives the name's roles to a subject or
// group of an identity provider. Secrets that are sign-in sessions are not reported.
func (d *Doctor) checkTokenOrigin(token *rowlockv1.Token) {
	name := token.GetName()
	isAnonymousAndValid := func(creator string, end *timestamppb.Timestamp) bool {
		// A secret without a creator of its own has that of the name. If the name has none either, it
		// counts as anonymous: a stored token that was created without access control can lack one.
		anonymous := cmp.Or(creator, token.GetCreatedBy(), anonymousName) == anonymousName
		return anonymous && (end == nil || end.AsTime().After(d.Now()))
	}

	hasGrant := token.GetSubject() != "" || token.GetGroup() != ""
	if hasGrant && isAnonymousAndValid(token.GetCreatedBy(), token.GetExpiresAt()) {
		fix := "rowlock token revoke " + advice.ShellWord(name) +
			"; if you created it, create it again with an admin token"
		d.add(Warning, "token", name, fix, "its OIDC grant was created without authentication")
	}

	revoke := "unless you created it: rowlock token revoke " + advice.ShellWord(name)
	for _, secret := range token.GetSecrets() {
		if secret.GetSession() {
			continue
		}
		if isAnonymousAndValid(secret.GetCreatedBy(), secret.GetExpiresAt()) {
			fix := fmt.Sprintf(
				"%s; otherwise, with an admin token: rowlock token rotate %s --overlap 0 --out FILE",
				revoke, advice.ShellWord(name))
			d.add(Warning, "token", name, fix,
				"its token %s was created without authentication", secret.GetId())
		}
	}
}
