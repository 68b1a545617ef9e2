package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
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

// VerifyBackups replays the whole log archive, and compares it with the full backups and the state hashes that the members recorded.
// It allows only those gaps that a snapshot explains: a member that became the leader just after installing one lacks the entries in it.
func (c *Cluster) VerifyBackups(ctx context.Context) error {
	replayed, err := backup.VerifyLog(ctx, c.destination(), backup.LogOptions{Dir: c.dir})
	if err != nil {
		return err
	}
	log := c.Log()
	for i, r := range replayed.Replays {
		for index := r.From.Index - r.Missing + 1; index <= r.From.Index; index++ {
			if strings.Contains(log, fmt.Sprintf(`msg="installed the leader's state" index=%d `, index)) {
				replayed.Replays[i].Missing = 0
			}
		}
	}
	return replayed.Err()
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
