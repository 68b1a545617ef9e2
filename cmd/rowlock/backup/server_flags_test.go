package backup

import (
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/raftfsm"
)

// configure returns the configuration of a server that has both jobs and the given flags.
func configure(t *testing.T, args ...string) (*backup.Schedule, *raftfsm.ArchiveConfig, error) {
	t.Helper()
	var full ScheduleFlags
	var log ArchiveFlags
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	log.Add(flags)
	full.Add(flags, &log)
	if err := flags.Parse(append(args, "--backup-to", t.TempDir(), "--archive-to", t.TempDir())); err != nil {
		t.Fatal(err)
	}
	config, err := log.Config(t.Context(), "test")
	if err != nil {
		t.Fatal(err)
	}
	schedule, err := full.Schedule(t.Context())
	return schedule, config, err
}

func TestKeyFlagsDefaultToEachOther(t *testing.T) {
	var keys [2]string
	for i := range keys {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		keys[i] = id.Recipient().String()
	}
	for _, tt := range []struct{ args, want []string }{
		{[]string{"--backup-recipient", keys[0]}, []string{keys[0], keys[0]}},
		{[]string{"--archive-recipient", keys[1]}, []string{keys[1], keys[1]}},
		{[]string{"--backup-recipient", keys[0], "--archive-recipient", keys[1]}, keys[:]},
	} {
		full, log, err := configure(t, tt.args...)
		if err != nil {
			t.Fatal(err)
		}
		if got := append(full.Archive.PublicKeys(), log.Options.PublicKeys()...); !slices.Equal(got, tt.want) {
			t.Errorf("%q: backups and the log are encrypted to %q, want %q", tt.args, got, tt.want)
		}
	}
}

func TestPruningCanBeTurnedOff(t *testing.T) {
	for flag, off := range map[string]bool{"--backup-every=1h": false, "--backup-prune=false": true} {
		full, log, err := configure(t, flag)
		if err != nil || full.Policy.IsZero() != off || log.NoMerge != off {
			t.Errorf("%s: got %+v, NoMerge %t and %v", flag, full, log.NoMerge, err)
		}
	}
	for _, args := range [][]string{
		{"--backup-prune=false", "--archive-keep=1d"}, {"--backup-prune=false", "--backup-keep-last=1"}, {"--backup-keep-daily=0", "--backup-keep-weekly=0"},
	} {
		if _, _, err := configure(t, args...); err == nil || !strings.Contains(err.Error(), "--backup-prune=false") {
			t.Errorf("%q: got %v, want an error that names --backup-prune=false", args, err)
		}
	}
}
