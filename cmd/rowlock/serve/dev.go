package serve

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/worker"
)

// DevCommand returns the 'rowlock dev' command.
func DevCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a development server",
		Long: `Run a development server.

It provides the same guarantees as 'rowlock server'. Without --data-dir, it uses a temporary directory that is
deleted on exit. It can also open the data directory of a single server or a restored backup, and keeps that
node ID. With --exec or --http, it runs an embedded worker for --queues.

In an empty directory it numbers tasks from 1, so their IDs repeat those of earlier runs.`,
		Example: `  rowlock dev
  rowlock dev --data-dir ./rowlock-data --exec 'cat; echo' --queues hello`,
		Args: cli.Args(0, 0),
	}
	serve := newServeFlags(p, cmd)
	var flags workerFlags
	flags.addEmbedded(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP) // Stop when the terminal is closed.
		defer stop()
		if cli.IsTerminal(p.Stderr) && !cmd.Flags().Changed("log-level") {
			serve.log.Quiet() // Keep the greeting easy to see.
		}
		logger, err := serve.log.Logger()
		if err != nil {
			return err
		}
		embedded, err := flags.embedded(logger)
		if err != nil {
			return err
		}
		if serve.dataDir == "" {
			if serve.dataDir, err = os.MkdirTemp("", "rowlock-dev-"); err != nil {
				return fmt.Errorf("creating a temporary data directory: %w", err)
			}
			defer func() { err = errors.Join(err, os.RemoveAll(serve.dataDir)) }()
		}
		name, err := devName(serve.dataDir)
		if err != nil {
			return cli.DataDirError(serve.dataDir, err)
		}
		return runMember(ctx, p, serve, memberFlags{nodeID: name, bootstrapExpect: 1, maxVoters: 1, taskIDsFromOne: true, selfRepair: true}, embedded)
	}
	return cmd
}

// devName returns the node ID with which 'rowlock dev' opens a data directory. The ID is "dev"
// unless the directory already has another, as after a restore. Such a directory is rejected if its
// cluster may have other members, because a copy of it would impersonate the original member.
func devName(dataDir string) (string, error) {
	const usual = "dev"
	id, ok, err := store.LoadIdentity(dataDir)
	if err != nil || !ok || id.NodeID == usual {
		return usual, err
	}
	name, err := offline.OnlyMember(dataDir)
	if err == nil && name == "" {
		return "", cli.Exitf(cli.ExitRefused, "data directory %s belongs to %q, whose cluster may have other members; "+
			"start it as a server: rowlock server --data-dir %s --node-id %s",
			dataDir, id.NodeID, advice.ShellWord(dataDir), advice.ShellWord(id.NodeID))
	}
	return name, err
}

// addEmbedded registers the flags of a worker that is embedded in a server.
func (f *workerFlags) addEmbedded(flags *pflag.FlagSet) {
	f.add(flags)
	flags.StringSliceVar(&f.queues, "queues", []string{client.DefaultQueue}, "queues for the embedded worker, as Q[=WEIGHT],…")
	cli.Settings(flags, "queues")
	f.payloadKeys.Add(flags)
}

// embedded returns the embedded worker that the flags describe, or nil if neither --exec nor --http
// is set.
func (f *workerFlags) embedded(logger *slog.Logger) (*embeddedWorker, error) {
	config, handler, err := f.config(logger)
	if err != nil || handler == nil {
		return nil, err
	}
	codec, err := f.payloadKeys.Codec()
	if err != nil {
		return nil, err
	}
	kinds := workerKinds{f.kinds, f.failureKinds}
	return &embeddedWorker{config: config, kinds: kinds, handler: handler, codec: codec, keys: f.payloadKeys.File()}, f.checkPayloadKeys(codec)
}

// embeddedWorker is a worker that runs in a server's process.
type embeddedWorker struct {
	config  worker.Config
	kinds   workerKinds
	handler worker.HandlerFunc
	codec   client.Codec // encrypts and decrypts payloads; may be nil
	keys    string       // path of the codec's key file
}
