package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file checks the cluster as a whole, after the members at the given addresses have been
// examined (member.go). To examine a member is to check its API port and, if it responds, to add it
// to d.members.
//
// If a member knows a leader, findMembers takes the leader's member list and examines the rest.
// Otherwise, diagnoseNoLeader looks for the cause. compareMembers then checks that the members
// agree with each other.

// findMembers fetches the member list from the leader, and examines the members that are not in
// d.Addrs.
func (d *Doctor) findMembers(ctx context.Context) {
	if len(d.members) == 0 {
		if !d.causeReported { // no earlier finding says why
			fix := "start a server, or set --addr or ROWLOCK_ADDR"
			d.add(Bad, "group", "members", fix, "no member responds")
		}
		return
	}

	contact := d.memberWithLeader()
	if contact == nil {
		d.diagnoseNoLeader(ctx)
		return
	}
	list, err := d.listSettledMembers(ctx, contact.addr)
	if refused, ok := errors.AsType[*requestError](err); ok && refused.denied {
		// The token may not list members, which is typical when the doctor runs in a worker's pod.
		// That says nothing about the cluster's health.
		fix := "retry with a viewer token: --token-file"
		d.add(Unknown, "group", "members", fix, "this token cannot list the members: %s", err)
		return
	}
	if err != nil {
		fix := "retry in ten seconds; if the problem persists, check the leader's log"
		d.add(Bad, "group", "members", fix, "cannot get the member list from the leader: %s", err)
		return
	}

	for _, listed := range list {
		d.checkListedMember(ctx, listed)
	}
	d.listedMembers = list
}

// checkListedMember examines a member of the leader's list, unless it has responded already, and
// reports it if the leader considers it unhealthy.
func (d *Doctor) checkListedMember(ctx context.Context, listed *rowlockv1.MemberState) {
	id := listed.GetMember().GetId()
	raftAddr := listed.GetMember().GetAddress()
	examined := d.memberByID(id)

	// The member's API address may have a wildcard host such as 0.0.0.0, which cannot be dialed.
	// dialableAddr then takes the host from another address of the same member.
	reached := raftAddr
	if examined != nil {
		reached = examined.addr
	}
	apiAddr := dialableAddr(listed.GetApiAddress(), reached)
	if apiAddr != "" && examined == nil && !d.ClientOnly {
		d.examineMember(ctx, apiAddr)
		examined = d.memberByID(id)
	}
	if !d.ClientOnly && raftAddr != inprocess.Addr {
		d.checkPort(ctx, "Raft", raftAddr)
	}

	switch {
	case listed.GetHealthy(): // nothing to report
	case examined != nil && examined.mayBeSecondCluster(): // examineMember has reported the cause
	case examined == nil && !listed.GetReachable():
		silent := time.Duration(listed.GetSilentSeconds() * float64(time.Second))
		fix := "start it; if it is gone permanently, for example after a scale-down, remove it: " +
			"rowlock cluster remove " + advice.ShellWord(id) + " --yes"
		d.add(Bad, "member", id, fix,
			"has not responded to the leader for %s: %s", formatSpan(silent), listed.GetProblem())
	default:
		d.diagnoseUnhealthy(listed)
	}
}

const (
	// settleTimeout is how long a new leader may take to report its members as healthy.
	settleTimeout = 2 * time.Second
	// settleInterval is how often the member list is requested during that time.
	settleInterval = 250 * time.Millisecond
)

// listSettledMembers is like listMembers, but retries for up to settleTimeout while a member that
// responded recently is reported as unhealthy, because the leader may have just been elected.
func (d *Doctor) listSettledMembers(
	ctx context.Context, addr string,
) ([]*rowlockv1.MemberState, error) {
	unhealthy := func(m *rowlockv1.MemberState) bool {
		return !m.GetHealthy() && m.GetSilentSeconds() < settleTimeout.Seconds()
	}

	end := d.Now().Add(settleTimeout)
	for {
		list, err := d.listMembers(ctx, addr)
		if err != nil || !slices.ContainsFunc(list, unhealthy) || d.Now().After(end) {
			return list, err
		}

		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(settleInterval):
		}
	}
}

// listMembers returns the members as the leader sees them.
func (d *Doctor) listMembers(ctx context.Context, addr string) ([]*rowlockv1.MemberState, error) {
	conn, err := d.dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, 2*d.timeout())
	defer cancel()
	client := rowlockv1.NewClusterServiceClient(conn)
	resp, err := client.ListMembers(ctx, &rowlockv1.ListMembersRequest{})
	if err != nil {
		return nil, &requestError{
			text:   status.Convert(err).Message(),
			denied: status.Code(err) == codes.PermissionDenied,
		}
	}
	return resp.GetMembers(), nil
}

// requestError is an error response from a server.
type requestError struct {
	text   string
	denied bool // the token lacks the role
}

func (r *requestError) Error() string { return r.text }

// findMember returns the first member that matches, or nil.
func (d *Doctor) findMember(match func(*member) bool) *member {
	if i := slices.IndexFunc(d.members, match); i >= 0 {
		return d.members[i]
	}
	return nil
}

func (d *Doctor) memberByID(id string) *member {
	return d.findMember(func(m *member) bool { return m.status.GetNodeId() == id })
}

// memberWithLeader returns a responding member that knows a leader, or nil. It prefers a member
// that does not suspect itself of having started a second cluster, because such a server may know
// only the leader of that second cluster.
func (d *Doctor) memberWithLeader() *member {
	knowsLeader := func(m *member) bool { return m.status.GetLeaderId() != "" }
	isPreferred := func(m *member) bool { return knowsLeader(m) && !m.mayBeSecondCluster() }
	return cmp.Or(d.findMember(isPreferred), d.findMember(knowsLeader))
}

// compareMembers checks that the members agree on the cluster, the leader and the version, and
// checks the quorum and the clocks.
func (d *Doctor) compareMembers() {
	if len(d.members) == 0 {
		return
	}

	var clusters, versions, leaders []string
	for _, m := range d.members {
		clusters = append(clusters, m.status.GetClusterId())
		versions = append(versions, m.status.GetVersion())

		// A removed member and a server of a second cluster do not follow this cluster's leader, so
		// their answers would look like a disagreement.
		if !m.wasRemoved() && !m.mayBeSecondCluster() {
			leaders = append(leaders, m.status.GetLeaderId())
		}
	}

	if all := distinct(clusters); len(all) > 1 {
		fix := "list members of only one cluster in --addr, and find out how the second cluster formed, for example from a wiped data directory"
		d.add(Bad, "group", "cluster", fix,
			"the members belong to %d clusters: %s", len(all), strings.Join(all, ", "))
	}

	switch all := distinct(leaders); {
	case len(all) == 0, len(all) == 1 && all[0] == "":
		// No member knows a leader, which diagnoseNoLeader has already reported.
	case len(all) > 1:
		all[0] = cmp.Or(all[0], "nobody") // The empty ID sorts first.
		fix := "retry in a few seconds, as an election may be in progress; if the problem persists, check the network between the members"
		d.add(Warning, "group", "leader", fix,
			"the members disagree about the leader: %s", strings.Join(all, ", "))
	default:
		d.good("group", "leader", "%s", all[0])
	}

	if all := distinct(versions); len(all) > 1 {
		fix := "finish the upgrade: the feature level rises when all members support it"
		d.add(Warning, "group", "versions", fix,
			"the members run different versions: %s", strings.Join(all, ", "))
	}

	d.compareZoneData()
	d.checkQuorum()
	d.checkSuspended()
	d.checkClockSpread()
}

// checkSuspended reports a cluster that has not been resumed after a restore or recovery. It goes by
// the member that has applied the most log entries, because a lagging member may not know of the resume yet.
func (d *Doctor) checkSuspended() {
	newest := slices.MaxFunc(d.members, func(a, b *member) int {
		return cmp.Compare(a.status.GetAppliedIndex(), b.status.GetAppliedIndex())
	})
	if since := newest.status.GetSuspendedSince(); since != nil {
		fix := "check the state, then run: rowlock cluster resume"
		d.add(Warning, "group", "dispatch", fix,
			"the cluster has been suspended for %s: it runs no tasks and saves no backups",
			formatSpan(max(0, d.Now().Sub(since.AsTime()))))
	}
}

// checkQuorum reports how many more voters can fail without the loss of quorum.
func (d *Doctor) checkQuorum() {
	voters := 0
	healthy := 0
	for _, m := range d.listedMembers {
		if m.GetMember().GetRole() == "voter" {
			voters++
			if m.GetHealthy() {
				healthy++
			}
		}
	}
	if voters == 0 {
		return
	}

	spare := healthy - quorumOf(voters)
	switch {
	case voters == 1:
		fix := "run at least three members: see " + manual.Servers
		d.add(Warning, "group", "quorum", fix,
			"there is one voter: no tasks are accepted while it is down, and losing its disk loses all tasks")
	case spare <= 0 && healthy == voters:
		fix := "add a member: see " + manual.Servers
		d.add(Bad, "group", "quorum", fix,
			"%d of %d voters are healthy: one more failure loses quorum", healthy, voters)
	case spare <= 0:
		fix := "restart the missing members, or remove any that are gone permanently"
		d.add(Bad, "group", "quorum", fix,
			"%d of %d voters are healthy: one more failure loses quorum", healthy, voters)
	default:
		d.good("group", "quorum",
			"%d of %d voters are healthy: %d may fail", healthy, voters, spare)
	}
}

// quorumOf returns the smallest majority of a number of voters.
func quorumOf(voters int) int { return voters/2 + 1 }

// checkClockSpread checks the largest difference between the members' clocks.
func (d *Doctor) checkClockSpread() {
	var offsets []time.Duration
	for _, m := range d.members {
		if m.hasClockOffset {
			offsets = append(offsets, m.clockOffset)
		}
	}
	if len(offsets) < 2 {
		return
	}

	apart := slices.Max(offsets) - slices.Min(offsets)
	grade, fix := gradeClock(apart)
	d.add(grade, "clock", "members", fix, "at most %s apart", formatSpan(apart))
}

// distinct sorts a list in place, and returns it without duplicates.
func distinct(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

// voterSurvey classifies the voters of a cluster without a leader. A voter responds if its API has
// answered the doctor. It is reachable if its Raft port accepts connections at the address that the
// cluster has recorded. With ClientOnly, Raft ports are not checked, and a voter that responds
// counts as reachable.
type voterSurvey struct {
	total     int // the number of voters that the responding members know
	reachable int // the number of reachable voters, including those in unchecked

	// The lists hold node IDs. In moved, each ID is followed by the recorded Raft address.
	unchecked []string // reachable, but not responding, so their data may or may not be intact
	empty     []string // responding, but with a new data directory, so they cannot vote
	moved     []string // responding, but not reachable
	gone      []string // neither responding nor reachable
}

// surveyVoters collects the voters that the responding members know, and checks which of them are
// reachable at their recorded Raft addresses.
func (d *Doctor) surveyVoters(ctx context.Context) voterSurvey {
	voters := map[string]*rowlockv1.Member{} // by node ID
	for _, m := range d.members {
		for _, known := range m.status.GetMembers() {
			if known.GetRole() == "voter" {
				voters[known.GetId()] = known
			}
		}
	}

	survey := voterSurvey{total: len(voters)}
	for _, id := range slices.Sorted(maps.Keys(voters)) {
		examined := d.memberByID(id)
		responds := examined != nil

		// Each data directory has its own server ID. A different ID under the same node ID means that
		// the server has lost the voter's data, and has started with a new directory.
		if responds && examined.status.GetSelf().GetServerId() != voters[id].GetServerId() {
			survey.empty = append(survey.empty, id)
			continue
		}

		address := voters[id].GetAddress()
		reachable := responds
		if !d.ClientOnly {
			reachable = d.checkPort(ctx, "Raft", address)
		}
		switch {
		case reachable:
			survey.reachable++
			if !responds {
				survey.unchecked = append(survey.unchecked, id)
			}
		case responds:
			survey.moved = append(survey.moved, fmt.Sprintf("%s (%s)", id, address))
		default:
			survey.gone = append(survey.gone, id)
		}
	}
	return survey
}

// checkUnresponsive reports those of the given voters that a responding member cannot reach. A
// process that hangs keeps its Raft port open.
func (d *Doctor) checkUnresponsive(ctx context.Context, ids []string) {
	if len(ids) == 0 {
		return
	}
	witness := d.members[0]
	conn, err := d.dial(witness.addr)
	if err != nil {
		return
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, d.timeout()+members.LeaderPatience)
	defer cancel()
	// After an error, the finding about the leader still names the voters.
	resp, _ := rowlockv1.NewClusterServiceClient(conn).GetStatus(ctx, &rowlockv1.GetStatusRequest{Probe: true})
	for _, m := range resp.GetMembers() {
		unresponsive := m.GetProblem() != "" && !m.GetReplaced()
		if unresponsive && slices.Contains(ids, m.GetId()) {
			fix := "restart it if it hangs; otherwise check its log, and the network between the members"
			d.add(Bad, "member", m.GetId(), fix, "%s cannot reach it: %s", resp.GetNodeId(), m.GetProblem())
		}
	}
}

// diagnoseNoLeader reports why the cluster has no leader.
func (d *Doctor) diagnoseNoLeader(ctx context.Context) {
	d.causeReported = true
	voters := d.surveyVoters(ctx)
	quorum := quorumOf(voters.total)
	d.checkUnresponsive(ctx, voters.unchecked)

	// The intact voters are those that are reachable and known to have their data.
	intact := voters.reachable - len(voters.unchecked)

	// Only the first matching cause is reported. An election in progress is assumed last, when a
	// quorum of voters is intact.
	switch {
	case voters.total == 0:
		fix := "list all members in --addr, start those that are down, and check that they can reach each other's Raft ports"
		d.add(Bad, "group", "leader", fix,
			"no leader, and the reachable members do not know any voters yet")
	case voters.total-len(voters.empty) < quorum:
		fix := "restart them with their previous data directories. Only if those are permanently lost: " +
			manual.Disaster
		d.add(Bad, "group", "leader", fix,
			"no leader: %d of %d voters restarted with empty data directories, and cannot vote: %s",
			len(voters.empty), voters.total, strings.Join(voters.empty, ", "))
	case voters.reachable < quorum && voters.reachable+len(voters.moved) >= quorum:
		fix := "restart them with their previous --raft-addr and --advertise-host, " +
			"or point those names at them: addresses cannot be updated without a leader"
		d.add(Bad, "group", "leader", fix,
			"no leader: the members are running, but the recorded address is unreachable for %s",
			strings.Join(voters.moved, ", "))
	case intact < quorum && intact+len(d.tokenRefusedAt) >= quorum:
		d.add(Bad, "group", "leader", fixUnverifiedToken,
			"no leader, and the token was refused at %s, so it is unknown whether the data there is intact or lost",
			strings.Join(d.tokenRefusedAt, ", "))
	case voters.reachable < quorum:
		fix := fmt.Sprintf(
			"start %s: quorum needs %d more. Only if their disks are permanently lost: %s",
			strings.Join(voters.gone, ", "), quorum-voters.reachable, manual.Disaster)
		d.add(Bad, "group", "leader", fix,
			"no leader: %d of %d voters respond, and quorum is %d",
			voters.reachable, voters.total, quorum)
	case intact < quorum:
		fix := "list the API addresses of all members in --addr"
		d.add(Bad, "group", "leader", fix,
			"no leader: the Raft port is open at %s, but it is unknown whether the data there is intact or lost",
			strings.Join(voters.unchecked, ", "))
	default:
		fix := "retry in ten seconds, as an election may be in progress. If the problem persists, " +
			"the members cannot reach each other's Raft ports: run the doctor on each member's host, " +
			"and check firewalls and network policies"
		d.add(Bad, "group", "leader", fix,
			"no leader, although %d of %d voters respond", voters.reachable, voters.total)
	}
}
