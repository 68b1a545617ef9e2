package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/client"
)

// TargetFlags are the credentials of a command that must not reach a cluster by accident. Unlike
// ClientFlags, they are not read from the environment or the configuration file.
type TargetFlags struct {
	client *ClientFlags
	flags  []*pflag.Flag
}

// TargetFlags registers the credential flags.
func (p *Program) TargetFlags(flags *pflag.FlagSet) *TargetFlags {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	f := &TargetFlags{client: p.ClientFlags(all)}
	for _, name := range []string{"credentials-dir", "token-file", "tls-ca", "tls-cert", "tls-key"} {
		flag := all.Lookup(name)
		delete(flag.Annotations, settingAnnotation)
		flag.Usage, _, _ = strings.Cut(flag.Usage, " (env ")
		flags.AddFlag(flag)
		f.flags = append(f.flags, flag)
	}
	return f
}

// Given returns the name of a flag that is on the command line, or "".
func (f *TargetFlags) Given() string {
	for _, flag := range f.flags {
		if flag.Changed {
			return flag.Name
		}
	}
	return ""
}

// Reach checks that the servers at addrs accept the credentials. It returns a client configuration
// in which only the addresses and the credentials are set.
func (f *TargetFlags) Reach(cmd *cobra.Command, addrs []string) (client.Config, error) {
	f.client.addrs = addrs
	f.client.addrFlag = nil
	config := client.Config{Addrs: addrs}
	err := f.client.Run(cmd, func(ctx context.Context, c *Connection) error {
		_, err := c.Status(ctx)
		return err
	})
	if err != nil {
		return config, err
	}
	return config, f.client.credentials(&config)
}
