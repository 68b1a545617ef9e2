package doctor

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ExamineSecurity checks for unintended access. It probes the members without a token, reads the security settings that they report to
// admins, and searches local files for secrets. Call it once.
func (d *Doctor) ExamineSecurity(ctx context.Context) {
	d.resolved, d.examined = map[string]bool{}, map[string]bool{}
	d.probes = map[string]authProbe{}
	addrs := d.probeMembers(ctx)
	controlled := false
	for _, addr := range addrs {
		controlled = d.checkProtection(ctx, addr) || controlled
	}
	if controlled {
		d.tokens(ctx)
	}
	d.files()
	d.checkCertificateLifetimes()
	d.leaks()
}

// probeMembers probes all members that it can discover, and returns their API addresses. It keeps only the findings about certificates and
// about problems that prevent the security checks.
func (d *Doctor) probeMembers(ctx context.Context) []string {
	before := d.Findings
	d.Findings = nil
	addrs := slices.Clone(d.Addrs)
	for _, addr := range d.Addrs {
		d.probeMember(ctx, addr)
	}
	if led := d.ledMember(); led != nil {
		list, err := d.listMembers(ctx, led.addr)
		if err != nil {
			d.add(Unknown, "settings", "members", "retry with an admin token, or list all members in --addr", "cannot discover "+
				"the other members: %s", err)
		}
		for _, m := range list {
			if api := withPort(m.GetApiAddress(), led.addr); api != "" && d.memberByID(m.GetMember().GetId()) == nil && !d.examined[api] {
				d.probeMember(ctx, api)
				addrs = append(addrs, api)
			}
		}
	}
	found := d.Findings
	d.Findings = before
	for _, f := range found {
		relevant := slices.Contains([]string{"dns", "port", "tls", "health", "certificate", "settings"}, f.Check) || (f.Check == "token" && d.Credentials != nil)
		if f.Grade != Good && relevant {
			d.Findings = append(d.Findings, f)
		}
	}
	return slices.Compact(addrs)
}

// probeMember records how a member responds to requests without a token. It then examines the member with the caller's credentials, unless
// the member requires TLS and the caller has not configured it.
func (d *Doctor) probeMember(ctx context.Context, addr string) {
	at := authProbe{d.probeAuth(ctx, addr, insecure.NewCredentials()), d.probeAuth(ctx, addr, d.anonymousTLS())}
	if at.encrypted == authNoResponse && d.TLS != nil { // The member may require a client certificate.
		at.encrypted = d.probeAuth(ctx, addr, credentials.NewTLS(d.TLS.Clone()))
	}
	d.probes[addr] = at
	if d.TLS != nil || at.plain != authNoResponse || at.encrypted == authNoResponse {
		d.examineMember(ctx, addr)
	}
}

// authProbe records how a member responds to a request without a token, over plaintext and over TLS.
type authProbe struct{ plain, encrypted authResult }

// authResult is the result of a request without a token. Higher values are more permissive.
type authResult uint8

const (
	authNoResponse authResult = iota // the API does not respond over this transport
	authRequired                     // a token is required
	authOptional                     // served, because tokens are being rolled out
	authDisabled                     // served, because access control is off
)

// anonymousName is the name that WhoAmI returns to a caller without credentials.
const anonymousName = "anonymous"

// probeAuth sends a request without a token over the given transport.
func (d *Doctor) probeAuth(ctx context.Context, addr string, transport credentials.TransportCredentials) authResult {
	conn, err := grpc.NewClient(unixsocket.Target(addr), grpc.WithTransportCredentials(transport))
	if err != nil {
		return authNoResponse
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	resp, err := rowlockv1.NewAccessServiceClient(conn).WhoAmI(ctx, &rowlockv1.WhoAmIRequest{})
	switch status.Code(err) {
	case codes.OK:
		switch {
		case !resp.GetAccessControl():
			return authDisabled
		case resp.GetName() == anonymousName:
			return authOptional
		}
		return authRequired // The member accepted a member certificate as a credential.
	case codes.Unimplemented: // This version does not support tokens.
		return authDisabled
	case codes.Unauthenticated, codes.PermissionDenied:
		return authRequired
	}
	return authNoResponse
}

// anonymousTLS returns TLS credentials without a client certificate. If the caller has not configured TLS, they skip verification of the
// server, which is safe because the probe sends no secrets.
func (d *Doctor) anonymousTLS() credentials.TransportCredentials {
	if d.TLS != nil {
		config := d.TLS.Clone()
		config.Certificates, config.GetClientCertificate = nil, nil // In a member's pod, the certificate is a credential.
		return credentials.NewTLS(config)
	}
	return credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true})
}

// checkProtection checks a member's encryption, access control and settings. It reports whether the member has tokens enabled, even if they
// are still optional.
func (d *Doctor) checkProtection(ctx context.Context, addr string) bool {
	if unixsocket.Is(addr) {
		d.add(Unknown, "settings", addr, "if the server has an API port, specify it with --addr", "only the server's user can open the socket, "+
			"which does not show how ports are protected")
		return false
	}
	plain, encrypted := d.probes[addr].plain, d.probes[addr].encrypted
	if plain == authNoResponse && encrypted == authNoResponse {
		return false // Another finding reports that the member does not respond.
	}
	subject := addr
	if m := d.findMember(func(m *member) bool { return m.addr == addr }); m != nil {
		subject = m.status.GetNodeId()
	}
	own, problem := (*rowlockv1.GetSecurityResponse)(nil), settingsProblem{"it uses TLS", "specify its CA with --tls-ca"}
	if d.TLS != nil || plain != authNoResponse {
		own, problem = d.fetchSettings(ctx, addr)
	}
	reach := exposureOf(addr, own)
	d.checkEncryption(subject, plain, encrypted, reach)
	d.checkAccess(subject, max(plain, encrypted), own, reach)
	if own == nil {
		d.add(Unknown, "settings", subject, problem.fix, "cannot check file permissions, "+
			"backup encryption and accepted credentials: %s", problem.why)
	} else {
		d.checkSettings(subject, own)
	}
	return max(plain, encrypted) < authDisabled
}

// exposure describes from where a member's ports can be reached.
type exposure uint8

const (
	exposureUnknown exposure = iota
	exposureLocal            // only from the member's own machine
	exposureRemote
)

func exposureOf(addr string, own *rowlockv1.GetSecurityResponse) exposure {
	host, _, _ := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	switch {
	case host != "localhost" && (ip == nil || !ip.IsLoopback()):
		return exposureRemote
	case own == nil:
		return exposureUnknown
	case slices.ContainsFunc(own.GetListeners(), (*rowlockv1.Listener).GetReachable):
		return exposureRemote
	}
	return exposureLocal
}

// checkEncryption checks whether traffic to a member can be read or modified in transit.
func (d *Doctor) checkEncryption(subject string, plain, encrypted authResult, r exposure) {
	const check = "encryption"
	switch {
	case plain == authNoResponse:
		d.good(check, subject, "TLS only")
	case encrypted != authNoResponse:
		d.add(Warning, check, subject, "when all clients have --tls-ca, restart the members one by one without --tls-accept-plaintext", "plaintext connections are also accepted")
	case r == exposureLocal:
		d.good(check, subject, "no TLS, but it is reachable only from this machine")
	case r == exposureRemote:
		d.add(Bad, check, subject, "enable TLS, which needs no downtime: "+manual.TLS, "no TLS: traffic can be read and modified in "+
			"transit, and anyone who can reach the Raft port can act as a member")
	default:
		d.add(Unknown, check, subject, "check that --api-addr, --raft-addr and --http-addr are loopback "+
			"addresses, or enable TLS: "+manual.TLS, "no TLS, and it does not report its listen addresses")
	}
}

// checkAccess checks whether a member requires callers to authenticate.
func (d *Doctor) checkAccess(subject string, w authResult, own *rowlockv1.GetSecurityResponse, r exposure) {
	const check = "access"
	turnOn := "enable tokens, which needs no downtime: " + manual.Tokens
	switch {
	case w == authRequired && !own.GetAcceptsAnonymous():
		d.good(check, subject, "requests require a token")
	case w == authRequired, w == authOptional:
		calls := ""
		if own != nil {
			calls = fmt.Sprintf(": %d requests since it started", own.GetAnonymousCalls())
		}
		d.add(Warning, check, subject, "when rowlock_api_calls_without_token_total stops increasing, "+
			"restart the members one by one without --accept-anonymous",
			"requests without a token still have full access%s", calls)
	case own.GetRequiresCertificate() && !own.GetAcceptsPlaintext():
		d.add(Warning, check, subject, turnOn, "anyone with a client certificate has full access")
	case r == exposureLocal:
		d.good(check, subject, "no tokens: local users have full access, and remote users have none")
	case r == exposureRemote:
		d.add(Bad, check, subject, turnOn, "no tokens: anyone who can reach it has full access")
	default:
		d.add(Unknown, check, subject, turnOn, "no tokens, and it does not report its listen addresses")
	}
}

// settingsProblem explains why a member's settings could not be read, and how to fix that.
type settingsProblem struct{ why, fix string }

// fetchSettings requests a member's security settings, which requires an admin token. On failure, it returns nil and the problem.
func (d *Doctor) fetchSettings(ctx context.Context, addr string) (*rowlockv1.GetSecurityResponse, settingsProblem) {
	conn, err := d.dial(addr)
	if err != nil {
		return nil, settingsProblem{why: err.Error()}
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	own, err := rowlockv1.NewMaintenanceServiceClient(conn).GetSecurity(ctx, &rowlockv1.GetSecurityRequest{})
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return own, settingsProblem{}
	case codes.Unimplemented:
		return nil, settingsProblem{"it runs an older version", "upgrade it"}
	case codes.Unauthenticated, codes.PermissionDenied:
		return nil, settingsProblem{"an admin token is required", "retry with an admin token: --token-file"}
	default:
		return nil, settingsProblem{s.Message(), "see the findings for its port"}
	}
}

// checkSettings checks the security settings that a member reports.
func (d *Doctor) checkSettings(subject string, own *rowlockv1.GetSecurityResponse) {
	if end := own.GetCertificatesEnd(); end != nil {
		d.checkExpiry("certificate", subject, end.AsTime())
	}
	if own.GetPprof() {
		to := "to admins"
		if !own.GetRequiresToken() || own.GetAcceptsAnonymous() {
			to = "to anyone who can reach its HTTP port"
		}
		d.add(Warning, "profiles", subject, "restart it without --pprof when you have finished profiling", "/debug/pprof/ is served "+
			"%s: it exposes the member's memory and uses CPU time", to)
	}
	for _, f := range own.GetFiles() {
		if f.GetExposed() == "" {
			d.good("files", subject, "no other user can read %s", f.GetPath())
			continue
		}
		d.add(Bad, "files", subject, "on its host, run: chmod -R o= "+f.GetPath(), "every user on its host "+
			"can read or modify %s", f.GetExposed())
	}
	for _, c := range own.GetCopies() {
		what, flag := "backups are", "--backup-recipient"
		if c.GetKind() == "archive" {
			what, flag = "the archived log is", "--archive-recipient"
		}
		if c.GetEncrypted() {
			d.good("backups", subject, "%s encrypted", what)
			continue
		}
		d.add(Warning, "backups", subject, "generate a key with 'rowlock backup keygen', "+
			"and restart the servers with "+flag, "%s not encrypted: anyone who can read the destination can read all payloads", what)
	}
}

// maxCertificateLifetime is the longest recommended validity period. Certificates cannot be revoked.
const maxCertificateLifetime = 400 * 24 * time.Hour

// checkCertificateLifetimes reports the certificates, other than CAs, that are valid for longer than maxCertificateLifetime.
func (d *Doctor) checkCertificateLifetimes() {
	for _, s := range d.certificates {
		if life := s.cert.NotAfter.Sub(s.cert.NotBefore); life > maxCertificateLifetime && !s.cert.IsCA {
			d.add(Warning, "certificate", s.subject, "issue a certificate for a year or less, "+
				"for example with 'rowlock cert issue --replace'; no restart is needed",
				"is valid for a total of %s: a stolen key stays usable until it expires", span(life))
		}
	}
}
