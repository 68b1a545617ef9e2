package serve

import (
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/backup"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store"
)

// serveFlags are the flags that 'rowlock server' and 'rowlock dev' share.
type serveFlags struct {
	dataDir     string
	apiAddr     string
	raftAddr    string
	httpAddr    string
	sessionTTL  time.Duration
	minFree     cli.ByteSize
	events      int
	output      outputFlags
	pprof       bool
	httpHosts   []string
	metrics     int
	log         *cli.LogFlags
	memory      *memoryFlags
	holdTimers  bool
	logStore    string
	vacuum      autoVacuumFlags
	scrubEvery  time.Duration
	archive     backup.ArchiveFlags
	backupRate  backup.RateFlag
	secure      secureFlags
	access      accessFlags
	alerts      alertFlags
	credentials cli.CredentialsDir
	backup      backup.ScheduleFlags // registered only by 'rowlock server'
}

func newServeFlags(p *cli.Program, cmd *cobra.Command) *serveFlags {
	s := &serveFlags{log: p.LogFlags(cmd), memory: newMemoryFlags(p, cmd)}
	flags := cmd.Flags()
	flags.StringVar(&s.dataDir, "data-dir", "", "directory for persistent data")
	flags.StringVar(&s.apiAddr, "api-addr", "127.0.0.1:7300", "gRPC listen address for clients and workers; port 0 picks a free port")
	flags.StringVar(&s.raftAddr, "raft-addr", "127.0.0.1:7301", "listen address for other members; port 0 picks a free port")
	flags.StringVar(&s.httpAddr, "http-addr", "127.0.0.1:7302",
		"listen address for the dashboard, HTTP API, metrics and probes; port 0 picks a free port")
	flags.DurationVar(&s.sessionTTL, "session-ttl", 30*time.Second, "how long a worker keeps its leases without a heartbeat")
	flags.Var(&s.minFree, "min-free", "reject new tasks below this much free disk space, such as 256MiB (default: based on disk size)")
	flags.IntVar(&s.events, "event-buffer", 1<<18, "number of recent events kept for watches, 48 bytes each; 0 is none")
	flags.StringSliceVar(&s.httpHosts, "http-allowed-hosts", nil,
		"proxy host names, as HOST[:PORT],…, that a server without credentials accepts in Host and Origin headers; '*' accepts all")
	cli.Settings(flags, "http-allowed-hosts")
	flags.BoolVar(&s.pprof, "pprof", false, "serve profiles at /debug/pprof/ on --http-addr")
	flags.IntVar(&s.metrics, "metrics-queues", 100, "number of busiest queues named in /metrics; the rest are summed as queue=\"_other\"")
	flags.StringVar(&s.logStore, "log-store", "",
		"Raft log storage: wal (segment files) or bolt (raft.db); an existing log is converted at startup "+
			"(default: unchanged, or "+string(store.DefaultLogKind)+" for a new log)")
	flags.BoolVar(&s.holdTimers, "hold-timers", false,
		"for recovery: do not fire timers or schedules, advance bulk operations or expire worker sessions")
	cli.Settings(flags, "hold-timers")
	s.output.add(flags)
	s.vacuum.add(flags)
	flags.DurationVar(&s.scrubEvery, "scrub-every", 24*time.Hour,
		"interval at which the server reads its files to find damage, at least 1s; 0 is never")
	cli.Settings(flags, "scrub-every")
	s.secure.add(flags)
	s.access.add(flags)
	s.alerts.add(flags)
	s.credentials.Add(flags, "directory with "+cli.CredentialCert+", "+cli.CredentialKey+", "+cli.CredentialCA+" and "+cli.CredentialToken+
		", used if present as defaults for --tls-cert, --tls-key, --tls-ca and --bootstrap-token-file")
	s.archive.Add(flags)
	s.backupRate.Add(flags)
	cli.Settings(flags, "data-dir", "api-addr", "raft-addr", "http-addr", "session-ttl", "min-free", "event-buffer", "pprof", "metrics-queues", "log-store")
	return s
}

// checkLogStore rejects an unknown value of --log-store.
func (s *serveFlags) checkLogStore() error {
	if s.logStore != "" && !slices.Contains(store.LogKinds(), store.LogKind(s.logStore)) {
		return cli.Usagef("--log-store %q: want %s or %s", s.logStore, store.LogWAL, store.LogBolt)
	}
	return nil
}

// maxEvents is raftfsm's limit on the size of a member's event buffer.
const maxEvents = 1 << 24

// eventBuffer returns the buffer size for raftfsm.Config, in which -1 disables the buffer and 0
// selects the default.
func (s *serveFlags) eventBuffer() int {
	if s.events == 0 {
		return -1
	}
	return s.events
}

// outputFlags limit the task output that a server stores.
type outputFlags struct {
	size cli.ByteSize
	age  time.Duration
}

// minOutputSize is the smallest nonzero value of --task-output-size. It is twice the amount that
// one attempt may write in a burst.
const minOutputSize = 8 << 20

func (o *outputFlags) add(flags *pflag.FlagSet) {
	o.size = 1 << 30
	flags.Var(&o.size, "task-output-size", "disk space for task output on this member, at least 8MiB; streams use up to an eighth more; 0 disables storage")
	flags.DurationVar(&o.age, "task-output-age", 7*24*time.Hour, "maximum age of stored task output")
	cli.Settings(flags, "task-output-size", "task-output-age")
}

func (o *outputFlags) check() error {
	switch {
	case o.size > 0 && o.size < minOutputSize:
		return cli.Usagef("--task-output-size: want at least 8MiB, or 0 to keep no output")
	case o.age <= 0:
		return cli.Usagef("--task-output-age %s: want more than 0; --task-output-size 0 keeps no output", o.age)
	}
	return nil
}

// config returns the node's output configuration, in which -1 disables storage and 0 selects the
// default.
func (o *outputFlags) config() raftfsm.OutputConfig {
	if o.size == 0 {
		return raftfsm.OutputConfig{Bytes: -1}
	}
	return raftfsm.OutputConfig{Bytes: int64(o.size), Age: o.age}
}

// autoVacuumFlags configure when a server vacuums its files automatically.
type autoVacuumFlags struct {
	free    int
	minSize cli.ByteSize
	every   time.Duration
	rate    cli.ByteSize
}

func (v *autoVacuumFlags) add(flags *pflag.FlagSet) {
	v.minSize = 256 << 20
	v.rate = 32 << 20
	flags.IntVar(&v.free, "vacuum-free", 50, "vacuum the state or log file when this percentage is free, 1 to 99; 0 is never")
	flags.Var(&v.minSize, "vacuum-min-size", "minimum file size for an automatic vacuum")
	flags.DurationVar(&v.every, "vacuum-every", 6*time.Hour, "minimum interval between vacuums of a file, at least 1m")
	flags.Var(&v.rate, "vacuum-rate", "maximum bytes per second for a vacuum, at least 1MiB")
	cli.Settings(flags, "vacuum-free", "vacuum-min-size", "vacuum-every", "vacuum-rate")
}

func (v *autoVacuumFlags) check() error {
	switch {
	case v.free < 0 || v.free > 99:
		return cli.Usagef("--vacuum-free %d: want a percentage from 1 to 99, or 0 for never", v.free)
	case v.every < time.Minute:
		return cli.Usagef("--vacuum-every %s: want at least 1m", v.every)
	case v.rate < 1<<20:
		return cli.Usagef("--vacuum-rate: want at least 1MiB")
	}
	return nil
}

// config returns the node's vacuum configuration, in which -1 disables automatic vacuums and 0
// selects the default.
func (v *autoVacuumFlags) config() raftfsm.VacuumConfig {
	c := raftfsm.VacuumConfig{FreePercent: v.free, MinBytes: max(1, uint64(v.minSize)), Every: v.every, BytesPerSecond: int64(v.rate)}
	if v.free == 0 {
		c.FreePercent = -1
	}
	return c
}
