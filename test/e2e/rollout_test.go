package e2e

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/test/cluster"
)

// TestStatefulSetRevisionHoldsANeededMember checks that with --statefulset-revision, a member keeps serving after SIGTERM while the quorum
// needs it. The Kubernetes API server is unavailable, so the member assumes a rollout. TestHold covers the API server's responses.
func TestStatefulSetRevisionHoldsANeededMember(t *testing.T) {
	t.Parallel()
	kubernetes := httptest.NewServer(http.NotFoundHandler()) // without TLS, so no request reaches it
	t.Cleanup(kubernetes.Close)
	host, port, err := net.SplitHostPort(kubernetes.Listener.Addr().String())
	noError(t, err)
	c := newCluster(t, 3, "--statefulset", "default/rowlock", "--statefulset-revision", "old")
	c.Customize = func(_ int, cmd *cluster.Command) {
		cmd.Env = append(cmd.Env, "KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port)
	}
	c.start(0, 1, 2)
	c.voters(0, 3)
	leader := c.leader(0)
	kill(t, c.Node((leader+1)%3).Process)
	needed := c.Node((leader + 2) % 3)
	signal(t, needed.Process, syscall.SIGTERM)
	cluster.Eventually(t, "the member pauses the rollout", func(context.Context) (bool, error) {
		select {
		case <-needed.Exited():
			t.Fatal("the member stopped although the quorum needs it")
		default:
		}
		return strings.Contains(needed.Stderr.String(), "the rollout is paused"), nil
	})
	enqueue(t, connect(t, needed), "q", "1")
}
