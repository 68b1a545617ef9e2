package client

import "google.golang.org/grpc/codes"

// maxRenewals limits the new tokens that one request tries, because a token function may never
// return the same token twice. A poll of 30 s needs a second one only if tokens expire faster.
const maxRenewals = 10

// tokenRenewal decides whether a long poll is retried after its token was rejected. The server ends
// a poll when its token expires, and the program may have a new token by then.
type tokenRenewal struct {
	token *TokenCredentials // nil for other credentials
	sent  string            // the token's header before the last attempt
	left  int               // the retries that remain
}

// newTokenRenewal must be called before the first attempt of a request.
func newTokenRenewal(config *Config, request any) tokenRenewal {
	_, isPoll := request.(interface{ GetWaitSeconds() float64 })
	if !isPoll || config.CallCredentials == nil || config.RetryFor < 0 {
		return tokenRenewal{}
	}
	token, ok := config.CallCredentials.(*TokenCredentials)
	if !ok {
		return tokenRenewal{left: 1} // only a request shows whether such credentials have changed
	}
	return tokenRenewal{token: token, sent: currentHeader(token), left: maxRenewals}
}

// renew reports whether an attempt failed because of a token that has since been replaced.
func (r *tokenRenewal) renew(e *Error) bool {
	if e.Code != codes.Unauthenticated || r.left == 0 {
		return false
	}
	r.left--
	if r.token == nil {
		return true
	}

	rejected := r.sent
	r.sent = currentHeader(r.token)
	return r.sent != "" && r.sent != rejected
}

// currentHeader returns the authorization header, or "" if the token cannot be read.
func currentHeader(token *TokenCredentials) (header string) {
	err := guarded(func() (err error) {
		header, err = token.header()
		return err
	})
	if err != nil {
		return ""
	}
	return header
}
