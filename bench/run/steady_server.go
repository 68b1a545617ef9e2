package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/store"
)

// backupRate returns --backup-rate in MiB/s. It scales with the load, so that a backup and its verification fit into the short interval.
func backupRate(tasksPerSecond float64) int { return max(4, int(4*tasksPerSecond*payloadBytes)>>20) }

// startMaintained starts a server with retention, backups, pruning and archiving.
func (c *steady) startMaintained(ctx context.Context, tasksPerSecond float64) (*server, error) {
	const name = "steady"
	archive, temp := filepath.Join(c.dir, name, "archive"), filepath.Join(c.dir, name, "temp")
	if err := errors.Join(os.MkdirAll(archive, 0o700), os.MkdirAll(temp, 0o700)); err != nil {
		return nil, err
	}
	s, err := c.startServer(ctx, name,
		"--archive-to", archive, "--archive-keep", c.backupEvery.String(),
		"--backup-to", archive, "--backup-every", c.backupEvery.String(), "--backup-temp-dir", temp,
		"--backup-keep-last", "2", "--backup-keep-daily", "0", "--backup-keep-weekly", "0",
		"--backup-rate", fmt.Sprint(backupRate(tasksPerSecond), "MiB"))
	if err != nil {
		return nil, err
	}
	if _, err := s.client.Queues().Set(ctx, queue, client.QueueSettings{Retention: c.retention}, "retention_seconds"); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// usage is the server's use of resources, in bytes, and the number of acknowledged tasks that have not run.
type usage struct {
	Memory  uint64 `json:"anonymous_memory_bytes"`
	State   uint64 `json:"state_bytes"` // everything in the data directory except the log and the spool
	Log     uint64 `json:"log_bytes"`
	Spool   uint64 `json:"spool_bytes"` // copies of the state for backups, test restores and vacuums
	Archive uint64 `json:"archive_bytes"`
	Backlog uint64 `json:"backlog"`
}

func (u usage) data() uint64 { return u.State + u.Log + u.Spool }

func (u usage) max(o usage) usage {
	return usage{
		max(u.Memory, o.Memory), max(u.State, o.State), max(u.Log, o.Log),
		max(u.Spool, o.Spool), max(u.Archive, o.Archive), max(u.Backlog, o.Backlog),
	}
}

func (s *server) usage() (usage, error) {
	memory, err := loadgen.ProcessMemory(s.node.PID())
	if err != nil {
		return usage{}, fmt.Errorf("reading the server's memory: %w", err)
	}
	u := usage{Memory: memory.Anon, Spool: s.unlinkedBytes()}
	data := store.Dir(filepath.Join(s.dir, "data"))
	_ = filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil //nolint:nilerr // files can disappear during the walk
		}
		part := &u.State
		switch {
		case path == data.Log() || strings.HasPrefix(path, data.Segments()):
			part = &u.Log
		case strings.HasPrefix(path, data.Incoming()) || strings.HasPrefix(path, filepath.Join(s.dir, "temp")):
			part = &u.Spool
		case strings.HasPrefix(path, filepath.Join(s.dir, "archive")):
			part = &u.Archive
		}
		if info, err := entry.Info(); err == nil {
			*part += loadgen.DiskBytes(info)
		}
		return nil
	})
	return u, nil
}

// unlinkedBytes is the size of the files that the server has deleted but holds open, such as the state copy of a backup.
func (s *server) unlinkedBytes() (total uint64) {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.node.PID())) // the pattern is valid
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && strings.HasSuffix(target, " (deleted)") {
			if info, err := os.Stat(link); err == nil {
				total += loadgen.DiskBytes(info)
			}
		}
	}
	return total
}

// cycles counts events in the server's log since its start.
type cycles struct {
	Backups int `json:"backups"`
	Replays int `json:"verified_logs"`
	Prunes  int `json:"prunes"`
	Errors  int `json:"errors"`
}

func (s *server) cycles() cycles {
	log := s.node.Stderr.String()
	return cycles{
		Backups: strings.Count(log, `"msg":"saved a backup"`),
		Replays: strings.Count(log, `"msg":"verified the archived log"`),
		Prunes:  strings.Count(log, `"msg":"removed old backups and logs"`),
		Errors:  strings.Count(log, `"level":"ERROR"`),
	}
}
