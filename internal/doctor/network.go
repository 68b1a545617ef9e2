package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// This file checks the steps of a connection separately (DNS, the port and TLS), so that a finding
// names the step that fails. The arguments of d.add are the finding's grade, the name of the check,
// its subject, the suggested fix, and a formatted message.

const (
	// dialTimeout is the default and the minimum of Doctor.Timeout.
	dialTimeout = 3 * time.Second
	// scanTimeout limits reading a member's metrics or queue limits, which takes longer with more
	// queues. It equals the server's timeout for a metrics request.
	scanTimeout = 30 * time.Second
	// slowRoundTrip is the latency above which commits and heartbeats are noticeably delayed.
	slowRoundTrip = 100 * time.Millisecond
	// expiryWarning is the remaining lifetime below which a certificate is graded Warning.
	expiryWarning = 30 * 24 * time.Hour
	// expiryBad is the remaining lifetime below which a certificate is graded Bad.
	expiryBad = 3 * 24 * time.Hour
)

// timeout returns the limit for a DNS lookup, a connection attempt or a simple request.
func (d *Doctor) timeout() time.Duration { return max(d.Timeout, dialTimeout) }

// checkDNS looks up the host in addr, and reports whether the address is usable.
func (d *Doctor) checkDNS(ctx context.Context, addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		d.add(Bad, "dns", addr, "specify the address as host:port", "%s", err)
		return false
	}
	if net.ParseIP(host) != nil || d.resolvedHosts[host] {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	start := d.Now()
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		fix := "check the name, the service and the resolver (/etc/resolv.conf); in Kubernetes, " +
			"the pod must be running, the headless service must publish not-ready addresses, " +
			"and network policies must allow port 53"
		d.add(Bad, "dns", host, fix, "the name does not resolve: %s", innermostMessage(err))
		return false
	}

	d.resolvedHosts[host] = true
	d.good("dns", host, "%s in %s", strings.Join(ips, ", "), formatSpan(d.Now().Sub(start)))
	return true
}

// checkPort reports whether addr accepts a connection, and adds a finding. what names the port in
// the finding, such as "API".
func (d *Doctor) checkPort(ctx context.Context, what, addr string) bool {
	network, address := unixsocket.Split(addr)
	if network == "tcp" {
		resolved := d.checkDNS(ctx, addr)
		if !resolved {
			return false
		}
	}

	dial := (&net.Dialer{Timeout: d.timeout()}).DialContext
	if d.Dial != nil {
		dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return d.Dial(ctx, addr)
		}
	}
	start := d.Now()
	conn, err := dial(ctx, network, address)
	if err != nil {
		fix := "check that the member is listening on this port, and that firewalls, network policies and services allow the connection"
		if errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
			fix = "packets are being dropped: check firewalls and network policies"
		}
		d.add(Bad, "port", what+" "+addr, fix, "%s", innermostMessage(err))
		return false
	}

	trip := d.Now().Sub(start)
	_ = conn.Close() // The connection was only a test.
	d.good("port", what+" "+addr, "open, connected in %s", formatSpan(trip))
	return true
}

// checkTLS performs a TLS handshake and checks the server's certificate. It returns false if the
// handshake fails, and true if TLS is not in use.
func (d *Doctor) checkTLS(ctx context.Context, addr string) bool {
	if d.TLS == nil {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	config := d.TLS.Clone()
	config.NextProtos = []string{"h2"} // gRPC uses HTTP/2
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		fix := "use the API port (default 7300), or omit --tls-ca if the servers do not use TLS"
		d.add(Bad, "tls", addr, fix, "this port does not use TLS")
		return false
	}
	if err != nil {
		fix := "check that the server's certificate covers this name and is signed by the CA in --tls-ca, and that the clocks are correct"
		d.add(Bad, "tls", addr, fix, "%s", innermostMessage(err))
		return false
	}
	defer conn.Close()

	if secured, ok := conn.(*tls.Conn); ok {
		state := secured.ConnectionState()
		d.good("tls", addr, "%s, %s",
			tls.VersionName(state.Version), tls.CipherSuiteName(state.CipherSuite))
		if len(state.PeerCertificates) > 0 {
			d.checkCertificate("certificate", addr, state.PeerCertificates[0])
		}
	}
	return true
}

// seenCertificate is a certificate and the address or file that it came from.
type seenCertificate struct {
	subject string
	cert    *x509.Certificate
}

// checkCertificate checks a certificate's expiry, and records it for checkCertificateLifetimes.
func (d *Doctor) checkCertificate(check, subject string, cert *x509.Certificate) {
	d.certificates = append(d.certificates, seenCertificate{subject, cert})
	d.checkExpiry(check, subject, cert.NotAfter)
}

// checkExpiry adds a finding for a certificate that expires at end.
func (d *Doctor) checkExpiry(check, subject string, end time.Time) {
	left := end.Sub(d.Now())
	grade := Good
	fix := ""
	switch {
	case left < expiryBad:
		grade = Bad
		fix = "issue a new certificate now: Rowlock servers and workers reload it without a restart"
	case left < expiryWarning:
		grade = Warning
		fix = "issue a new certificate before it expires"
	}

	when := end.UTC().Format(time.RFC3339)
	if left < 0 {
		d.add(grade, check, subject, fix, "expired on %s", when)
		return
	}
	d.add(grade, check, subject, fix, "valid until %s, for %s", when, formatSpan(left))
}

func isTimeout(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return ok && failure.Timeout()
}

// innermostMessage returns the text of the innermost error that err wraps.
func innermostMessage(err error) string {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err.Error()
		}
		err = next
	}
}
