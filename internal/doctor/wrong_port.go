package doctor

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/rpc/fault"
)

// maxResponseBytes limits how much of an HTTP response from an unidentified server is read.
const maxResponseBytes = 1 << 20

const fixPort = "use the address of an API port (default 7300); with TLS, specify the CA with --tls-ca"

const fixUnverifiedToken = "run the doctor with the bootstrap token in --token-file, which members accept without a leader"

// diagnoseRequestError adds a finding for a failed health check or status request. Either the token
// was rejected, or addr is not a working API port.
func (d *Doctor) diagnoseRequestError(ctx context.Context, addr string, err error) {
	s := status.Convert(err)
	denied := s.Code() == codes.Unauthenticated || s.Code() == codes.PermissionDenied
	switch {
	case fault.Reason(s) == "not_leader": // The request needs a leader only for the check of its token.
		d.causeReported = true
		d.tokenRefusedAt = append(d.tokenRefusedAt, addr)
		d.add(Bad, "token", addr, fixUnverifiedToken,
			"the member refuses the token, because it has no record of it and no leader to ask: its data directory may be empty")
	// matches text: gRPC also gives these codes to plain HTTP responses.
	case denied && !strings.Contains(s.Message(), "unexpected HTTP status code"):
		d.causeReported = true
		d.tokenRefusedAt = append(d.tokenRefusedAt, addr)
		if d.Credentials == nil {
			d.add(Bad, "token", addr, "pass a token with --token-file or ROWLOCK_TOKEN", "the server requires a token: %s", s.Message())
			return
		}
		d.add(Bad, "token", addr, "it is invalid, expired or revoked: "+
			"pass a valid token with --token-file or ROWLOCK_TOKEN", "the server rejects the token: %s", s.Message())
	default:
		d.diagnoseWrongPort(ctx, addr, s.Message())
	}
}

// diagnoseWrongPort tries to identify the service at an address where the API does not respond. It
// is often a member's HTTP or Raft port.
func (d *Doctor) diagnoseWrongPort(ctx context.Context, addr, message string) {
	var member struct {
		ID string `json:"node_id"`
	}
	switch code, reason, text := d.get(ctx, addr, "/v1/status"); {
	case code == http.StatusOK && json.Unmarshal([]byte(text), &member) == nil && member.ID != "":
		d.wrongPort(addr, "HTTP port of member "+member.ID, d.apiAddressFix(ctx, addr, member.ID))
	case reason == nodeerror.ReasonForming:
		d.wrongPort(addr, "HTTP port of a server that is waiting to join a cluster", fixPort)
	case (code == http.StatusUnauthorized || code == http.StatusForbidden) && d.servesProbes(ctx, addr):
		d.wrongPort(addr, "HTTP port of a member", fixPort)
	case reason == nodeerror.ReasonRaftPort:
		d.wrongPort(addr, "Raft port of a member", fixPort)
	case !d.diagnoseByHandshake(ctx, addr):
		d.add(Bad, "health", addr, fixPort, "no gRPC response: %s", message)
	}
}

// wrongPort reports which port addr is.
func (d *Doctor) wrongPort(addr, port, fix string) {
	d.causeReported = true
	d.add(Bad, "port", "API "+addr, fix, "this is the %s, not its API port", port)
}

// servesProbes reports whether addr responds to the liveness probe, which needs no token.
func (d *Doctor) servesProbes(ctx context.Context, addr string) bool {
	code, _, _ := d.get(ctx, addr, "/healthz")
	return code == http.StatusOK
}

// diagnoseByHandshake identifies a TLS port that does not respond to this client's requests, and
// reports whether it added a finding. A member's ports differ in the protocols that they negotiate:
// the API offers only HTTP/2, and the Raft port none.
func (d *Doctor) diagnoseByHandshake(ctx context.Context, addr string) bool {
	state, ok := d.handshake(ctx, addr, "h2")
	if !ok {
		return false
	}
	before := len(d.Findings)
	if slices.ContainsFunc(state.PeerCertificates[0].URIs, func(u *url.URL) bool { return u.String() == cert.MemberURI }) {
		if older, _ := d.handshake(ctx, addr, "http/1.1"); older.NegotiatedProtocol != "" {
			d.wrongPort(addr, "HTTP port of a member", fixPort)
		} else if state.NegotiatedProtocol == "" {
			d.wrongPort(addr, "Raft port of a member", fixPort)
		}
	}
	if d.TLS == nil {
		d.causeReported = true
		d.add(Bad, "tls", addr, "specify the servers' CA with --tls-ca or --credentials-dir", "the server uses TLS, but this client has no CA")
	}
	return len(d.Findings) > before
}

// handshake offers one protocol to a TLS server. It does not verify the server, which is safe
// because it sends nothing else.
func (d *Doctor) handshake(ctx context.Context, addr, protocol string) (state tls.ConnectionState, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true, NextProtos: []string{protocol}}}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return state, false
	}
	defer conn.Close()
	if secured, ok := conn.(*tls.Conn); ok {
		state = secured.ConnectionState()
	}
	return state, len(state.PeerCertificates) > 0
}

// apiAddressFix returns advice that names the API address of the member whose HTTP port is at addr.
func (d *Doctor) apiAddressFix(ctx context.Context, addr, id string) string {
	var list struct {
		Members []struct {
			Member struct{ ID string }
			API    string `json:"api_address"`
		}
	}
	if code, _, text := d.get(ctx, addr, "/v1/members"); code == http.StatusOK && json.Unmarshal([]byte(text), &list) == nil {
		for _, m := range list.Members {
			if m.Member.ID == id && m.API != "" {
				return "use its API port: --addr " + advice.ShellWord(dialableAddr(m.API, addr))
			}
		}
	}
	host, _, _ := net.SplitHostPort(addr) // addr is valid, because it was dialed.
	return fmt.Sprintf("use its API port (default 7300): --addr %s", advice.ShellWord(net.JoinHostPort(host, "7300")))
}

// get sends an HTTP GET request and returns the status code, the reason of a refusal in plain text,
// and the body. The code is 0 if the request failed.
func (d *Doctor) get(ctx context.Context, addr, path string) (code int, reason, text string) {
	c, scheme := d.httpClient()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+path, nil)
	if err != nil {
		return 0, "", ""
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, "", ""
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return 0, "", ""
	}
	return resp.StatusCode, resp.Header.Get(nodeerror.ReasonHeader), string(body)
}
