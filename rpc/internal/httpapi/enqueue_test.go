package httpapi_test

import (
	"io"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestHTTPWritesOnEveryMember checks the status of valid, unauthorized and malformed writes at the leader and at a follower.
func TestHTTPWritesOnEveryMember(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 2)
		made, err := pb.NewAccessServiceClient(group[0].Conn).CreateToken(rpctest.WithToken(group[0].Ctx(), root), &pb.CreateTokenRequest{
			Name: "a", Grants: []*pb.Grant{{Role: "producer", Queues: []string{"mine"}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		mine := `{"tasks":[{"queue":"mine"}]}`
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
			{"/v1/tasks", `{"tasks":[{"queue":"mine","depends_on":["00Z0000000ZZZ"]}]}`, "", "", 403},
			{"/v1/tasks", `{"queue":"mine"}`, "", "", 400},
			{"/v1/tasks", "", "", "", 400},
			{"/v1/tasks", tooLarge, "", "", 413},
			{"/v1/journals:write", `{}`, "", "", 403},
			{"/v1/journals:write", `{}`, "Authorization", "Bearer " + root, 400},
		} {
			for i, m := range group {
				header := []string{"Authorization", "Bearer " + made.GetSecret()}
				if c.header != "" {
					header = append(header, c.header, c.value)
				}
				resp := m.Request("POST", c.path, c.body, header...)
				text, _ := io.ReadAll(resp.Body)
				if resp.StatusCode != c.want || resp.Header.Get("Content-Type") != "application/json" {
					t.Errorf("member %d, %s %.60s: got %d %s, want %d with JSON", i, c.path, c.body, resp.StatusCode, text, c.want)
				}
			}
		}
	})
}
