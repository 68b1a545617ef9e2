package webhook

import (
	"cmp"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Shorter values are assumed to be words rather than keys. Replacing them would garble errors.
const (
	minSecretValue   = 6
	minSecretSegment = 12
)

// redact removes the parts of a request that may be secret from text that the endpoint has sent.
// Error pages often repeat the URL.
func redact(text string, u *url.URL, headers ...http.Header) string {
	var pairs []string
	for _, secret := range secretsOf(u, headers) {
		pairs = append(pairs, secret, "…")
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// secretsOf returns the possible secrets of a request in their usual encodings, longest first.
func secretsOf(u *url.URL, headers []http.Header) (secrets []string) {
	add := func(minimum int, values ...string) {
		for _, v := range values {
			if len(v) >= minimum {
				secrets = append(secrets, v, html.EscapeString(v), url.QueryEscape(v))
			}
		}
	}
	password, _ := u.User.Password()
	add(minSecretValue, u.User.Username(), password, u.RawQuery)
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		raw := parameter[strings.IndexByte(parameter, '=')+1:]
		decoded, _ := url.QueryUnescape(raw)
		add(minSecretValue, raw, decoded)
	}
	add(minSecretSegment, strings.Split(u.Path+u.EscapedPath(), "/")...)
	for _, header := range headers {
		for _, values := range header {
			for _, v := range values {
				add(minSecretValue, v, v[strings.LastIndexByte(v, ' ')+1:]) // also without a scheme such as Bearer
			}
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return secrets
}

var (
	userInfo = regexp.MustCompile(`^([^/]*//)?[^/]*@`)
	urlPath  = regexp.MustCompile(`([^/:])/.+`)
)

// withoutQuery removes the user, password and query from a URL that need not be valid.
func withoutQuery(text string) string {
	if before, _, found := strings.Cut(text, "?"); found {
		text = before + "?…"
	}
	return userInfo.ReplaceAllString(text, "$1")
}

// abbreviate also removes the path.
func abbreviate(text string) string { return urlPath.ReplaceAllString(withoutQuery(text), "$1/…") }
