package raftfsm

import "github.com/prometheus/client_golang/prometheus"

// memberCollector exports the leader's view of each member, which covers members that the metrics
// scraper cannot reach.
type memberCollector struct {
	node            *Node
	silent, healthy *prometheus.Desc
	clock           *prometheus.Desc
}

func newMemberCollector(n *Node) *memberCollector {
	label := []string{"member"}
	return &memberCollector{
		node: n,
		silent: prometheus.NewDesc("rowlock_member_silent_seconds",
			"How long a member has not responded to the leader, or 0 if it responds. Leader only.", label, nil),
		clock: prometheus.NewDesc("rowlock_member_clock_offset_seconds",
			"How far a member's clock is ahead of the time on which the voters agree. Leader only.", label, nil),
		healthy: prometheus.NewDesc("rowlock_member_healthy", "1 if a member responds to the leader and is up to "+
			"date. Leader only.", label, nil),
	}
}

func (c *memberCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.silent
	ch <- c.healthy
	ch <- c.clock
}

func (c *memberCollector) Collect(ch chan<- prometheus.Metric) {
	members, err := c.node.Members()
	if err != nil { // this member is not the leader
		return
	}
	// While a wiped server rejoins, two members can have the same node ID. Export only the first,
	// because labels must be unique.
	shown := map[string]bool{}
	for _, m := range members {
		if shown[m.Member.NodeID] || m.Unknown { // any value would call an unknown member either up or down
			continue
		}
		shown[m.Member.NodeID] = true
		healthy := 0.0
		if m.Healthy {
			healthy = 1
		}
		ch <- prometheus.MustNewConstMetric(c.silent, prometheus.GaugeValue, m.Silent.Seconds(), m.Member.NodeID)
		ch <- prometheus.MustNewConstMetric(c.healthy, prometheus.GaugeValue, healthy, m.Member.NodeID)
		if m.Problem == "" && m.Condition != nil && m.Condition.Clock != nil {
			ch <- prometheus.MustNewConstMetric(c.clock, prometheus.GaugeValue, m.Condition.Clock.Offset.Seconds(), m.Member.NodeID)
		}
	}
}
