package main

import (
	"math/rand/v2"
)

// save takes a backup under load, possibly during a fault.
func (r *run) save(random *rand.Rand) error {
	t := newTrouble(random)
	r.say("backup save %s", t)
	return r.during(t, func() error {
		return r.operateOr([]int{failed, refused, unavailable}, "backup", "save", "--to", r.dest)
	})
}

// archiveLog runs `backup log` concurrently with the leader's continuous archiving.
func (r *run) archiveLog(random *rand.Rand) error {
	t := newTrouble(random)
	r.say("backup log %s", t)
	return r.during(t, func() error {
		return r.operateOr([]int{failed, refused, unavailable}, "backup", "log", "--to", r.dest)
	})
}

// verifyBackup verifies the newest full backup.
func (r *run) verifyBackup(*rand.Rand) error {
	return r.operateOr([]int{notFound}, "backup", "verify", "latest", "--from", r.dest)
}

// prune removes all but the last two backups.
func (r *run) prune(*rand.Rand) error {
	return r.operateOr(nil, "backup", "prune", "--from", r.dest, "--keep-last", "2", "--yes")
}

// drill runs `backup drill`, which restores a backup and compares state hashes.
func (r *run) drill(*rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	return r.operateOr([]int{refused, unavailable}, "backup", "drill")
}
