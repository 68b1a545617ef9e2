package doctor

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Up to 0.7.0, an open server let anyone create a token, and stored it without a creator.
func TestStoredTokenWithoutACreatorIsReported(t *testing.T) {
	d := newDoctor()
	d.checkTokenOrigin(&rowlockv1.Token{Name: "stranger", Secrets: []*rowlockv1.TokenSecret{{Id: "a"}}})
	d.checkTokenOrigin(&rowlockv1.Token{Name: "billing", CreatedBy: "admin", Secrets: []*rowlockv1.TokenSecret{{Id: "b"}}})
	if f := d.only(t); f.Grade != Warning || !strings.Contains(f.Fix, "token revoke stranger") {
		t.Errorf("got %+v, want the advice to revoke the token", f)
	}
}
