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

	"github.com/rowlock/rowlock/cmd/rowlock/manual"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ExamineSecurity finds out who could do more than is meant: from outside, as somebody who has no token, and from what the members tell an
// admin. Call it once.
func (d *Doctor) ExamineSecurity(ctx context.Context) {
	d.resolved, d.asked = map[string]bool{}, map[string]bool{}
	d.doors = map[string]door{}
	places := d.reachAll(ctx)
	controlled := false
	for _, addr := range places {
		controlled = d.protection(ctx, addr) || controlled
	}
	if controlled {
		d.tokens(ctx)
	}
	d.files()
	d.longLived()
	d.leaks()
}

// reachAll asks all members that it can find, and returns where they are. Of what it finds on the way, only what keeps it from examining
// them is of interest here.
func (d *Doctor) reachAll(ctx context.Context) []string {
	before := d.Findings
	d.Findings = nil
	places := slices.Clone(d.Addrs)
	for _, addr := range d.Addrs {
		d.approach(ctx, addr)
	}
	if at := slices.IndexFunc(d.members, func(m *member) bool { return m.status.GetLeaderId() != "" }); at >= 0 {
		list, err := d.list(ctx, d.members[at].addr)
		if err != nil {
			d.add(Unknown, "settings", "members", "retry with an admin token, or list all members in --addr", "cannot discover "+
				"the other members: %s", err)
		}
		for _, m := range list {
			if api := withPort(m.GetApiAddress(), d.members[at].addr); api != "" && d.named(m.GetMember().GetId()) == nil && !d.asked[api] {
				d.approach(ctx, api)
				places = append(places, api)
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
	return slices.Compact(places)
}

// approach finds out how a member receives strangers, and asks it as the caller if that can work.
func (d *Doctor) approach(ctx context.Context, addr string) {
	at := door{d.knock(ctx, addr, insecure.NewCredentials()), d.knock(ctx, addr, d.anyone())}
	if at.encrypted == silent && d.TLS != nil { // it may require a client certificate
		at.encrypted = d.knock(ctx, addr, credentials.NewTLS(d.TLS.Clone()))
	}
	d.doors[addr] = at
	if d.TLS != nil || at.plain != silent || at.encrypted == silent {
		d.ask(ctx, addr)
	}
}

// door is how a member receives somebody without a token who doesn't use TLS, and who does.
type door struct{ plain, encrypted welcome }

// welcome is what becomes of somebody who calls without a token.
type welcome uint8

const (
	silent    welcome = iota // nobody answers in this way
	asked                    // for a token
	anonymous                // served, while tokens are being turned on
	open                     // served: nobody needs a token
)

// anonymousName is the name that WhoAmI returns to a caller without credentials.
const anonymousName = "anonymous"

// knock calls a member without a token.
func (d *Doctor) knock(ctx context.Context, addr string, transport credentials.TransportCredentials) welcome {
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(transport))
	if err != nil {
		return silent
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	answer, err := rowlockv1.NewAccessServiceClient(conn).WhoAmI(ctx, &rowlockv1.WhoAmIRequest{})
	switch status.Code(err) {
	case codes.OK:
		switch {
		case !answer.GetAccessControl():
			return open
		case answer.GetName() == anonymousName:
			return anonymous
		}
		return asked // it accepted a member certificate as a credential
	case codes.Unimplemented: // a version that knows no tokens
		return open
	case codes.Unauthenticated, codes.PermissionDenied:
		return asked
	}
	return silent
}

// anyone is the TLS of somebody who wants to know how a member receives others, and sends nothing: whose certificate it is doesn't matter.
func (d *Doctor) anyone() credentials.TransportCredentials {
	if d.TLS != nil {
		config := d.TLS.Clone()
		config.Certificates, config.GetClientCertificate = nil, nil // in a member's pod, the certificate is a credential
		return credentials.NewTLS(config)
	}
	return credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true})
}

// protection examines a member, and reports whether it asks for tokens, or will.
func (d *Doctor) protection(ctx context.Context, addr string) bool {
	plain, encrypted := d.doors[addr].plain, d.doors[addr].encrypted
	if plain == silent && encrypted == silent {
		return false // it has been said that it doesn't answer
	}
	subject := addr
	if i := slices.IndexFunc(d.members, func(m *member) bool { return m.addr == addr }); i >= 0 {
		subject = d.members[i].status.GetNodeId()
	}
	own, unseen := (*rowlockv1.GetSecurityResponse)(nil), blind{"it uses TLS", "specify its CA with --tls-ca"}
	if d.TLS != nil || plain != silent {
		own, unseen = d.settings(ctx, addr)
	}
	reach := reachOf(addr, own)
	d.encryption(subject, plain, encrypted, reach)
	d.admission(subject, max(plain, encrypted), own, reach)
	if own == nil {
		d.add(Unknown, "settings", subject, unseen.mend, "cannot check file permissions, "+
			"backup encryption and accepted credentials: %s", unseen.why)
	} else {
		d.told(subject, own)
	}
	return max(plain, encrypted) < open
}

// reach is who reaches a member's ports.
type reach uint8

const (
	unknownReach reach = iota
	local              // this machine
	others
)

func reachOf(addr string, own *rowlockv1.GetSecurityResponse) reach {
	host, _, _ := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	switch {
	case host != "localhost" && (ip == nil || !ip.IsLoopback()):
		return others
	case own == nil:
		return unknownReach
	case slices.ContainsFunc(own.GetListeners(), (*rowlockv1.Listener).GetReachable):
		return others
	}
	return local
}

// encryption judges what can be read and changed on the way.
func (d *Doctor) encryption(subject string, plain, encrypted welcome, r reach) {
	const check = "encryption"
	switch {
	case plain == silent:
		d.good(check, subject, "TLS only")
	case encrypted != silent:
		d.add(Warning, check, subject, "when all clients have --tls-ca, restart the members one by one without --tls-accept-plaintext", "plaintext connections are also accepted")
	case r == local:
		d.good(check, subject, "no TLS, but it is reachable only from this machine")
	case r == others:
		d.add(Bad, check, subject, "enable TLS, which needs no downtime: "+manual.TLS, "no TLS: traffic can be read and modified in "+
			"transit, and anyone who can reach the Raft port can act as a member")
	default:
		d.add(Unknown, check, subject, "check that --api-addr, --raft-addr and --http-addr are loopback "+
			"addresses, or enable TLS: "+manual.TLS, "no TLS, and it does not report its listen addresses")
	}
}

// admission judges who may call.
func (d *Doctor) admission(subject string, w welcome, own *rowlockv1.GetSecurityResponse, r reach) {
	const check = "access"
	turnOn := "enable tokens, which needs no downtime: " + manual.Tokens
	switch {
	case w == asked && !own.GetAcceptsAnonymous():
		d.good(check, subject, "requests require a token")
	case w == asked, w == anonymous:
		calls := ""
		if own != nil {
			calls = fmt.Sprintf(": %d requests since it started", own.GetAnonymousCalls())
		}
		d.add(Warning, check, subject, "when rowlock_api_calls_without_token_total stops increasing, "+
			"restart the members one by one without --accept-anonymous",
			"requests without a token still have full access%s", calls)
	case own.GetRequiresCertificate() && !own.GetAcceptsPlaintext():
		d.add(Warning, check, subject, turnOn, "anyone with a client certificate has full access")
	case r == local:
		d.good(check, subject, "no tokens: local users have full access, and remote users have none")
	case r == others:
		d.add(Bad, check, subject, turnOn, "no tokens: anyone who can reach it has full access")
	default:
		d.add(Unknown, check, subject, turnOn, "no tokens, and it does not report its listen addresses")
	}
}

// blind is why a member's settings couldn't be seen, and what helps.
type blind struct{ why, mend string }

// settings asks a member for what it tells admins.
func (d *Doctor) settings(ctx context.Context, addr string) (*rowlockv1.GetSecurityResponse, blind) {
	conn, err := d.dial(addr)
	if err != nil {
		return nil, blind{why: err.Error()}
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	own, err := rowlockv1.NewMaintenanceServiceClient(conn).GetSecurity(ctx, &rowlockv1.GetSecurityRequest{})
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return own, blind{}
	case codes.Unimplemented:
		return nil, blind{"it runs an older version", "upgrade it"}
	case codes.Unauthenticated, codes.PermissionDenied:
		return nil, blind{"an admin token is required", "retry with an admin token: --token-file"}
	default:
		return nil, blind{s.Message(), "see the findings for its port"}
	}
}

// told judges what a member says of itself.
func (d *Doctor) told(subject string, own *rowlockv1.GetSecurityResponse) {
	if end := own.GetCertificatesEnd(); end != nil {
		d.ends("certificate", subject, end.AsTime())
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

// longestLife is for how long a certificate should be valid at most: it can't be revoked.
const longestLife = 400 * 24 * time.Hour

// longLived finds certificates that are valid for too long. Authorities may be.
func (d *Doctor) longLived() {
	for _, s := range d.shown {
		if life := s.cert.NotAfter.Sub(s.cert.NotBefore); life > longestLife && !s.cert.IsCA {
			d.add(Warning, "certificate", s.subject, "issue a certificate for a year or less, "+
				"for example with 'rowlock cert issue --replace'; no restart is needed",
				"is valid for a total of %s: a stolen key stays usable until it expires", span(life))
		}
	}
}
