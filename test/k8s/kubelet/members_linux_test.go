package kubelet

import (
	"fmt"
	"strings"
	"testing"
)

// installed installs the chart with unshortened probe and preStop timings, and returns the cluster once all members are voters.
func installed(t *testing.T, replicas int) *cluster {
	t.Helper()
	c := newCluster(t, false).view(t, "rowlock", 4)
	c.install(replicas)
	return c
}

func (c *cluster) install(replicas int) {
	c.t.Helper()
	c.sh(fmt.Sprintf("install --set replicaCount=%d", replicas))
	c.awaitVoters(replicas)
}

// awaitVoters waits until the StatefulSet has settled and the cluster has exactly n members, all healthy voters.
func (c *cluster) awaitVoters(n int) {
	c.t.Helper()
	c.sh(fmt.Sprintf("voters %d", n))
}

func (c *cluster) scale(n int) {
	c.t.Helper()
	c.sh(fmt.Sprintf("kubectl scale statefulset/rowlock -n rowlock --replicas=%d", n))
}

// members returns the running pods of the StatefulSet, by name.
func (c *cluster) members() map[string]*pod {
	members := map[string]*pod{}
	for _, p := range c.list() {
		if p.Namespace == c.namespace && p.Labels["app.kubernetes.io/component"] == "member" {
			members[p.Name] = p
		}
	}
	return members
}

// testStart checks that pods that start together form one cluster. If all are deleted at once, they must return at new addresses with all
// tasks.
func testStart(c *cluster) {
	c.install(3)
	l := c.startLoad()
	l.awaitProgress()
	c.sh("kubectl delete pod -n rowlock -l app.kubernetes.io/component=member --force --grace-period=0")
	c.awaitVoters(3)
	l.forgive()
	l.checkNoFailures("when they are back")
	l.awaitAllHandled()
}

// TestRollout checks that no call fails while the members are replaced one by one.
func TestRollout(t *testing.T) {
	long(t)
	c := installed(t, 3)
	l := c.startLoad()
	l.checkNoFailures("at rest")
	before := c.members()
	c.sh("kubectl rollout restart statefulset/rowlock -n rowlock")
	c.awaitVoters(3)
	l.checkNoFailures("during the rollout")
	for name, p := range c.members() {
		if before[name] == p {
			t.Errorf("%s wasn't replaced", name)
		}
	}
	l.awaitAllHandled()
}

// TestStuckRollout checks that a member that never becomes ready stops the rollout while the others keep serving, and that a rollback
// recovers, also under the admission policy.
func TestStuckRollout(t *testing.T) {
	long(t)
	c := installed(t, 3)
	l := c.startLoad()
	before := c.members()
	c.sh(`helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set 'extraArgs={--no-such-flag}' --set rollout.admissionPolicy=true
		await is 'pod rowlock-2' '.status.containerStatuses[0].restartCount > 1'`)
	for _, name := range []string{"rowlock-0", "rowlock-1"} {
		if p := c.members()[name]; p != before[name] || !p.offered() {
			t.Errorf("%s was touched", name)
		}
	}
	l.checkNoFailures("while the rollout is stuck")
	c.sh("helm rollback rowlock -n rowlock")
	c.awaitVoters(3)
	l.checkNoFailures("on the way back")
	l.awaitAllHandled()
}

// TestRolloutWithHelm3 runs the scenario that TestDocs runs with Helm 4.
func TestRolloutWithHelm3(t *testing.T) {
	long(t)
	script, _ := expand(t, "rollout")
	newCluster(t, true).view(t, "rowlock", 3).sh(script)
}

// TestFailureDuringRollout loses a member's node after the rollout has begun. The quorum must return with the replaced member.
func TestFailureDuringRollout(t *testing.T) {
	long(t)
	c := installed(t, 3)
	l := c.startLoad()
	before := c.members()
	c.sh(`kubectl rollout restart statefulset/rowlock -n rowlock
		await is 'pod rowlock-1' .metadata.deletionTimestamp`)
	c.must(before["rowlock-0"].lose()) // during the preStop pause of rowlock-1
	c.sh(`await is 'pod rowlock-1' '(.metadata.deletionTimestamp | not) and .status.containerStatuses[0].ready'`)
	l.awaitProgress()
	l.forgive()
	l.checkNoFailures("without the node")
	c.sh("kubectl delete pod -n rowlock --force --grace-period=0 rowlock-0")
	c.awaitVoters(3)
	l.awaitAllHandled()
}

// TestNodeLoss disconnects the leader's node. Another member must take over, and once the pod is deleted it must restart with its volume.
func TestNodeLoss(t *testing.T) {
	long(t)
	c := installed(t, 3)
	l := c.startLoad()
	l.awaitProgress()
	lost := c.members()[strings.TrimSpace(c.sh("member cluster status -o json | jq -r .leader_id"))]
	if err := lost.lose(); err != nil {
		t.Fatal(err)
	}
	c.sh(fmt.Sprintf(`moved() { kubectl exec -n rowlock "$1" -- rowlock cluster status -o json | jq -e '.leader_id // "" | . != "" and . != %q'; }
		either() { moved rowlock-0 || moved rowlock-1; }
		await either`, lost.Name))
	l.awaitProgress()
	l.forgive() // including calls in flight to the lost node
	l.checkNoFailures("without the node")
	c.sh("kubectl delete pod -n rowlock --force --grace-period=0 " + lost.Name)
	c.awaitVoters(3)
	if p := c.members()[lost.Name]; p.sandbox.address == lost.sandbox.address {
		t.Error("the pod has its old address")
	}
	l.checkNoFailures("when the pod is back")
	l.awaitAllHandled()
}

// TestScale checks that the number of replicas alone adds and removes members, including the leader, several at once, and members with old
// volumes. No call may fail. Scaling to zero must keep the membership.
func TestScale(t *testing.T) {
	long(t)
	c := installed(t, 1)
	l := c.startLoad()
	scale := func(n int) {
		t.Helper()
		c.scale(n)
		c.awaitVoters(n)
		l.checkNoFailures(fmt.Sprintf("while it was scaled to %d", n))
	}
	scale(3)
	scale(5)
	c.sh("member cluster transfer-leader rowlock-4")
	l.checkNoFailures("while the leadership moved")
	scale(3)
	scale(5) // reuses the old volumes
	scale(1)
	scale(3)

	c.scale(0)
	c.eventually("all have stopped", func() bool { return len(c.members()) == 0 })
	c.scale(3)
	c.awaitVoters(3)
	l.forgive()
	l.checkNoFailures("when they are back")
	l.awaitAllHandled()
}

// TestScaleUnseen checks that no member is removed while the members cannot read the StatefulSet, and that the cluster keeps serving.
func TestScaleUnseen(t *testing.T) {
	long(t)
	c := installed(t, 5)
	l := c.startLoad()
	c.sh(`kubectl delete rolebinding rowlock -n rowlock
		await sh -c '! kubectl auth can-i get statefulset/rowlock -n rowlock --as system:serviceaccount:rowlock:rowlock'`)
	c.scale(3)
	c.eventually("the pods are gone", func() bool { return len(c.members()) == 3 })
	c.sh("await prints 'length == 5' member cluster members -o json")
	l.checkNoFailures("without the API server")
	c.sh("helm upgrade rowlock deploy/helm -n rowlock --reuse-values")
	c.awaitVoters(3)
	l.checkNoFailures("when it is back")
	l.awaitAllHandled()
}
