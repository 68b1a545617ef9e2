package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store"
)

// probeTimeout limits how long a starting server waits for each backup or archive destination.
const probeTimeout = 10 * time.Second

// destination is a bucket that a server writes to, and the flag that configures it.
type destination struct {
	flag   string
	bucket bucket.Bucket
}

// probe checks the destination before the server listens.
//
// A failure stops only a server without state, whose flags have never been tested. An existing
// member logs a warning and starts, because a backup failure must not take the cluster down. It
// retains its log until archiving works.
func (d destination) probe(ctx context.Context, dataDir string, logger *slog.Logger) error {
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := d.bucket.Probe(bounded)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case bounded.Err() != nil:
		err = fmt.Errorf("%s did not respond within %s (%w)", d.bucket, probeTimeout, err)
	}
	if _, known := os.Stat(store.Dir(dataDir).State()); known == nil {
		logger.Warn("cannot write to the destination; retrying", "flag", "--"+d.flag, "error", err)
		return nil
	}
	if errors.Is(err, bucket.ErrRefused) || errors.Is(err, bucket.ErrMissing) || errors.Is(err, bucket.ErrAddress) {
		return fmt.Errorf("--%s: %w", d.flag, err)
	}
	return cli.Exitf(cli.ExitUnavailable, "--%s: %s: check the address, and that this host can reach it", d.flag, err)
}

// destinations returns the configurations for log archiving and scheduled backups, after probing
// their destinations. Each is nil if the feature is disabled.
func (s *serveFlags) destinations(ctx context.Context, version string, logger *slog.Logger) (*raftfsm.ArchiveConfig, *backup.Schedule, error) {
	ctx = outbound.WithLogger(ctx, logger)
	log, err := s.archive.Config(ctx, version)
	if err != nil {
		return nil, nil, err
	}
	schedule, err := s.backup.Schedule(ctx)
	if err != nil {
		return nil, nil, err
	}
	var places []destination
	if log != nil {
		places = append(places, destination{"archive-to", log.Bucket})
	}
	if schedule != nil && (log == nil || !bucket.Same(log.Bucket, schedule.To)) {
		places = append(places, destination{"backup-to", schedule.To})
		if log != nil && schedule.Policy.Bounded {
			logger.Warn("--archive-keep does not apply to --archive-to, because only the destination of --backup-to is pruned")
		}
	}
	for _, d := range places {
		if err := d.probe(ctx, s.dataDir, logger); err != nil {
			return nil, nil, err
		}
	}
	return log, schedule, nil
}
