package tokens

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// grantFlags describe a token's permissions.
type grantFlags struct {
	flags         *pflag.FlagSet
	roles, queues []string
	more          []string
}

func (g *grantFlags) add(flags *pflag.FlagSet) {
	g.flags = flags
	flags.StringSliceVar(&g.roles, "role", nil, "roles to grant: "+roleNames())
	flags.StringSliceVar(&g.queues, "queues", nil, "queue names or patterns that the roles apply to, such as 'billing.*' (default: all)")
	flags.StringArrayVar(&g.more, "grant", nil,
		"additional role as ROLE:QUEUES, such as 'reader:*'; a bare ROLE uses --queues (repeatable)")
}

// grants reads the flags. The API treats an empty list as all queues, so a restriction that is
// empty or unused is an error.
func (g *grantFlags) grants() ([]*rowlockv1.Grant, error) {
	if len(g.roles) == 0 && len(g.more) == 0 {
		return nil, cli.Usagef("--role is required: %s", roleNames())
	}
	if g.flags.Changed("queues") && len(g.queues) == 0 {
		return nil, cli.Usagef("--queues is empty: list the queues, or use '*' for all")
	}
	var list []*rowlockv1.Grant
	for _, role := range g.roles {
		list = append(list, &rowlockv1.Grant{Role: role, Queues: g.queues})
	}
	queuesUsed := len(g.roles) > 0
	for _, text := range g.more {
		role, queues, scoped := strings.Cut(text, ":")
		patterns, err := input.List(queues)
		switch {
		case err != nil:
			return nil, cli.Usagef("--grant %q: %s", text, err)
		case !scoped:
			patterns = g.queues
			queuesUsed = true
		case len(patterns) == 0:
			return nil, cli.Usagef("--grant %q has no queues after the colon: list them, or use '*' for all", text)
		}
		list = append(list, &rowlockv1.Grant{Role: role, Queues: patterns})
	}
	if len(g.queues) > 0 && !queuesUsed {
		return nil, cli.Usagef("--queues has no effect because every --grant lists its own queues: add --role, or remove --queues")
	}
	return list, nil
}

func roleNames() string {
	names := make([]string, len(access.Roles))
	for i, role := range access.Roles {
		names[i] = string(role)
	}
	return strings.Join(names, ", ")
}

// rejectEmpty refuses flags that were set to an empty value, usually by an unset shell variable.
// Ignoring them would widen the command.
func rejectEmpty(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if flags.Changed(name) && input.Trim(flags.Lookup(name).Value.String()) == "" {
			return cli.Usagef("--%s is empty: give it a value, or omit it", name)
		}
	}
	return nil
}
