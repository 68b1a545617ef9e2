package embedded_test

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
)

// identityRemover is a log that deletes a server's identity once the server has loaded its files.
type identityRemover store.Dir

func (r identityRemover) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("state loaded")) {
		os.Remove(store.Dir(r).Identity())
	}
	return len(line), nil
}

func TestServerRepairsItself(t *testing.T) {
	dir := t.TempDir()
	s, err := rowlock.Open(t.Context(), rowlock.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	s.Close()

	store.SetDamageMark(dir, &store.DamageMark{Problem: "a read has failed"}) // so that it scrubs at its start
	s, err = rowlock.Open(t.Context(), rowlock.Config{Dir: dir, Logger: slog.New(slog.NewTextHandler(identityRemover(dir), nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	eventually.True(t, "a new identity file", func() bool {
		_, found, _ := store.LoadIdentity(dir)
		return found && store.LastRepair(dir) != nil
	})
}
