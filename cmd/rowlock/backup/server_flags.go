package backup

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/disk"
)

// ScheduleFlags configure a server's scheduled backups.
type ScheduleFlags struct {
	to      string
	every   time.Duration
	prune   bool
	policy  backup.Policy
	window  recoveryWindowFlag
	seal    sealFlags
	read    readFlags
	tempDir string
	flags   *pflag.FlagSet // nil if the command has no scheduled backups
}

// keepPrefix is the prefix of the server's retention flags.
const keepPrefix = "backup-keep-"

// retentionFlags are the names of the server's flags that control what pruning keeps.
var retentionFlags = []string{keepPrefix + "last", keepPrefix + "hourly", keepPrefix + "daily", keepPrefix + "weekly", keepPrefix + "monthly", archiveKeep}

// Add registers the flags, and links them to those of the log archive: each one's keys default to
// the other's, and --backup-prune and --backup-verify-key apply to both.
func (s *ScheduleFlags) Add(flags *pflag.FlagSet, log *ArchiveFlags) {
	s.seal.defaults = &log.seal
	log.seal.defaults = &s.seal
	log.prune = &s.prune
	log.seal.trusted = &s.read.verify
	s.flags = flags
	s.policy = backup.Policy{Daily: 7, Weekly: 8}
	flags.StringVar(&s.to, "backup-to", "", "directory or bucket for scheduled backups; use the same value on all members")
	flags.DurationVar(&s.every, "backup-every", 24*time.Hour, "interval between backups, at least 1m")
	flags.StringVar(&s.tempDir, "backup-temp-dir", "", "directory for test restores (default: system temporary directory)")
	refuseDash(flags, "backup-to", "backup-temp-dir")
	flags.BoolVar(&s.prune, "backup-prune", true, "delete old backups and merged log archives; set to false if the credentials cannot delete")
	addPolicy(flags, keepPrefix, &s.policy)
	s.window.add(flags)
	s.seal.add(flags, "backup-")
	s.read.add(flags, "backup-")
	cli.Settings(flags, "backup-to", "backup-every", "backup-temp-dir", "backup-prune")
	cli.Settings(flags, retentionFlags...)
}

// retention returns the policy for pruning, which is zero if pruning is turned off.
func (s *ScheduleFlags) retention() (backup.Policy, error) {
	if !s.prune {
		if i := slices.IndexFunc(retentionFlags, s.flags.Changed); i >= 0 {
			return backup.Policy{}, cli.Usagef("--%s has no effect with --backup-prune=false: remove one of them", retentionFlags[i])
		}
		return backup.Policy{}, nil
	}
	p := s.policy
	s.window.set(&p)
	err := checkPolicy(keepPrefix, p)
	if err != nil && p.IsZero() {
		err = cli.Usagef("%s, or keep everything with --backup-prune=false", err)
	}
	return p, err
}

// Schedule returns the backup schedule that the flags describe, or nil if --backup-to is not set.
func (s *ScheduleFlags) Schedule(ctx context.Context) (*backup.Schedule, error) {
	if s.to == "" && s.window.given() {
		return nil, cli.Usagef("--%s: pruning requires --backup-to: set it to the same destination as --archive-to", archiveKeep)
	}
	if s.to == "" {
		return nil, nil // Scheduled backups are disabled.
	}
	if s.every < time.Minute {
		return nil, cli.Usagef("--backup-every %s: want at least 1m", s.every)
	}
	policy, err := s.retention()
	if err != nil {
		return nil, err
	}
	options, err := s.seal.options()
	if err != nil {
		return nil, err
	}
	keys, err := s.read.keys()
	if err != nil {
		return nil, err
	}
	to, err := bucket.Open(ctx, s.to)
	if err != nil {
		return nil, cli.Usagef("--backup-to: %s", err)
	}
	return &backup.Schedule{To: to, Every: s.every, Policy: policy, Archive: options, Keys: keys, TempDir: s.tempDir}, nil
}

// Secrets returns the paths of the private key files. A path is empty if its flag is not set.
func (s *ScheduleFlags) Secrets() []string {
	return append([]string{s.seal.signKey}, s.read.identities...)
}

// Encrypted reports whether scheduled backups are enabled, and whether they are encrypted.
func (s *ScheduleFlags) Encrypted() (given, encrypted bool) { return s.to != "", s.seal.encrypts() }

// ArchiveFlags configure a server's continuous log archiving.
type ArchiveFlags struct {
	to    string
	every time.Duration
	Keep  cli.ByteSize
	seal  sealFlags
	prune *bool // --backup-prune, or nil if the command lacks it
}

// Add registers the flags.
func (a *ArchiveFlags) Add(flags *pflag.FlagSet) {
	a.Keep = 1 << 30
	flags.StringVar(&a.to, "archive-to", "", "log archive destination: a directory shared by all members, or s3://bucket/prefix")
	flags.DurationVar(&a.every, "archive-every", 5*time.Second, "archive interval; roughly the data loss if all members are lost")
	flags.Var(&a.Keep, "archive-log-keep", "maximum size of log to retain while archiving fails")
	refuseDash(flags, "archive-to")
	cli.Settings(flags, "archive-to", "archive-every", "archive-log-keep")
	a.seal.add(flags, "archive-")
}

// Disable turns log archiving off, whatever the flags say.
func (a *ArchiveFlags) Disable() { a.to = "" }

// Check validates the flags.
func (a *ArchiveFlags) Check() error {
	switch {
	case a.every < 100*time.Millisecond:
		return cli.Usagef("--archive-every %s: want at least 100ms", a.every)
	case a.Keep < 1<<20:
		return cli.Usagef("--archive-log-keep: want at least 1MiB")
	}
	return nil
}

// Secrets returns the paths of the private key files. A path is empty if its flag is not set.
func (a *ArchiveFlags) Secrets() []string { return []string{a.seal.signKey} }

// Encrypted reports whether log archiving is enabled, and whether the archives are encrypted.
func (a *ArchiveFlags) Encrypted() (given, encrypted bool) { return a.to != "", a.seal.encrypts() }

// Config returns the node's archive configuration, or nil if --archive-to is not set.
func (a *ArchiveFlags) Config(ctx context.Context, version string) (*raftfsm.ArchiveConfig, error) {
	if a.to == "" {
		return nil, nil // Log archiving is disabled.
	}
	b, err := bucket.Open(ctx, a.to)
	if err != nil {
		return nil, cli.Usagef("--archive-to: %s", err)
	}
	o, err := a.seal.options()
	if err != nil {
		return nil, err
	}
	return &raftfsm.ArchiveConfig{Bucket: b, Options: o, NoMerge: a.prune != nil && !*a.prune, Every: a.every, Version: version}, nil
}

// RateFlag is the value of --backup-rate, which throttles the backups that a member serves.
type RateFlag struct{ rate cli.ByteSize }

// Add registers the flag.
func (b *RateFlag) Add(flags *pflag.FlagSet) {
	b.rate = disk.DefaultBackupRate
	flags.Var(&b.rate, "backup-rate", "backup bytes per second under heavy write load, more under lighter load; 0 disables throttling")
	cli.Settings(flags, "backup-rate")
}

// Check validates the flag.
func (b *RateFlag) Check() error { return checkRate("backup-rate", b.rate) }

// checkRate validates a backup rate limit.
func checkRate(flag string, rate cli.ByteSize) error {
	if rate > 0 && rate < disk.MinBackupRate {
		return cli.Usagef("--%s %d: want at least 1MiB, or 0 for no limit", flag, uint64(rate))
	}
	return nil
}

// Config returns the rate for the node's configuration, in which -1 disables throttling and 0
// selects the default.
func (b *RateFlag) Config() int64 {
	if b.rate == 0 {
		return -1
	}
	return int64(b.rate)
}
