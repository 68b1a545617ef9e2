package doctor

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// clockWarning and clockBad are the thresholds for a member's clock offset from this machine or
// from another member.
const clockWarning, clockBad = 500 * time.Millisecond, 5 * time.Second

// isFormingMessage reports whether text is the response of a server that has not joined a cluster
// yet. Older versions say "group".
func isFormingMessage(text string) bool {
	return strings.Contains(text, "waits for its cluster") || strings.Contains(text, "waits for its group")
}

// minRoundTrips is the number of requests of which the fastest gives the round-trip time. If all of
// them are slow, up to maxRoundTrips requests are sent, because this machine may have been briefly
// busy.
const minRoundTrips, maxRoundTrips = 3, 10

// member is a member that responded.
type member struct {
	addr      string // API address at which it was contacted
	status    *rowlockv1.GetStatusResponse
	offset    time.Duration // clock offset from this machine, valid if hasOffset is set
	hasOffset bool
	values    metrics // nil if the metrics were not read
	diskFull  bool    // it lacks disk space for new tasks
}

// examineMember checks the API at addr, and adds the member to d.members if it responds.
func (d *Doctor) examineMember(ctx context.Context, addr string) {
	if d.examined[addr] {
		return
	}
	d.examined[addr] = true
	if !d.checkPort(ctx, "API", addr) || !d.checkTLS(ctx, addr) {
		return
	}
	conn, err := d.dial(addr)
	if err != nil {
		d.add(Bad, "api", addr, "", "%s", err)
		return
	}
	defer conn.Close()
	if !d.health(ctx, conn, addr) {
		return
	}
	m := &member{addr: addr}
	trip := d.measure(ctx, conn, m)
	if m.status == nil {
		return
	}
	id := m.status.GetNodeId()
	if m.status.GetRole() == "forming" {
		d.explained = true
		d.add(Bad, "group", id, "start the other servers with the same --join and --bootstrap-expect, "+
			"and check that they can reach each other's API ports",
			"it is waiting to join a cluster: %s", cmp.Or(m.status.GetDegraded(), "the other servers have not been found"))
		return
	}
	if !d.ClientOnly { // On this connection, because a load balancer may send the next one to another member.
		d.settings[addr] = d.fetchSettings(ctx, conn)
	}
	for _, other := range d.members {
		if other.status.GetNodeId() == id && other.status.GetClusterId() == m.status.GetClusterId() {
			return // The member was already examined at another address.
		}
	}
	d.members = append(d.members, m)
	grade, fix := Good, ""
	if trip > slowRoundTrip {
		grade, fix = Warning, "latency from this host is high: run workers and producers closer to the servers, "+
			"and members close to each other"
	}
	d.add(grade, "round trip", addr, fix, "%s to %s", span(trip), id)
	d.version(m)
	d.checkHeldLevel(m)
	d.clock(m)
	d.checkAgreedTime(m)
	if reason := otherProblems(m); !d.checkDiskFull(ctx, conn, m) && reason != "" && !d.reportsMemory(reason) {
		fix := "check the member's log and disk"
		switch {
		case m.wasRemoved():
			fix = "stop it, and remove its address from the clients and from --addr"
		case m.mayBeSecondCluster():
			fix = "follow the advice that fits: its log names the cluster that dials it"
		}
		d.add(Bad, "degraded", id, fix, "%s", reason)
	}
}

// wasRemoved reports whether a member says that it was removed from its cluster.
func (m *member) wasRemoved() bool {
	return strings.Contains(m.status.GetDegraded(), "it was removed from the cluster")
}

// mayBeSecondCluster reports whether a server says that it refuses requests because it may have
// started a second cluster.
func (m *member) mayBeSecondCluster() bool {
	return strings.Contains(m.status.GetDegraded(), "members of another cluster keep dialing it")
}

// health sends a gRPC health check, as a load balancer or Kubernetes would. It reports whether the
// member can be examined further.
func (d *Doctor) health(ctx context.Context, conn *grpc.ClientConn, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	resp, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	switch {
	case err != nil && (status.Code(err) == codes.Unimplemented || isFormingMessage(err.Error())): // GetStatus will give details.
	case err != nil:
		d.diagnoseRequestError(ctx, addr, err)
		return false
	case resp.GetStatus() != healthpb.HealthCheckResponse_SERVING:
		d.add(Bad, "health", addr, "see the cluster findings below: "+
			"a member is not ready while it has no leader or is shutting down", "it is not ready: %s", resp.GetStatus())
	default:
		d.good("health", addr, "serving")
	}
	return true
}

// measure requests the member's status several times and returns the shortest round trip. It keeps
// the status from that request, which gives the most accurate clock offset.
func (d *Doctor) measure(ctx context.Context, conn *grpc.ClientConn, m *member) (best time.Duration) {
	client := rowlockv1.NewClusterServiceClient(conn)
	for calls := 0; calls < minRoundTrips || best > slowRoundTrip && calls < maxRoundTrips; calls++ {
		bounded, cancel := context.WithTimeout(ctx, d.timeout()+members.LeaderPatience) // it waits for a leader before it refuses a token
		sent := d.Now()
		resp, err := client.GetStatus(bounded, &rowlockv1.GetStatusRequest{})
		trip := d.Now().Sub(sent)
		cancel()
		if err != nil {
			if m.status == nil {
				d.diagnoseRequestError(ctx, m.addr, err)
			}
			return best
		}
		if m.status != nil && trip >= best {
			continue
		}
		best, m.status = trip, resp
		if resp.GetWallTime() != nil {
			m.offset, m.hasOffset = resp.GetWallTime().AsTime().Sub(sent.Add(trip/2)), true
		}
	}
	return best
}

func (d *Doctor) version(m *member) {
	id, v := m.status.GetNodeId(), m.status.GetVersion()
	if v != d.Own {
		d.add(Warning, "version", id, "use the same version as the server, except during an upgrade", "%s, but this program is %s", v, d.Own)
		return
	}
	d.good("version", id, "%s, feature level %d of %d", v, m.status.GetFeatureLevel(), m.status.GetSupportedLevel())
}

// checkHeldLevel reports a --max-feature-level that withholds features, or that was set after the
// level had risen.
func (d *Doctor) checkHeldLevel(m *member) {
	s := m.status
	switch held := s.GetMaxFeatureLevel(); {
	case held == 0 || held >= s.GetSupportedLevel():
	case held < s.GetFeatureLevel():
		d.add(Warning, "feature level", s.GetNodeId(), "remove the setting; to return to that level, restore a backup",
			"--max-feature-level is %d, but the cluster is already at level %d", held, s.GetFeatureLevel())
	default:
		d.add(Warning, "feature level", s.GetNodeId(), "when you no longer need to roll back, restart the member without the setting",
			"held at %d by --max-feature-level; this version supports %d", held, s.GetSupportedLevel())
	}
}

func (d *Doctor) clock(m *member) {
	id := m.status.GetNodeId()
	if !m.hasOffset {
		d.add(Unknown, "clock", id, "", "the member runs an older version that does not report its time")
		return
	}
	grade, fix := gradeClock(m.offset)
	d.add(grade, "clock", id, fix, "%s%s from the local clock", sign(m.offset), span(m.offset.Abs()))
}

func gradeClock(offset time.Duration) (Grade, string) {
	return gradeBy(offset.Abs(), clockWarning, clockBad, "synchronize the clocks with NTP or chrony: scheduled tasks follow the majority's clocks")
}

func sign(d time.Duration) string {
	if d < 0 {
		return "-"
	}
	return "+"
}
