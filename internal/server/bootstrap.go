package server

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/founding"
	"github.com/rowlock/rowlock/store"
)

// formerMembersWait gives the members of a server's former cluster the time to dial it twice; see
// raftfsm.Node.MayBeSecondCluster.
const formerMembersWait = 3 * time.Second

// newFormer returns the part of the member that finds or bootstraps its cluster.
func (c Config) newFormer() *founding.Former {
	membership := &c.Membership
	replicas := membership.StatefulSet
	return &founding.Former{
		Join:     membership.Join,
		Expect:   membership.BootstrapExpect,
		Refuse:   membership.Exposed,
		Late:     replicas != nil && replicas.Late(c.Node.NodeID, membership.BootstrapExpect),
		APIAddr:  c.API.APIAddr,
		HTTPAddr: c.API.HTTPAddr,
		Version:  c.Version,
		Logger:   c.Logger,
		Security: c.Security,
		Network:  c.Network,
	}
}

// form finds or bootstraps the cluster of a server without state. A server that bootstraps alone,
// and that other machines can dial, first waits for them, so that it acknowledges no task that was
// meant for their cluster.
func (s *Server) form(ctx context.Context, self raftfsm.Forming) (raftfsm.Founding, error) {
	rebuilt, err := store.Rebuilt(s.config.Node.DataDir)
	if err != nil {
		return raftfsm.Founding{}, err
	}
	s.former.Rebuilt = rebuilt && self.ClusterID != ""

	s.config.standIn.stop()
	founding, err := s.former.Form(s.credentials.context(ctx), self)
	if err != nil || !founding.Alone() || !s.config.Membership.RaftReachable {
		return founding, err
	}
	s.config.Logger.Info("waiting for members of an earlier cluster before bootstrapping", "for", formerMembersWait)
	select {
	case <-time.After(formerMembersWait):
		return founding, nil
	case <-ctx.Done():
		return raftfsm.Founding{}, ctx.Err()
	}
}

func (m *MembershipConfig) bootstrapsAloneMetric() prometheus.Collector {
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "rowlock_bootstraps_alone",
		Help: "1 if the server has `--bootstrap-expect 1` and no `--join`, and would therefore start a new cluster after losing its disk.",
	})
	if m.BootstrapExpect == 1 && len(m.Join) == 0 {
		gauge.Set(1)
	}
	return gauge
}
