package sim

import (
	"context"
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

const backupEvery = 5 * time.Minute

func (c *Cluster) destination() bucket.Bucket {
	b, err := bucket.OpenDir(c.Destination)
	if err != nil {
		panic(err) // the path is valid
	}
	return b
}

func (c *Cluster) addBackups(config *server.Config, p *process) {
	to := processBucket{c.destination(), p.alive}
	config.Node.Archive = &raftfsm.ArchiveConfig{Bucket: to}
	config.Backups = &backup.Schedule{To: to, Every: backupEvery, TempDir: c.dir}
}

// processBucket is a bucket that a process can no longer change after it was killed.
type processBucket struct {
	bucket.Bucket
	alive context.Context
}

func (b processBucket) Put(ctx context.Context, name string, r io.Reader) (int64, error) {
	return b.Bucket.Put(ctx, name, bucket.ContextReader(b.alive, r))
}

func (b processBucket) Remove(ctx context.Context, name string) error {
	if err := b.alive.Err(); err != nil {
		return err
	}
	return b.Bucket.Remove(ctx, name)
}

// VerifyBackups waits until the archive covers the present. It then replays the whole archive, and compares it with the full backups and
// with the state hashes that the members recorded. A gap is an error, unless a snapshot explains it.
func (c *Cluster) VerifyBackups(ctx context.Context) error {
	c.t.Helper()
	now := time.Now()
	c.Await("the archive to cover the present", func() bool {
		spans, _ := logarchive.Spans(ctx, c.destination(), "", archive.Keys{})
		return len(spans) > 0 && spans[len(spans)-1].To.Time.After(now)
	})
	replayed, err := backup.VerifyLog(ctx, c.destination(), backup.LogOptions{Dir: c.dir})
	if err != nil {
		return err
	}
	begun := false // a scheduled backup can precede the one from which the archive starts
	for i, r := range replayed.Replays {
		if r.Missing > 0 && (!begun || c.snapshotExplains(r.From.Index-r.Missing+1, r.From.Index)) {
			replayed.Replays[i].Missing = 0
		}
		begun = begun || r.Entries > 0
	}
	return replayed.Err()
}

var installedSnapshot = regexp.MustCompile(`(process=\S+) level=INFO msg="installed the leader's state" index=(\d+)`)

// snapshotExplains reports whether a member installed a snapshot that contains the first entry of a gap, and later reported a gap. Such a
// member never had the entry in its log.
func (c *Cluster) snapshotExplains(first, last uint64) bool {
	log := c.Log()
	return slices.ContainsFunc(installedSnapshot.FindAllStringSubmatch(log, -1), func(match []string) bool {
		index, _ := strconv.ParseUint(match[2], 10, 64)
		_, later, _ := strings.Cut(log, match[0])
		return first <= index && index <= last && strings.Contains(later, match[1]+` level=WARN msg="the archive has a gap`)
	})
}

// Restore restores the state as of a time into a new cluster of the same size, whose members it does not start. The new cluster takes no
// backups, and is suspended until it is resumed.
func (c *Cluster) Restore(ctx context.Context, at time.Time) (*Cluster, error) {
	c.Logf("restore the state of %s into another cluster", at.UTC().Format(time.StampMilli))
	from, logger, scratch := c.destination(), c.timeline.logger(ctx, "restore"), c.newDir()
	defer os.RemoveAll(scratch)
	plan, err := logarchive.MakePlan(ctx, from, logarchive.Request{Target: logarchive.Target{Time: at}}, archive.Keys{})
	if err != nil {
		return nil, err
	}
	state, err := raftfsm.Replay(ctx, raftfsm.ReplayConfig{Plan: plan, Bucket: from, Dir: scratch, Logger: logger})
	if err != nil {
		return nil, err
	}
	restored := newCluster(c.world, "restored-"+c.prefix, Config{})
	restore := offline.Restore{Hash: &state.Hash, Why: "restored", Logger: logger, Now: time.Now}
	restore.Confirm = func(offline.Summary) error { return nil }
	restore.Fetch = func(to *os.File) error {
		file, err := os.Open(state.Path)
		if err == nil {
			_, err = io.Copy(to, file)
			err = errors.Join(err, file.Close())
		}
		return err
	}
	for range c.Members {
		m := restored.Add()
		restore.Members = append(restore.Members, offline.Member{NodeID: m.Name, Address: m.machine.Addr(raftPort), Dir: m.dir})
	}
	_, err = restore.Run()
	return restored, err
}
