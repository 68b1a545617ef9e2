package main

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/task"
)

func TestLostWorkersAreUnknownBeforeTheyAreRecorded(t *testing.T) {
	t.Parallel()
	held := fmt.Sprint(task.LevelLostSessions - 1)
	server := started(t, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1", "--max-feature-level", held)
	d := &destination{t: t, addr: server.API}
	d.want(cli.ExitRefused, "does not record lost workers", "workers", "list", "--lost")
}
