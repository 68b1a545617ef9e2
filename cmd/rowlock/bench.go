package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/access"
)

func benchCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench [MODE]",
		Short: "Measure throughput, latency and memory",
		Long: `Measure throughput, latency and memory.

Every write is durable and acknowledged. Each mode starts its own server in a temporary directory or under
--data-dir. The modes are:

  enqueue          enqueue tasks in batches
  enqueue-single   enqueue one task at a time
  drain            process a backlog
  lifecycle        enqueue single tasks while a worker processes them
  latency          time from enqueue to handler at a steady rate
  backlog          memory, restart time and lease rate with a backlog of --tasks
  fairness         one tenant's latency while another has a backlog of --tasks
  all              run every mode

With --addr, each mode creates a queue named bench-* on an existing cluster and removes it afterwards. A token
needs the operator and worker roles on those queues. To avoid loading a cluster by accident, the
address, TLS files and token file are read only from the command line.`,
		Example: `  rowlock bench lifecycle --duration 30s
  rowlock bench --mode backlog --tasks 1000000 -o json`,
		Args: cli.Args(0, 1),
	}
	out := p.OutputFlag(cmd)
	var flags benchFlags
	flags.add(p, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			if cmd.Flags().Changed("mode") {
				return cli.Usagef("specify the mode once: %q or --mode %s", args[0], flags.mode)
			}
			flags.mode = args[0]
		}
		config, err := flags.config()
		if err != nil {
			return err
		}
		bar := p.Phases("tasks")
		config.Progress = bar.Show
		config.Server = func(mode loadgen.Mode) (loadgen.Server, error) { return flags.server(cmd, p, mode) }
		report, err := loadgen.Run(cmd.Context(), config)
		bar.Stop()
		if errors.Is(err, loadgen.ErrConfig) {
			return cli.Usagef("%s", err)
		}
		if err != nil {
			return err
		}
		return out.Print(report, func(t *render.Table) { benchTable(t, report) })
	}
	return cmd
}

// benchFlags are the flags of one benchmark run. None of them is a setting, because ROWLOCK_ADDR or
// ROWLOCK_DATA_DIR could otherwise direct the load at a production cluster or its data directory.
type benchFlags struct {
	load    loadgen.Config
	mode    string
	addrs   []string
	dataDir string
	args    []string // extra arguments for the started servers

	credentials *cli.TargetFlags
	secure      bool
}

func (b *benchFlags) add(p *cli.Program, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&b.mode, "mode", string(loadgen.All), "benchmark mode")
	flags.IntVar(&b.load.Tasks, "tasks", 0, "tasks to enqueue or drain (default: as many as fit in --duration; 300000 to drain; a million for backlog and fairness)")
	flags.IntVar(&b.load.PayloadBytes, "payload", 200, "payload size in bytes")
	flags.IntVar(&b.load.Producers, "producers", 0, "concurrent producers (default: 4 for batches, 64 for single tasks, 32 for lifecycle)")
	flags.IntVar(&b.load.Clients, "clients", 1, "number of clients shared by the producers, each with its own connections; at most --producers are used")
	flags.IntVar(&b.load.Batch, "batch", 1000, "tasks per request in batched modes")
	flags.IntVar(&b.load.Concurrency, "concurrency", 64, "number of concurrent handlers")
	flags.DurationVar(&b.load.Duration, "duration", 10*time.Second, "how long to enqueue tasks")
	flags.Float64Var(&b.load.Rate, "rate", 100, "tasks per second in latency mode")
	flags.StringSliceVar(&b.addrs, "addr", nil, "measure this server instead of starting one")
	b.credentials = p.TargetFlags(flags)
	flags.BoolVar(&b.secure, "secure", false, "start servers with TLS and a token")
	flags.StringVar(&b.dataDir, "data-dir", "", "parent directory for server data (default: a temporary directory)")
	flags.StringSliceVar(&b.args, "server-args", nil, "flags for the started servers, such as --gc-percent=50")
}

func (b *benchFlags) config() (loadgen.Config, error) {
	b.load.Mode = loadgen.Mode(b.mode)
	if len(b.addrs) > 0 && (b.dataDir != "" || len(b.args) > 0 || b.secure) {
		return b.load, cli.Usagef("--addr selects a running server, so it cannot be combined with --data-dir, --secure or --server-args")
	}
	if name := b.credentials.Given(); name != "" && len(b.addrs) == 0 {
		return b.load, cli.Usagef("--%s requires --addr; use --secure to start a server with credentials", name)
	}
	return b.load, nil
}

// server returns the server at --addr, or starts one.
func (b *benchFlags) server(cmd *cobra.Command, p *cli.Program, mode loadgen.Mode) (loadgen.Server, error) {
	if len(b.addrs) > 0 {
		config, err := b.credentials.Reach(cmd, b.addrs)
		return loadgen.Remote(config), err
	}
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(b.dataDir, "rowlock-bench-"+string(mode)+"-")
	if err != nil {
		return nil, cli.Usagef("--data-dir: %s", err)
	}
	node := loadgen.NodeConfig{Binary: binary, DataDir: dir, Args: b.args}
	if b.secure {
		if err := addBenchCredentials(p, &node); err != nil {
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
	}
	return loadgen.StartNode(cmd.Context(), node)
}

// addBenchCredentials creates credentials for a server and its clients in the server's data
// directory, and configures both to use them.
func addBenchCredentials(p *cli.Program, node *loadgen.NodeConfig) error {
	authority, ca, err := cert.NewAuthority("rowlock bench", time.Now(), benchCredentialLifetime)
	if err != nil {
		return err
	}
	member, err := authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{"127.0.0.1"}, Valid: benchCredentialLifetime}, time.Now())
	if err != nil {
		return err
	}
	token, _ := access.NewToken()
	dir := filepath.Join(node.DataDir, "credentials")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for name, text := range map[string][]byte{
		cli.CredentialCA: ca.Cert, cli.CredentialCert: member.Cert, cli.CredentialKey: member.Key, cli.CredentialToken: []byte(token),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return err
		}
	}
	node.Args = append([]string{"--credentials-dir", dir}, node.Args...)
	node.Client.Addrs = []string{"127.0.0.1"} // The port is not known until the server starts.
	return p.Credentials(&node.Client, dir)
}

// benchCredentialLifetime is how long the certificates of a benchmark run are valid.
const benchCredentialLifetime = 7 * 24 * time.Hour

// benchTable formats a benchmark report as a table.
func benchTable(t *render.Table, r *loadgen.Report) {
	perSecond := func(name string, n float64) {
		if n > 0 {
			t.Pair(name, fmt.Sprintf("%.0f per second", n))
		}
	}
	size := func(name string, n uint64) {
		if n > 0 {
			t.Pair(name, render.Size(n))
		}
	}
	perSecond("enqueued, batched", r.EnqueuePerS)
	perSecond("enqueued, single", r.EnqueueSinglePerS)
	perSecond("drained", r.DrainPerS)
	perSecond("lifecycles", r.LifecyclePerS)
	for _, mode := range loadgen.Modes() {
		if spent, ok := r.ServerCPUMicros[mode]; ok {
			t.Pair("server's CPU, "+string(mode), fmt.Sprintf("%.1f µs a task", spent))
		}
		if count, ok := r.ServerAllocations[mode]; ok {
			t.Pair("server's allocations, "+string(mode), fmt.Sprintf("%.1f a task", count))
		}
	}
	if l := r.PickupMs; l != nil {
		t.Pair("pick-up", fmt.Sprintf("p50 %.2f ms, p99 %.2f ms, max %.2f ms", l.P50, l.P99, l.Max))
	}
	if b := r.Backlog; b != nil {
		t.Pair("pending", fmt.Sprint(b.Pending))
		size("  anonymous memory", b.RSSAnonBytes)
		size("  file memory", b.RSSFileBytes)
		t.Pair("  restart", fmt.Sprintf("%.2f s", b.RestartSeconds))
		perSecond(fmt.Sprintf("  lifecycles at %d pending", b.FewPending), b.FewPerS)
		perSecond(fmt.Sprintf("  lifecycles at %d pending", b.Pending), b.ManyPerS)
	}
	if f := r.Fairness; f != nil {
		t.Pair("pick-up next to another tenant's tasks", fmt.Sprintf("p50 %.2f ms, p99 %.2f ms, max %.2f ms, with %d to %d waiting", f.PickupMs.P50, f.PickupMs.P99, f.PickupMs.Max, f.Backlog, f.BacklogLeft))
	}
	size("server memory", r.ServerRSSBytes)
	size("  anonymous", r.ServerRSSAnonBytes)
	size("data on disk", r.DataBytes)
}
