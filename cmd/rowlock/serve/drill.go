package serve

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/cmd/rowlock/backup"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// runDrill runs a restored copy of a cluster with the original's configuration, except the settings
// through which the copy would affect anything else. It runs no embedded worker.
func runDrill(ctx context.Context, p *cli.Program, flags *serveFlags, member memberFlags) error {
	begun, err := cli.HasBegun(flags.dataDir)
	if err != nil {
		return err
	}
	if !begun {
		return cli.Exitf(cli.ExitRefused, "--drill: no state in data directory %s: create it with 'rowlock backup restore --data-dir'", flags.dataDir)
	}
	// These name the original's members. With their host name, the copy would also send its own
	// clients there.
	member.join = nil
	member.advertiseHost = ""
	member.statefulSetName = ""
	member.bootstrapExpect = 0
	member.leaveOnStop = false
	flags.backup = backup.ScheduleFlags{}
	flags.access.auditFile = ""
	flags.archive.Disable()
	// The webhooks are in the restored state, not in the configuration.
	flags.alerts.refusal = errors.New("not sent, because the server runs with --drill")
	if err := member.complete(flags.dataDir); err != nil {
		return err
	}
	logger, err := flags.log.Logger()
	if err != nil {
		return err
	}
	logger.Warn("this is a drill: the server writes no backups, sends no alerts, runs no worker and joins no other cluster")
	return runMember(ctx, p, flags, member, nil)
}
