package statefulset

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
)

const (
	// followEvery is how often the leader reads the StatefulSet. A terminating pod keeps serving
	// for longer than this; see preStop in the Helm chart.
	followEvery = time.Second
	// warnEvery is the interval between warnings about a persistent error.
	warnEvery = 10 * time.Minute
)

// Node is a member of the cluster.
type Node interface {
	Serving() bool
	Status() raftfsm.Status
	Release(ctx context.Context, surplus []string) error
}

// Follow removes the members that the StatefulSet no longer has pods for. It acts only while n is
// the leader, and runs until ctx is done.
func (s *Set) Follow(ctx context.Context, n Node, log *slog.Logger) {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	var lastWarning string
	var at time.Time
	for {
		if n.Serving() {
			err := s.follow(ctx, n)
			_, moved := errors.AsType[*raftfsm.NotLeaderError](err)
			switch {
			case err == nil:
				lastWarning = ""
			case ctx.Err() != nil, moved: // the next leader continues
			case err.Error() != lastWarning || time.Since(at) > warnEvery:
				lastWarning = err.Error()
				at = time.Now()
				log.Warn("cannot read the StatefulSet's replica count; retrying", "statefulset", s.Namespace+"/"+s.Name, "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// follow performs one check. It reads the membership before the replica count. In the other order,
// a member that joined after a scale-up could be compared with an outdated count and removed.
func (s *Set) follow(ctx context.Context, n Node) error {
	st := n.Status()
	now, err := s.fetch(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return n.Release(ctx, s.surplusMembers(now, st))
}

// surplusMembers returns the members that no longer have a pod, highest ordinal first. It ignores
// members whose address is in another domain, because they belong to another StatefulSet, whose
// pods may have the same names.
func (s *Set) surplusMembers(now *scale, st raftfsm.Status) []string {
	own := domain(st.Address, st.NodeID)
	numbers := map[string]int{}
	var surplus []string
	for _, m := range st.Members {
		if number, ok := s.ordinal(m.NodeID); ok && now.surplus(number) && domain(m.Address, m.NodeID) == own {
			numbers[m.NodeID] = number
			surplus = append(surplus, m.NodeID)
		}
	}
	slices.SortFunc(surplus, func(a, b string) int { return numbers[b] - numbers[a] })
	return surplus
}

// domain returns the part of a pod's host name after the pod name, which identifies the headless
// service and the namespace.
func domain(address, pod string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return strings.TrimPrefix(host, pod+".")
}
