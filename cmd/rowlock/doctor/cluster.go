package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cmd/rowlock/manual"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// findMembers asks one member for all, and examines those too.
func (d *Doctor) findMembers(ctx context.Context) {
	if len(d.members) == 0 {
		if !d.explained {
			d.add(Bad, "group", "members", "start a server, or set --addr or ROWLOCK_ADDR", "no member responds")
		}
		return
	}
	at := slices.IndexFunc(d.members, func(m *member) bool { return m.status.GetLeaderId() != "" })
	if at < 0 {
		d.leaderless(ctx)
		return
	}
	list, err := d.settled(ctx, d.members[at].addr)
	if refused := (*refusal)(nil); errors.As(err, &refused) && refused.denied { // as in a worker's pod
		d.add(Unknown, "group", "members", "retry with a viewer token: --token-file", "this token cannot list the members: %s", err)
		return
	}
	if err != nil {
		d.add(Bad, "group", "members", "retry in ten seconds; if the problem persists, "+
			"check the leader's log", "cannot get the member list "+
			"from the leader: %s", err)
		return
	}
	for _, m := range list {
		id, self := m.GetMember().GetId(), d.named(m.GetMember().GetId())
		reached := m.GetMember().GetAddress()
		if self != nil {
			reached = self.addr
		}
		api := withPort(m.GetApiAddress(), reached)
		if api != "" && self == nil && !d.ClientOnly {
			d.ask(ctx, api)
			self = d.named(id)
		}
		if !d.ClientOnly {
			d.port(ctx, "Raft", m.GetMember().GetAddress())
		}
		switch {
		case m.GetHealthy():
		case self == nil && !m.GetReachable():
			d.add(Bad, "member", id, "start it; if it is gone permanently, for example after a scale-down, remove it: "+
				"rowlock cluster remove "+id+" --yes",
				"has not responded to "+
					"the leader for %s: %s", span(time.Duration(m.GetSilentSeconds()*float64(time.Second))), m.GetProblem())
		default:
			d.unwell(m)
		}
	}
	d.listing = list
}

// patience is how long a leader that has just begun may take to find its members well, and patiencePause lies between looks.
const patience, patiencePause = 2 * time.Second, 250 * time.Millisecond

// settled asks again while the leader finds a member unwell: it may have begun a moment ago.
func (d *Doctor) settled(ctx context.Context, addr string) ([]*rowlockv1.MemberState, error) {
	unwell := func(m *rowlockv1.MemberState) bool {
		return !m.GetHealthy() && m.GetSilentSeconds() < patience.Seconds()
	}
	for end := d.Now().Add(patience); ; {
		list, err := d.list(ctx, addr)
		if err != nil || !slices.ContainsFunc(list, unwell) || d.Now().After(end) {
			return list, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(patiencePause):
		}
	}
}

// list asks for the members as the leader sees them.
func (d *Doctor) list(ctx context.Context, addr string) ([]*rowlockv1.MemberState, error) {
	conn, err := d.dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*dialTime)
	defer cancel()
	answer, err := rowlockv1.NewClusterServiceClient(conn).ListMembers(ctx, &rowlockv1.ListMembersRequest{})
	if err != nil {
		return nil, &refusal{text: status.Convert(err).Message(), denied: status.Code(err) == codes.PermissionDenied}
	}
	return answer.GetMembers(), nil
}

// refusal is what a server said.
type refusal struct {
	text   string
	denied bool // the token lacks the role
}

func (r *refusal) Error() string { return r.text }

func (d *Doctor) named(id string) *member {
	i := slices.IndexFunc(d.members, func(m *member) bool { return m.status.GetNodeId() == id })
	if i < 0 {
		return nil
	}
	return d.members[i]
}

// compare holds the members against each other.
func (d *Doctor) compare() {
	if len(d.members) == 0 {
		return
	}
	var clusters, versions, leaders []string
	for _, m := range d.members {
		clusters = append(clusters, m.status.GetClusterId())
		versions = append(versions, m.status.GetVersion())
		leaders = append(leaders, m.status.GetLeaderId())
	}
	if all := distinct(clusters); len(all) > 1 {
		d.add(Bad, "group", "cluster", "list members of only one cluster in --addr, and find out how the second cluster formed, "+
			"for example from a wiped data directory", "the members belong to %d clusters: %s", len(all), strings.Join(all, ", "))
	}
	switch all := distinct(leaders); {
	case len(all) == 1 && all[0] == "": // leaderless has said why
	case len(all) > 1:
		d.add(Warning, "group", "leader", "retry in a few seconds, as an election may be in progress; if the problem persists, "+
			"check the network between the members",
			"the members disagree about the leader: %s", strings.Join(named(all), ", "))
	default:
		d.good("group", "leader", "%s", all[0])
	}
	if all := distinct(versions); len(all) > 1 {
		d.add(Warning, "group", "versions", "finish the upgrade: the feature level rises when all members support it", "the members "+
			"run different versions: %s", strings.Join(all, ", "))
	}
	d.quorum()
	d.spread()
}

// quorum says how many more voters may fail.
func (d *Doctor) quorum() {
	voters, well := 0, 0
	for _, m := range d.listing {
		if m.GetMember().GetRole() == "voter" {
			voters++
			if m.GetHealthy() {
				well++
			}
		}
	}
	if voters == 0 {
		return
	}
	spare := well - (voters/2 + 1)
	switch {
	case voters == 1:
		d.add(Warning, "group", "quorum", "run at least three members: see "+manual.Servers, "there is one voter: "+
			"no tasks are accepted while it is down, and losing its disk loses all tasks")
	case spare <= 0:
		d.add(Bad, "group", "quorum", "restart the missing members, or remove any that are gone permanently", "%d of %d voters "+
			"are healthy: one more failure loses quorum", well, voters)
	default:
		d.good("group", "quorum", "%d of %d voters are healthy: %d may fail", well, voters, spare)
	}
}

// spread judges the members' clocks against each other.
func (d *Doctor) spread() {
	var offsets []time.Duration
	for _, m := range d.members {
		if m.clocked {
			offsets = append(offsets, m.offset)
		}
	}
	if len(offsets) < 2 {
		return
	}
	apart := slices.Max(offsets) - slices.Min(offsets)
	grade, mend := judgeClock(apart)
	d.add(grade, "clock", "members", mend, "at most %s apart", span(apart))
}

func distinct(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

// named says where there is no name.
func named(list []string) []string {
	if list[0] == "" {
		list[0] = "nobody"
	}
	return list
}

// leaderless says why nobody leads: by whom the members that answer know as voters, and by who of these is where the others look for it.
func (d *Doctor) leaderless(ctx context.Context) {
	d.explained = true
	voters := map[string]string{} // Raft addresses by name
	for _, m := range d.members {
		for _, v := range m.status.GetMembers() {
			if v.GetRole() == "voter" {
				voters[v.GetId()] = v.GetAddress()
			}
		}
	}
	there := 0
	var gone, moved []string
	for _, id := range slices.Sorted(maps.Keys(voters)) {
		answers := d.named(id) != nil
		switch {
		case d.ClientOnly && answers, !d.ClientOnly && d.port(ctx, "Raft", voters[id]):
			there++
		case answers:
			moved = append(moved, fmt.Sprintf("%s (%s)", id, voters[id]))
		default:
			gone = append(gone, id)
		}
	}
	need := len(voters)/2 + 1
	switch {
	case len(voters) == 0:
		d.add(Bad, "group", "leader", "start the other members, "+
			"and check that they can reach each other's Raft ports", "no leader, and the "+
			"reachable members do not know any voters yet")
	case there < need && there+len(moved) >= need:
		d.add(Bad, "group", "leader", "restart them with their previous --raft-addr and --advertise-host, "+
			"or point those names at them: addresses cannot be updated without a leader",
			"no leader: the members are running, but the recorded address is unreachable for %s", strings.Join(moved, ", "))
	case there < need:
		d.add(Bad, "group", "leader", fmt.Sprintf("start %s: quorum needs %d more. "+
			"Only if their disks are permanently lost: %s", strings.Join(gone, ", "), need-there, manual.Disaster),
			"no leader: %d of %d voters respond, and quorum is %d", there, len(voters), need)
	default:
		d.add(Bad, "group", "leader", "retry in ten seconds, as an election may be in progress. If the problem persists, "+
			"the members cannot reach each other's Raft ports: run the doctor on each member's host, "+
			"and check firewalls and network policies", "no leader, although %d "+
			"of %d voters respond", there, len(voters))
	}
}
