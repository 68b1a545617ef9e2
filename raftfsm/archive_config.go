package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// ArchiveConfig configures where and how often the log is archived while this member leads. All
// members should use the same configuration. Fields with a zero value take their documented
// defaults.
type ArchiveConfig struct {
	// Bucket is the destination of the archives. Required.
	Bucket bucket.Bucket
	// Options configures encryption and signing. If archives are signed, existing archives without
	// that signature or a trusted one are skipped. A change of recipients or of the signer starts a
	// full backup.
	Options archive.Options
	// NoMerge disables the merging of small archives, which deletes them. Set it if the credentials
	// cannot delete objects.
	NoMerge bool
	// Admit returns an error if the member's keys are too weak for the destination. A leader sets
	// record, which also records them there. By default, all keys are admitted.
	Admit func(ctx context.Context, cluster string, record bool) error
	// Every is how often new entries are archived. It approximates the data loss if all members are
	// lost. Default 5 s, at least 100 ms.
	Every time.Duration
	// Bytes is the size of the new entries that triggers archiving before Every has elapsed.
	// Default 4 MiB.
	Bytes uint64
	// NoteEvery is how often the archive's position is replicated to the members. In an idle
	// cluster, this also advances the time that the archive covers. Default 1 min.
	NoteEvery time.Duration
	// RecheckEvery is how often the leader verifies that the archives are still at the destination.
	// Default 1 h.
	RecheckEvery time.Duration
	// Timeout limits the transfer of one object. Default 1 min.
	Timeout time.Duration
	// FullTimeout limits the duration of a full backup. The archiver makes one if the destination
	// has none, or if entries are missing after the last archive. Default 6 h.
	FullTimeout time.Duration
	// Version is the program version that is recorded in manifests.
	Version string
}

// withDefaults returns a validated copy of c with the defaults filled in.
func (c *ArchiveConfig) withDefaults() (*ArchiveConfig, error) {
	if c == nil {
		return nil, nil // archiving is disabled
	}
	d := *c
	if d.Admit == nil {
		d.Admit = func(context.Context, string, bool) error { return nil }
	}
	setDefault(&d.Every, 5*time.Second)
	setDefault(&d.Bytes, 4<<20)
	setDefault(&d.NoteEvery, time.Minute)
	setDefault(&d.RecheckEvery, time.Hour)
	setDefault(&d.Timeout, time.Minute)
	setDefault(&d.FullTimeout, 6*time.Hour)
	switch {
	case d.Bucket == nil:
		return nil, errors.New("raft: an archive bucket is required")
	case d.Every < 100*time.Millisecond:
		return nil, fmt.Errorf("raft: archive interval of %s is shorter than 100ms", d.Every)
	case d.NoteEvery < 0 || d.RecheckEvery < 0 || d.Timeout < 0 || d.FullTimeout < 0:
		return nil, errors.New("raft: archive durations must not be negative")
	}
	return &d, nil
}
