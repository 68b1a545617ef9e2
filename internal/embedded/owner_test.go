package embedded_test

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

func TestRootCreatesFilesForTheDirectorysOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const uid, gid = 65532, 65533
	dir := shortDir(t)
	check(t, os.Chown(dir, uid, gid))
	s := open(t, rowlock.Config{Dir: dir, BackupDir: dir + "/backups", Logger: slog.New(slog.DiscardHandler)})
	work(t, s, func(context.Context, *worker.Task[nap]) error { return nil })
	must(s.Client().Wait(t.Context(), must(s.Client().Enqueue(t.Context(), nap{})).ID))
	eventually.True(t, "a backup has begun", func() bool { return len(must(filepath.Glob(dir+"/backups/*/*"))) > 0 })
	for _, name := range []string{"rowlock.sock", "rowlock.dash"} {
		if got := must(os.Lstat(filepath.Join(dir, name))).Sys().(*syscall.Stat_t).Uid; got != uid {
			t.Errorf("%s belongs to the user %d, want %d", name, got, uid)
		}
	}
	check(t, s.Close())
	var seen string
	filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		seen += path + "\n"
		if info, err := os.Lstat(path); err == nil && (info.Sys().(*syscall.Stat_t).Uid != uid || info.Sys().(*syscall.Stat_t).Gid != gid) {
			t.Errorf("%s belongs to the user %d, want %d", path, info.Sys().(*syscall.Stat_t).Uid, uid)
		}
		return nil
	})
	for _, name := range []string{"state.db", "raft-log/closed", "host-sessions", "output"} {
		if !strings.Contains(seen, name) {
			t.Errorf("got no %s in\n%s", name, seen)
		}
	}
}
