package access_test

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/access"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// follow opens a live stream and returns a scanner of its lines.
func (c *cluster) follow(token, body string) *bufio.Scanner {
	c.t.Helper()
	req := must[*http.Request](c.t)(http.NewRequestWithContext(c.as(""), http.MethodPost, "http://"+c.api.HTTPAddr()+"/v1/live", strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer "+token)
	response := must[*http.Response](c.t)(c.http.Do(req))
	c.t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != http.StatusOK {
		c.t.Fatal(response.Status)
	}
	return bufio.NewScanner(response.Body)
}

// await returns the next line that contains a text.
func await(t *testing.T, lines *bufio.Scanner, text string) string {
	t.Helper()
	for lines.Scan() {
		if strings.Contains(lines.Text(), text) {
			return lines.Text()
		}
	}
	t.Fatalf("the stream ended without %s: %v", text, lines.Err())
	return ""
}

// TestLiveStreamsAreAuthorizedPerCaller checks that each follower of a call gets the response for its own token, even if others follow the
// same call, and only while that token is valid.
func TestLiveStreamsAreAuthorizedPerCaller(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mine", "delay_seconds":3600}]}`)
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"foreign", "delay_seconds":3600}]}`)
		const body = `{"calls": [{"path": "queues"}, {"path": "whoami"}, {"path": "tokens"}]}`
		mine, same, all := c.token("ada", access.Reader, "mine"), c.token("bob", access.Reader, "mine"), c.token("eve", access.Reader)
		seen := map[string]*bufio.Scanner{}
		for name, token := range map[string]string{"ada": mine, "bob": same, "eve": all} {
			seen[name] = c.follow(token, body)
		}
		for name, lines := range seen {
			told := map[string]string{}
			for len(told) < 3 { // one call may be updated twice before another has its first response
				line := await(t, lines, `{"call":`)
				told[line[:len(`data: {"call":0`)]] = line
			}
			if queues := told[`data: {"call":0`]; strings.Contains(queues, `"foreign"`) != (name == "eve") || !strings.Contains(queues, `"mine"`) {
				t.Errorf("%s sees %s", name, queues)
			}
			if who := told[`data: {"call":1`]; !strings.Contains(who, `"name":"`+name+`"`) {
				t.Errorf("%s is %s", name, who)
			}
			if tokens := told[`data: {"call":2`]; !strings.Contains(tokens, `"status":403`) || !strings.Contains(tokens, name+" may not") {
				t.Errorf("%s, of tokens: %s", name, tokens)
			}
		}
		must[*pb.RevokeTokenResponse](t)(pb.NewAccessServiceClient(c.conn).RevokeToken(c.as(c.root), &pb.RevokeTokenRequest{Name: "ada"}))
		await(t, seen["ada"], "event: error")
		await(t, seen["ada"], "revoked")
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mine", "delay_seconds":3600}]}`)
		await(t, seen["bob"], `"scheduled":"`)
	})
}
