package rpc

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestTokensWithoutALeader checks that an isolated member stops serving task data but can still be diagnosed.
func TestTokensWithoutALeader(t *testing.T) {
	t.Parallel() // the test waits for a leader until a timeout
	var clock atomic.Int64
	clock.Store(time.Now().Unix())
	group, root := startGuarded(t, 2, func(_ *raftfsm.Config, c *Config) {
		c.Now, c.timeoutScale = func() time.Time { return time.Unix(clock.Load(), 0) }, 1
	})
	m, follower := group[0], group[1]
	req := &pb.CreateTokenRequest{Name: "a", Grants: []*pb.Grant{{Role: "reader"}}}
	made, err := pb.NewAccessServiceClient(m.conn).CreateToken(withToken(m.ctx(), root), req)
	if err != nil {
		t.Fatal(err)
	}
	token := made.GetSecret()
	read := func(token string) codes.Code {
		_, err := m.queues.ListQueues(withToken(m.ctx(), token), &pb.ListQueuesRequest{Stale: true})
		return status.Code(err)
	}
	watch, err := pb.NewWatchServiceClient(m.conn).Watch(withToken(m.ctx(), token), &pb.WatchRequest{})
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	// The leader steps down and cannot be elected again. Stopping it instead would start a transfer, which the follower may or may not win.
	follower.stop()
	m.until("there is no leader", func() bool { return !m.node.Serving() && m.node.OtherLeader() == "" })
	clock.Add(9)
	if code := read(token); code != codes.OK {
		t.Errorf("after 9 s: %s, want OK", code)
	}
	clock.Add(2)
	if stored, bootstrap := read(token), read(root); stored != codes.Unavailable || bootstrap != codes.OK {
		t.Errorf("after 11 s: %s with a stored token, %s with the bootstrap token", stored, bootstrap)
	}
	for err == nil {
		_, err = watch.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("the stream ended with %v, want Unavailable", err)
	}
	if _, err := m.cluster.GetStatus(withToken(m.ctx(), token), &pb.GetStatusRequest{}); err != nil {
		t.Errorf("status: %v", err)
	}
	scrape, _ := http.NewRequestWithContext(m.ctx(), http.MethodGet, "http://"+m.server.HTTPAddr()+"/metrics", nil)
	scrape.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(scrape)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("metrics: %v, %v", response, err)
	}
	response.Body.Close()
}

// TestOIDCGrantsNeedTheirLevel checks that a cluster refuses the grants that its older members would misread.
func TestOIDCGrantsNeedTheirLevel(t *testing.T) {
	m := start(t, func(c *raftfsm.Config, _ *Config) { c.SupportedLevel = task.LevelOIDCGrants - 1 })
	for req, want := range map[*pb.CreateTokenRequest]codes.Code{
		{Name: "a", Subject: "a"}:                 codes.OK,
		{Name: "b", Subject: "b", TtlSeconds: 60}: codes.Unavailable,
		{Name: "c", Group: "c"}:                   codes.Unavailable,
	} {
		req.Grants = []*pb.Grant{{Role: "reader"}}
		if _, err := pb.NewAccessServiceClient(m.conn).CreateToken(m.ctx(), req); status.Code(err) != want {
			t.Errorf("%v: %v, want %s", req, err, want)
		}
	}
}
