package sim_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

func TestFrozenWorkerIsFoundAfterEveryMemberRestarted(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		api := pb.NewWorkerServiceClient(c.Program("operator").Conn())
		frozen := c.Program("frozen")
		frozen.Work(worker.Config{Queues: map[string]int{"mail": 1}}, "send", func(context.Context, *worker.RawTask) error { return nil })
		time.Sleep(30 * time.Second) // fixed wait: in fake time, so that the last heartbeat is not the first
		frozen.Freeze()
		frozenAt := time.Now()
		time.Sleep(time.Minute) // fixed wait: in fake time
		for _, m := range c.Members {
			if err := m.Stop(); err != nil {
				t.Fatal(err)
			}
			m.Start()
			c.AwaitVoters(3)
		}

		list, err := api.ListWorkers(t.Context(), &pb.ListWorkersRequest{Search: "mail send", LostLimit: 10}, grpc.WaitForReady(true))
		if err != nil || len(list.GetLost()) != 1 {
			t.Fatalf("got %v and %v, want one lost worker", list, err)
		}
		lost := list.GetLost()[0]
		if off := frozenAt.Sub(lost.GetHeartbeatAt().AsTime()).Abs(); off > 11*time.Second || lost.GetLostReason() != "expired" {
			t.Errorf("got %v, want it expired, and last seen within a heartbeat of %v", lost, frozenAt)
		}
	})
}

func TestLastUseOfATokenIsTrue(t *testing.T) {
	t.Parallel()
	config := secured(t, false)
	asAdmin := config.ConfigureClient
	var secret string
	config.ConfigureClient = func(p *sim.Program, c *client.Config) {
		asAdmin(p, c)
		if p.String() == "worker" {
			c.CallCredentials = client.Token(func() (string, error) { return secret, nil }, true)
		}
	}
	sim.Run(t, config, func(t *testing.T, c *sim.Cluster) {
		admin := c.Program("admin")
		api := pb.NewAccessServiceClient(admin.Conn())
		made, err := api.CreateToken(t.Context(), &pb.CreateTokenRequest{Name: "app", Grants: []*pb.Grant{{Role: "worker"}, {Role: "viewer"}}})
		if err != nil {
			t.Fatal(err)
		}
		secret = made.GetSecret()
		expect := func(when string, want time.Time) {
			t.Helper()
			list, err := api.ListTokens(t.Context(), &pb.ListTokensRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if got := list.GetTokens()[0].GetSecrets()[0].GetLastUsedAt().AsTime(); want.Sub(got).Abs() > 2*time.Second {
				t.Errorf("%s: last used at %v, want %v", when, got, want)
			}
		}
		useAt := func(m *sim.Member) time.Time {
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, m.URL+"/v1/queues?stale=true", nil)
			request.Header.Set("Authorization", "Bearer "+secret)
			response, err := admin.HTTP.Do(request)
			if err != nil || response.StatusCode != http.StatusOK {
				t.Fatal(response, err)
			}
			response.Body.Close()
			return time.Now()
		}

		crashAfterUse := func(when string, m *sim.Member) {
			t.Helper()
			usedAt := useAt(m)
			time.Sleep(1500 * time.Millisecond) // fixed wait: in fake time
			m.Kill()
			m.Start()
			c.AwaitVoters(3)
			expect(when, usedAt)
		}
		crashAfterUse("after the first use, whose leader has died", c.Leader())
		time.Sleep(2 * time.Minute) // fixed wait: in fake time
		crashAfterUse("after a much later use, whose follower has died", c.Others(c.Leader())[0])

		expect("after a request", useAt(c.Leader()))
		time.Sleep(10 * time.Second) // fixed wait: in fake time; the stored use stays recent, so the next one is not due at once
		follower := c.Others(c.Leader())[0]
		usedAt := useAt(follower)
		expect("after a request that a follower served", usedAt)

		time.Sleep(time.Minute) // fixed wait: in fake time, until the idle token's use is stored
		follower.Kill()
		follower.Start()
		c.AwaitVoters(3)
		c.Leader().Kill()
		c.Leader()
		expect("after the members that knew of it have died", usedAt)

		c.Program("worker").Work(worker.Config{Queues: map[string]int{"mail": 1}}, "send", func(context.Context, *worker.RawTask) error { return nil })
		time.Sleep(27 * time.Second) // fixed wait: in fake time
		expect("while a stream is open", time.Now())

		before := c.Leader().Status().LastIndex
		time.Sleep(3 * time.Minute) // fixed wait: in fake time
		if entries := c.Leader().Status().LastIndex - before; entries > 60 {
			t.Errorf("a worker that keeps using its token caused %d log entries in three minutes", entries)
		}
	})
}
