package access_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestOneTeamCannotTakeAllSlots fills each pool with one token. Another token of the same team is then refused, and another team is not.
func TestOneTeamCannotTakeAllSlots(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		first, second := c.grant("first", "operator:billing.*"), c.grant("second", "operator:billing.*,billing.in", "viewer:*")
		mail := c.grant("mail", "operator:mail.*")
		for _, queue := range []string{"billing.in", "mail.out"} {
			c.do(c.root, "Enqueue", `{"tasks":[%s]}`, strings.Repeat(fmt.Sprintf(`{"queue":%q},`, queue), 999)+fmt.Sprintf(`{"queue":%q}`, queue))
		}
		for name, pool := range map[string]struct {
			limit int
			take  func(token, queue string) bool
		}{
			"watches": {watch.MaxStreams, func(token, _ string) bool {
				_, err := must[pb.WatchService_WatchClient](t)(pb.NewWatchServiceClient(c.conn).Watch(c.as(token), &pb.WatchRequest{})).Recv()
				return status.Code(err) == codes.OK
			}},
			"live streams": {httpapi.MaxLiveStreams, func(token, _ string) bool {
				url, body := "http://"+c.api.HTTPAddr()+"/v1/live", strings.NewReader(`{"calls": [{"path": "whoami"}]}`)
				req := must[*http.Request](t)(http.NewRequestWithContext(c.as(""), http.MethodPost, url, body))
				req.Header.Set("Authorization", "Bearer "+token)
				response := must[*http.Response](t)(c.http.Do(req))
				t.Cleanup(func() { response.Body.Close() })
				return response.StatusCode == http.StatusOK
			}},
			"bulk operations": {task.MaxOperations, func(token, queue string) bool {
				_, err := c.try(token, "StartOperation", `{"action":"cancel", "rate":1, "selection":{"queue":%q, "where":"%s"}}`, queue, "priority >= 0")
				c.do(c.root, "Enqueue", `{"tasks":[%s{"queue":%q}]}`, strings.Repeat(fmt.Sprintf(`{"queue":%q},`, queue), 99), queue)
				return err == nil
			}},
		} {
			for i := range pool.limit {
				if !pool.take(first, "billing.in") {
					t.Fatalf("%s: one team got %d, want %d", name, i, pool.limit)
				}
			}
			if same, other := pool.take(second, "billing.in"), pool.take(mail, "mail.out"); same || !other {
				t.Errorf("%s: got admitted = %t for the same team and %t for another, want false and true", name, same, other)
			}
		}
	})
}
