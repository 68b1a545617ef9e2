package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/alert"
	"github.com/rowlock/rowlock/cmd/rowlock/apply"
	"github.com/rowlock/rowlock/cmd/rowlock/audit"
	"github.com/rowlock/rowlock/cmd/rowlock/backup"
	"github.com/rowlock/rowlock/cmd/rowlock/batch"
	"github.com/rowlock/rowlock/cmd/rowlock/certs"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/cluster"
	"github.com/rowlock/rowlock/cmd/rowlock/importer"
	"github.com/rowlock/rowlock/cmd/rowlock/keys"
	"github.com/rowlock/rowlock/cmd/rowlock/kubernetes"
	"github.com/rowlock/rowlock/cmd/rowlock/maintenance"
	"github.com/rowlock/rowlock/cmd/rowlock/manpage"
	"github.com/rowlock/rowlock/cmd/rowlock/operation"
	"github.com/rowlock/rowlock/cmd/rowlock/outbox"
	"github.com/rowlock/rowlock/cmd/rowlock/queue"
	"github.com/rowlock/rowlock/cmd/rowlock/quota"
	"github.com/rowlock/rowlock/cmd/rowlock/schedule"
	"github.com/rowlock/rowlock/cmd/rowlock/serve"
	"github.com/rowlock/rowlock/cmd/rowlock/step"
	"github.com/rowlock/rowlock/cmd/rowlock/task"
	"github.com/rowlock/rowlock/cmd/rowlock/tokens"
	"github.com/rowlock/rowlock/cmd/rowlock/top"
	"github.com/rowlock/rowlock/cmd/rowlock/workers"
	"github.com/rowlock/rowlock/cmd/rowlock/workflow"
)

// The sections of the root command's help.
const (
	runGroup     = "run"
	tasksGroup   = "tasks"
	operateGroup = "operate"
)

// topCommand is a command directly below the root.
type topCommand struct {
	name  string
	group string
	build func(*cli.Program) *cobra.Command
}

func allCommands() []topCommand {
	return []topCommand{
		{"dev", runGroup, serve.DevCommand},
		{"server", runGroup, serve.ServerCommand},
		{"worker", runGroup, serve.WorkerCommand},
		{"step", runGroup, step.Command},

		{"enqueue", tasksGroup, task.EnqueueCommand},
		{"workflow", tasksGroup, workflow.Command},
		{"batch", tasksGroup, batch.Command},
		{"task", tasksGroup, task.Command},
		{"queue", tasksGroup, queue.Command},
		{"schedule", tasksGroup, schedule.Command},
		{"dlq", tasksGroup, task.DLQCommand},
		{"operation", tasksGroup, operation.Command},
		{"stuck", tasksGroup, task.StuckCommand},
		{"import", tasksGroup, importer.Command},
		{"outbox", tasksGroup, outbox.Command},

		{"apply", operateGroup, apply.Command},
		{"export", operateGroup, apply.ExportCommand},
		{"top", operateGroup, top.Command},
		{"workers", operateGroup, workers.Command},
		{"cluster", operateGroup, cluster.Command},
		{"vacuum", operateGroup, maintenance.VacuumCommand},
		{"check", operateGroup, maintenance.CheckCommand},
		{"backup", operateGroup, backup.Command},
		{"cert", operateGroup, certs.Command},
		{"key", operateGroup, keys.Command},
		{"token", operateGroup, tokens.Command},
		{"audit", operateGroup, audit.Command},
		{"doctor", operateGroup, doctorCommand},
		{"alert", operateGroup, alert.Command},
		{"quota", operateGroup, quota.Command},
		{"kubernetes", operateGroup, kubernetes.Command},
		{"bench", operateGroup, benchCommand},
		{"man", operateGroup, manCommand},
		{"version", operateGroup, versionCommand},
	}
}

// commandsFor returns the commands that a command line needs. Building all of them would take a third of a short command's time.
//
// A line that starts with a command's name needs that command, and the one that differs by a plural "s", which a usage error may
// suggest. Any other line needs all commands, as does 'rowlock man', which describes them.
func commandsFor(args []string) []topCommand {
	all := allCommands()
	if len(args) == 0 || args[0] == "man" || !slices.ContainsFunc(all, func(c topCommand) bool { return c.name == args[0] }) {
		return all
	}
	return slices.DeleteFunc(all, func(c topCommand) bool {
		return strings.TrimSuffix(c.name, "s") != strings.TrimSuffix(args[0], "s")
	})
}

func manCommand(p *cli.Program) *cobra.Command {
	return manpage.Command(p, version().CommitTime)
}
