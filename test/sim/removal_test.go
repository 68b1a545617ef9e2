package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// A supervisor restarts a member that fails /healthz, which then rejoins. That must not undo the removal of a running member.
func TestOnlyAMemberThatWasRemovedWhileUnresponsiveFailsHealthz(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		m, p := c.Leader(), c.Program("admin")
		api := rowlockv1.NewClusterServiceClient(p.Conn())
		remove := func() {
			t.Helper()
			if _, err := api.RemoveMember(t.Context(), &rowlockv1.RemoveMemberRequest{Id: m.Name}); err != nil {
				t.Fatal(err)
			}
		}
		check := func(when, want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := bodyOf(t.Context(), p, m.URL+"/healthz"); !strings.HasPrefix(got, want) {
				t.Fatalf("%s: /healthz says %q, want %q", when, got, want)
			}
		}
		remove()
		check("removed while it responded", "ok")
		st := m.Status()
		_, err := api.JoinCluster(t.Context(), &rowlockv1.JoinClusterRequest{
			Member: &rowlockv1.Member{ServerId: st.ServerID, Address: st.Address}, ClusterId: st.ClusterID, FeatureLevel: st.SupportedLevel,
		})
		if err != nil {
			t.Fatal(err)
		}
		c.AwaitVoters(3)
		// After a short absence, the member still receives the entry that removes it.
		for _, absence := range []time.Duration{0, 30 * time.Second} {
			check("a member again", "ok")
			heal := c.Isolate(m)
			time.Sleep(3 * time.Second)
			remove()
			time.Sleep(absence)
			heal()
			check("removed while it was cut off", "this member was removed")
			m.Kill()
			m.Start()
			c.AwaitVoters(3)
		}
		check("restarted", "ok")
	})
}
