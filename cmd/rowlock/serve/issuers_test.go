package serve

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// TestIssuerFlags checks that the separate OIDC flags apply to the first issuer, and that settings can follow each issuer's URL.
func TestIssuerFlags(t *testing.T) {
	for args, want := range map[string]string{
		"": "",
		"--oidc-issuer https://a --oidc-audience x --oidc-ca a.pem --oidc-client-id me":                                                 "https://a x a.pem me",
		"--oidc-issuer https://a,https://b --oidc-ca a.pem":                                                                             "https://a rowlock a.pem |https://b rowlock  ",
		"--oidc-issuer https://a --oidc-ca a.pem --oidc-issuer https://b/x?y=1,ca=b.pem,client-id=me,audience=y --oidc-client-id first": "https://a rowlock a.pem first|https://b/x?y=1 y b.pem me",
		"--oidc-issuer ca=x,https://a":               "must follow",
		"--oidc-issuer https://a,color=x":            "unknown setting color",
		"--oidc-issuer https://a,https://a":          "given twice",
		"--oidc-issuer https://a,http://b":           "must be the https URL",
		"--oidc-issuer a":                            "must be the https URL",
		"--oidc-issuer https://a,audience=":          "an audience is required",
		"--oidc-client-id me":                        "requires --oidc-issuer",
		"--oidc-ca a.pem":                            "--oidc-ca requires",
		"--oidc-audience x":                          "--oidc-audience requires",
		"--oidc-session 1h":                          "--oidc-session requires",
		"--oidc-scopes groups":                       "--oidc-scopes requires",
		"--oidc-issuer https://a,scopes=groups":      "require a client ID",
		"--oidc-issuer https://a,ca=a --oidc-ca b":   "set to both",
		"--oidc-issuer https://a --oidc-session 10s": "at least 1m",
	} {
		var f issuerFlags
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.add(flags)
		if err := flags.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		all, err := f.issuers()
		var got []string
		for _, i := range all {
			got = append(got, fmt.Sprint(i.URL, " ", i.Audience, " ", i.CA, " ", i.ClientID))
		}
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && strings.Join(got, "|") != want {
			t.Errorf("%s: %q, %v, want %q", args, got, err, want)
		}
	}
}
