package maintenance

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// memberSelector selects the members that a command applies to.
type memberSelector struct {
	member string
	all    bool
}

func (m *memberSelector) add(cmd *cobra.Command, verb string) {
	cmd.Flags().StringVar(&m.member, "member", "", verb+" the member with this node ID")
	cmd.Flags().BoolVar(&m.all, "all", false, verb+" all members, one at a time")
}

func (m *memberSelector) check() error {
	if m.all && m.member != "" {
		return cli.Usagef("--all and --member are mutually exclusive")
	}
	return nil
}

// memberAddr is a member's ID and API address. An empty address stands for the member at --addr.
type memberAddr struct{ id, addr string }

// choose returns the selected members. Without --member or --all, it selects the member at --addr.
func (m *memberSelector) choose(ctx context.Context, c *cli.Connection) ([]memberAddr, error) {
	if !m.all && m.member == "" {
		return []memberAddr{{}}, nil
	}
	resp, err := c.ClusterAPI.ListMembers(ctx, &rowlockv1.ListMembersRequest{})
	if err != nil {
		return nil, err
	}
	var chosen []memberAddr
	var names []string
	for _, s := range resp.GetMembers() {
		id := s.GetMember().GetId()
		names = append(names, id)
		if !m.all && m.member != id && m.member != s.GetMember().GetServerId() {
			continue
		}
		if len(resp.GetMembers()) == 1 { // it is the member at --addr, and may have no port
			return []memberAddr{{id: id}}, nil
		}
		if s.GetApiAddress() == "" {
			return nil, cli.Exitf(cli.ExitUnavailable,
				"member %s does not respond (%s), so its API address is unknown; see 'rowlock cluster members'", id, s.GetProblem())
		}
		chosen = append(chosen, memberAddr{id: id, addr: s.GetApiAddress()})
	}
	if len(chosen) == 0 {
		return nil, cli.Exitf(cli.ExitNotFound, "no member %q: the members are %s", m.member, strings.Join(names, ", "))
	}
	return chosen, nil
}

// each calls fn for each selected member in turn, with a client for that member. It stops at the
// first error.
func (m *memberSelector) each(ctx context.Context, flags *cli.ClientFlags, c *cli.Connection, fn func(ctx context.Context, id string, s rowlockv1.MaintenanceServiceClient) error) error {
	members, err := m.choose(ctx, c)
	if err != nil {
		return err
	}
	for _, member := range members {
		if err := atMember(ctx, flags, c, member, fn); err != nil {
			if member.id != "" {
				err = fmt.Errorf("member %s: %w", member.id, err)
			}
			return err
		}
	}
	return nil
}

// atMember calls fn with a client for one member.
func atMember(ctx context.Context, flags *cli.ClientFlags, c *cli.Connection, m memberAddr, fn func(ctx context.Context, id string, s rowlockv1.MaintenanceServiceClient) error) (err error) {
	if m.addr == "" {
		return fn(ctx, m.id, rowlockv1.NewMaintenanceServiceClient(c.Conn()))
	}
	other, err := flags.Only(ctx, m.addr)
	if exit, ok := errors.AsType[*cli.ExitError](err); ok && exit.Code == cli.ExitUnavailable {
		// Through a forwarded port, only the member at --addr is reachable, and not at the address
		// that it advertises.
		status, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
		if err != nil {
			return err
		}
		if status.GetNodeId() == m.id {
			return fn(ctx, m.id, rowlockv1.NewMaintenanceServiceClient(c.Conn()))
		}
		return cli.Exitf(cli.ExitUnavailable, "this host cannot reach member %s at %s: start it, and repeat the command. If it is running, use a host "+
			"or pod in the members' network. To select only the member at --addr, use --member %s without --all",
			m.id, m.addr, advice.ShellWord(status.GetNodeId()))
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, other.Close()) }()
	return fn(ctx, m.id, rowlockv1.NewMaintenanceServiceClient(other.Conn()))
}
