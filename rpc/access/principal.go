package access

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/rowlock/rowlock/task"
)

// Principal is an authenticated caller and its rights.
type Principal struct {
	Name      string // the name in messages and audit records
	TokenID   string // empty unless the caller presented an access token or session
	Grants    []Grant
	rate      *rate.Limiter         // limits its requests to this member; nil means no limit
	holders   []*holder             // the sources of its grants, if it has an OIDC token or a session that uses group grants
	expiresAt time.Time             // expiry of its OIDC token; zero if it has none
	signer    *signingKey           // the key that signed its OIDC token; nil if it has none
	allowed   [actionCount][]string // queue patterns, by action
	team      task.Team
}
