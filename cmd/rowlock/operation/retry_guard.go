package operation

import (
	"cmp"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// The flags that override the servers' retry guard if they are false.
const (
	KeepDependenciesFlag = "keep-dependencies"
	UnfinishedOnlyFlag   = "unfinished-only"
)

// RetryGuard holds the guard's options for a request.
type RetryGuard struct {
	KeepDependencies *bool
	UnfinishedOnly   *bool // nil unless its flag is set
}

// RetryGuardOf returns the options that a command's flags set.
func RetryGuardOf(cmd *cobra.Command) RetryGuard {
	option := func(name string) *bool {
		if !cmd.Flags().Changed(name) {
			return nil
		}
		value, _ := strconv.ParseBool(cmd.Flags().Lookup(name).Value.String()) // it is a boolean flag
		return &value
	}
	return RetryGuard{KeepDependencies: cmp.Or(option(KeepDependenciesFlag), new(true)), UnfinishedOnly: option(UnfinishedOnlyFlag)}
}

// CheckSelection returns a usage error if the flags override the guard. Commands call it when the
// tasks are not given by ID.
func (g RetryGuard) CheckSelection() error {
	const text = "--%s=false requires task IDs: a selection cannot override the retry guard"
	switch {
	case !*g.KeepDependencies:
		return cli.Usagef(text, KeepDependenciesFlag)
	case g.UnfinishedOnly != nil && !*g.UnfinishedOnly:
		return cli.Usagef(text, UnfinishedOnlyFlag)
	}
	return nil
}
