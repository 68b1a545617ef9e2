package rpc

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The direct routes must behave as the gateway does. A method override to POST selects the gateway's handler of the same route.
func TestDirectRoutesMatchTheGateway(t *testing.T) {
	t.Parallel()
	group, root := startGuarded(t, 2)
	made, err := pb.NewAccessServiceClient(group[0].conn).CreateToken(withToken(group[0].ctx(), root), &pb.CreateTokenRequest{
		Name: "a", Grants: []*pb.Grant{{Role: "producer", Queues: []string{"mine"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	mine, id := `{"tasks":[{"queue":"mine"}]}`, regexp.MustCompile(`"[0-9A-Z]{13}"`)
	tooLarge := `{"tasks":[{"queue":"mine","payload":"` + strings.Repeat("A", 7<<20) + `"}]}`
	for _, c := range []struct {
		path, body, header, value string
		want                      int
	}{
		{"/v1/tasks", mine, "", "", 200},
		{"/v1/tasks", "\ufeff" + mine, "", "", 200},
		{"/v1/tasks", mine, "Authorization", "Bearer wrong", 401},
		{"/v1/tasks", mine, "Grpc-Timeout", "soon", 400},
		{"/v1/tasks", `{"tasks":[{"queue":"theirs"}]}`, "", "", 403},
		{"/v1/tasks", `{"tasks":[{"queue":"mine","depends_on":["0000000000ZZZ"]}]}`, "", "", 403},
		{"/v1/tasks", `{"queue":"mine"}`, "", "", 400},
		{"/v1/tasks", "", "", "", 400},
		{"/v1/tasks", tooLarge, "", "", 429},
		{"/v1/journals:write", `{}`, "", "", 403},
		{"/v1/journals:write", `{}`, "Authorization", "Bearer " + root, 400},
	} {
		for i, m := range group {
			post := func(override bool) (int, string) {
				r, _ := http.NewRequestWithContext(m.ctx(), "POST", "http://"+m.server.HTTPAddr()+c.path, strings.NewReader(c.body))
				r.Header.Set("Authorization", "Bearer "+made.GetSecret())
				if c.header != "" {
					r.Header.Set(c.header, c.value)
				}
				if override {
					r.Header.Set("X-HTTP-Method-Override", "POST")
				}
				resp, err := http.DefaultClient.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				text, _ := io.ReadAll(resp.Body)
				return resp.StatusCode, resp.Header.Get("Content-Type") + " " + id.ReplaceAllString(string(text), "ID")
			}
			code, got := post(false)
			if wantCode, want := post(true); code != c.want || code != wantCode || got != want {
				t.Errorf("member %d, %s %.60s: got %d %s, want %d; the gateway returns %d %s", i, c.path, c.body, code, got, c.want, wantCode, want)
			}
		}
	}
}
