package doctor

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// anonymousName is the name of a caller without credentials under --accept-anonymous.
const anonymousName = "anonymous"

// checkTokenOrigin reports the valid tokens of a name, and its OIDC grant, if a caller without a
// token created them. Anyone who could reach the server at the time may hold them.
func (d *Doctor) checkTokenOrigin(t *rowlockv1.Token) {
	name := t.GetName()
	suspect := func(creator string, end *timestamppb.Timestamp) bool {
		// Before 0.8.0, a server without access control recorded no creator.
		return cmp.Or(creator, t.GetCreatedBy(), anonymousName) == anonymousName && (end == nil || end.AsTime().After(d.Now()))
	}
	revoke := "unless you created it: rowlock token revoke " + name
	if t.GetSubject()+t.GetGroup() != "" && suspect(t.GetCreatedBy(), t.GetExpiresAt()) {
		d.add(Warning, "token", name, "rowlock token revoke "+name+"; if you created it, create it again with an admin token",
			"its OIDC grant was created without authentication")
	}
	for _, s := range t.GetSecrets() {
		if !s.GetSession() && suspect(s.GetCreatedBy(), s.GetExpiresAt()) {
			d.add(Warning, "token", name, fmt.Sprintf("%s; otherwise, with an admin token: rowlock token rotate %s --overlap 0 --out FILE", revoke, name),
				"its token %s was created without authentication", s.GetId())
		}
	}
}
