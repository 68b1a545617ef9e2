package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// checkAudit checks that the audit log has exactly the given actions, newest first, and that all succeeded.
func checkAudit(t *testing.T, c *sim.Cluster, p *sim.Program, want ...string) {
	t.Helper()
	list, err := rowlockv1.NewAccessServiceClient(p.Conn()).ListAudit(t.Context(), &rowlockv1.ListAuditRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, record := range list.GetRecords() {
		got = append(got, record.GetAction())
		if record.GetOutcome() != "done" {
			t.Errorf("%s has the outcome %q", record.GetAction(), record.GetOutcome())
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log has %q, want %q", got, want)
	}
	if strings.Contains(c.Log(), "not recorded in the audit log") {
		t.Error("a member reports a lost record")
	}
}

func TestActionsThatEndTheLeadershipAreAuditedOnce(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 3}, func(t *testing.T, c *sim.Cluster) {
		c.AwaitVoters(3)
		p := c.Program("operator")
		cluster := rowlockv1.NewClusterServiceClient(p.Conn())
		for _, m := range c.Members {
			m.SetDiskDelay(30 * time.Millisecond) // a new leader is known before it serves
		}
		if _, err := cluster.TransferLeadership(t.Context(), &rowlockv1.TransferLeadershipRequest{}); err != nil {
			t.Fatal(err)
		}
		if _, err := cluster.DemoteMember(t.Context(), &rowlockv1.DemoteMemberRequest{Id: c.Leader().Name}); err != nil {
			t.Fatal(err)
		}
		if _, err := cluster.RemoveMember(t.Context(), &rowlockv1.RemoveMemberRequest{Id: c.Leader().Name}); err != nil {
			t.Fatal(err)
		}
		checkAudit(t, c, p, "remove member", "demote member", "transfer leadership")
	})
}

func TestTransferIsAuditedAfterALongElection(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 3}, func(t *testing.T, c *sim.Cluster) {
		c.AwaitVoters(3)
		p, leader := c.Program("operator"), c.Leader()
		for _, m := range c.Members {
			m.SetDiskDelay(100 * time.Millisecond)
		}
		go func() {
			if response, err := p.HTTP.Post(leader.URL+"/v1/leader:transfer", "application/json", strings.NewReader("{}")); err == nil {
				response.Body.Close()
			}
		}()
		c.Await("the leader to yield", func() bool { return !leader.Status().Serving })
		for _, m := range c.Others(leader) {
			m.Kill()
		}
		time.Sleep(20 * time.Second) // fixed wait: in fake time, longer than any request waits for its record
		for _, m := range c.Others(leader) {
			m.Start()
		}
		c.Leader()
		if err := leader.Stop(); err != nil { // it first writes the record
			t.Fatal(err)
		}
		checkAudit(t, c, p, "transfer leadership")
	})
}

func TestTransferWithoutANameRecordsTheNewLeader(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 3}, func(t *testing.T, c *sim.Cluster) {
		c.AwaitVoters(3)
		p := c.Program("operator")
		if _, err := rowlockv1.NewClusterServiceClient(p.Conn()).TransferLeadership(t.Context(), &rowlockv1.TransferLeadershipRequest{}); err != nil {
			t.Fatal(err)
		}
		checkAudit(t, c, p, "transfer leadership")
		log, err := rowlockv1.NewAccessServiceClient(p.Conn()).ListAudit(t.Context(), &rowlockv1.ListAuditRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := log.GetRecords()[0].GetTarget(), c.Leader().Name; got != want {
			t.Errorf("the target is %q, want %q", got, want)
		}
	})
}
