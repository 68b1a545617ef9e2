package bucket

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"sync/atomic"
	"time"
)

// outageRetrier retries requests while an object store is unavailable. The more work a failure
// would lose, the longer it retries.
type outageRetrier struct {
	minWait, maxWait time.Duration // limits of the total time spent retrying
	pause            time.Duration // delay before the first retry; doubles up to minWait/2
	responded        atomic.Bool   // whether the store has ever responded; if not, the address is probably wrong
}

// retry calls request, and repeats it after transient errors if the store has responded before.
// since is when the transfer began. retry keeps trying for as long as the transfer had run before
// the outage, but at least minWait and at most maxWait.
func (a *outageRetrier) retry(ctx context.Context, since time.Time, request func() error) error {
	var gone time.Time
	for pause := a.pause; ; pause = min(2*pause, a.minWait/2) {
		asked := time.Now()
		err := request()
		if err == nil || isResponse(err) {
			a.responded.Store(true)
		}
		if err == nil || ctx.Err() != nil || !a.responded.Load() || !isTransient(err) {
			return err
		}
		if gone.IsZero() {
			gone = asked
		}
		if time.Since(gone) > min(max(gone.Sub(since), a.minWait), a.maxWait) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// isResponse reports whether err is an HTTP response from the store.
func isResponse(err error) bool { return responseIn(err).StatusCode != 0 }

// isTransient reports whether a request that failed with err may succeed later.
func isTransient(err error) bool {
	r := responseIn(err)
	if r.StatusCode == 0 { // no complete response
		_, invalid := errors.AsType[*x509.CertificateInvalidError](err)
		_, unknownAuthority := errors.AsType[x509.UnknownAuthorityError](err)
		_, wrongHost := errors.AsType[x509.HostnameError](err)
		return !invalid && !unknownAuthority && !wrongHost
	}
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return r.StatusCode >= http.StatusInternalServerError || r.Code == "RequestTimeout" || r.Code == "SlowDown"
}
