package access

import (
	"encoding/base64"
	"strings"
	"testing"
)

// TestGoogleConventions covers the two points where Google departs from the specification. It sends no request.
func TestGoogleConventions(t *testing.T) {
	google := &Issuer{IssuerConfig: IssuerConfig{URL: googleIssuer}}
	token := "." + base64.RawURLEncoding.EncodeToString([]byte(`{"iss": "accounts.google.com"}`)) + "."
	if got, _ := (Issuers{google}).issuerOf(token); got != google {
		t.Error("an iss claim without the scheme is not recognized")
	}
	for configured, want := range map[string]string{"": "openid email", "profile openid": "openid profile"} {
		google.Scopes = configured
		if got := strings.Join(google.scopes(), " "); got != want {
			t.Errorf("scopes %q: requested %q, want %q", configured, got, want)
		}
	}
}
