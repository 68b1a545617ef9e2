package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxResponseBytes limits how much of an HTTP response from an unidentified server is read.
const maxResponseBytes = 1 << 20

// diagnoseRequestError adds a finding for a failed API request. Either the token was rejected, or addr is not a working API port.
func (d *Doctor) diagnoseRequestError(ctx context.Context, addr string, err error) {
	s := status.Convert(err)
	switch s.Code() {
	case codes.Unauthenticated, codes.PermissionDenied:
		d.explained = true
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

// diagnoseWrongPort tries to identify the service at an address where the API does not respond. It is often a member's HTTP or Raft port.
func (d *Doctor) diagnoseWrongPort(ctx context.Context, addr, message string) {
	const other = "use the address of an API port (default 7300); with TLS, specify the CA with --tls-ca"
	var member struct {
		ID string `json:"node_id"`
	}
	code, text := d.get(ctx, addr, "/v1/status")
	switch {
	case code == http.StatusOK && json.Unmarshal([]byte(text), &member) == nil && member.ID != "":
		d.explained = true
		d.add(Bad, "port", "API "+addr, d.apiAddressFix(ctx, addr, member.ID), "this is the HTTP port of member %s, not its API port", member.ID)
	case isFormingMessage(text):
		d.explained = true
		d.add(Bad, "port", "API "+addr, other, "this is the HTTP port of a server that is waiting to join a cluster, not its API port")
	case strings.Contains(text, "Raft port"):
		d.explained = true
		d.add(Bad, "port", "API "+addr, other, "this is the Raft port of a member, not its API port")
	default:
		d.add(Bad, "health", addr, other, "no gRPC response: %s", message)
	}
}

// apiAddressFix returns advice that names the API address of the member whose HTTP port is at addr.
func (d *Doctor) apiAddressFix(ctx context.Context, addr, id string) string {
	var list struct {
		Members []struct {
			Member struct{ ID string }
			API    string `json:"api_address"`
		}
	}
	if code, text := d.get(ctx, addr, "/v1/members"); code == http.StatusOK && json.Unmarshal([]byte(text), &list) == nil {
		for _, m := range list.Members {
			if m.Member.ID == id && m.API != "" {
				return "use its API port: --addr " + withPort(m.API, addr)
			}
		}
	}
	host, _, _ := net.SplitHostPort(addr) // addr is valid, because it was dialed.
	return fmt.Sprintf("use its API port (default 7300): --addr %s", net.JoinHostPort(host, "7300"))
}

// get sends an HTTP GET request and returns the status code and the body. The code is 0 if the request failed.
func (d *Doctor) get(ctx context.Context, addr, path string) (code int, text string) {
	c, scheme := d.http()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+path, nil)
	if err != nil {
		return 0, ""
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return 0, ""
	}
	return resp.StatusCode, string(body)
}
