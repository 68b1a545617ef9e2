package backup

import (
	"context"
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
	policy  backup.Policy
	window  recoveryWindowFlag
	seal    sealFlags
	read    readFlags
	tempDir string
}

// keepPrefix is the prefix of the server's retention flags.
const keepPrefix = "backup-keep-"

// Add registers the flags.
func (s *ScheduleFlags) Add(flags *pflag.FlagSet) {
	s.policy = backup.Policy{Daily: 7, Weekly: 8}
	flags.StringVar(&s.to, "backup-to", "", "directory or bucket for scheduled backups; use the same value on all members")
	flags.DurationVar(&s.every, "backup-every", 24*time.Hour, "interval between backups, at least 1m")
	flags.StringVar(&s.tempDir, "backup-temp-dir", "", "directory for test restores (default: system temporary directory)")
	addPolicy(flags, keepPrefix, &s.policy)
	s.window.add(flags)
	s.seal.add(flags, "backup-")
	s.read.add(flags, "backup-")
	cli.Settings(flags, "backup-to", "backup-every", "backup-temp-dir", keepPrefix+"last", keepPrefix+"hourly", keepPrefix+"daily", keepPrefix+"weekly", keepPrefix+"monthly",
		archiveKeep)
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
	if err := checkPolicy(keepPrefix, s.policy); err != nil {
		return nil, err
	}
	s.window.set(&s.policy)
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
	return &backup.Schedule{To: to, Every: s.every, Policy: s.policy, Archive: options, Keys: keys, TempDir: s.tempDir}, nil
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
}

// Add registers the flags.
func (a *ArchiveFlags) Add(flags *pflag.FlagSet) {
	a.Keep = 1 << 30
	flags.StringVar(&a.to, "archive-to", "", "log archive destination: a directory shared by all members, or s3://bucket/prefix")
	flags.DurationVar(&a.every, "archive-every", 5*time.Second, "archive interval; roughly the data loss if all members are lost")
	flags.Var(&a.Keep, "archive-log-keep", "maximum size of log to retain while archiving fails")
	cli.Settings(flags, "archive-to", "archive-every", "archive-log-keep")
	a.seal.add(flags, "archive-")
}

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
	return &raftfsm.ArchiveConfig{Bucket: b, Options: o, Every: a.every, Version: version}, nil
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

// Config returns the rate for the node's configuration, in which -1 disables throttling and 0 selects the default.
func (b *RateFlag) Config() int64 {
	if b.rate == 0 {
		return -1
	}
	return int64(b.rate)
}
