package httpapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
)

func TestIdempotencyKey(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		replayed := func(path, key, body string) bool {
			t.Helper()
			resp := m.Request(http.MethodPost, path, body, "Idempotency-Key", key)
			var out struct{ Replayed bool }
			if err := json.NewDecoder(resp.Body).Decode(&out); err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("%s with key %q: %s, %v", path, key, resp.Status, err)
			}
			return out.Replayed
		}
		const tasks = `{"tasks": [{"queue": "q"}]`
		long := strings.Repeat("k", 254)
		for i, c := range []struct {
			path, key, body string
			want            bool
		}{
			{"/v1/tasks", "a", tasks + "}", false},
			{"/v1/tasks", "a", tasks + "}", true},
			{"/v1/tasks", `"a"`, tasks + "}", true},
			{"/v1/tasks", "", tasks + `, "request_id": "a"}`, true},
			{"/v1/tasks", "a", tasks + `, "request_id": "b"}`, false},
			{"/v1/tasks", long + "1", tasks + "}", false},
			{"/v1/tasks", long + "2", tasks + "}", false},
			{"/v1/tasks", long + "1", tasks + "}", true},
			{"/v1/tasks", "\xff", tasks + "}", false},
			{"/v1/tasks", "\xff", tasks + "}", true},
			{"/v1/batches", "c", "", false},
			{"/v1/batches", "c", "", true},
			{"/v1/queues/q:pause", "d", "{}", false},
		} {
			if got := replayed(c.path, c.key, c.body); got != c.want {
				t.Errorf("request %d: replayed is %t", i, got)
			}
		}
	})
}
