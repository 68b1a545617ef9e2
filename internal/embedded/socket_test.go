package embedded_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/worker"
)

// shortDir returns a temporary directory whose path leaves room for a socket.
func shortDir(t *testing.T) string {
	dir := must(os.MkdirTemp("", "r")) //nolint:usetesting // the name of the test is too long
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func connectTo(t *testing.T, dir string) *client.Client {
	c := must(client.New(client.Config{Addrs: []string{rowlock.SocketAddr(dir)}, Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { c.Close() })
	return c
}

func TestSocketAdmitsOnlyItsUser(t *testing.T) {
	if delegated(t) { // for the umask and the proxy
		return
	}
	syscall.Umask(0)
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:0")
	secured, _ := credentialsDir(t)
	for _, credentials := range []string{"", secured} {
		config := rowlock.Config{Dir: filepath.Join(shortDir(t), "a 100%?#:"), CredentialsDir: credentials}
		check(t, os.Mkdir(config.Dir, 0o755))
		r, path := must(rowlock.Open(t.Context(), config)), filepath.Join(config.Dir, "rowlock.sock")
		_, err := rowlock.Open(t.Context(), config)
		wantError(t, err, " "+rowlock.SocketAddr(config.Dir)+" ")

		conn := must(net.Dial("unix", path))
		created := filepath.Dir(conn.RemoteAddr().String())
		check(t, conn.Close())
		if now, before := must(os.Stat(path)).Mode(), must(os.Stat(created)).Mode(); now.Perm() != 0o600 || before.Perm() != 0o700 {
			t.Errorf("the socket has the mode %v, and was created in %s with the mode %v", now, created, before)
		}

		c := connectTo(t, config.Dir)
		for range 50 { // enough for a dedicated connection
			must(r.Client().Get(t.Context(), must(c.Enqueue(t.Context(), nap{})).ID))
		}
		first := must(r.Client().Enqueue(client.WithRequestID(t.Context(), "once"), nap{}))
		if again := must(c.Enqueue(client.WithRequestID(t.Context(), "once"), nap{})); again.ID != first.ID {
			t.Errorf("one request ID created the tasks %s and %s", first.ID, again.ID)
		}
		check(t, r.Close())
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v for the socket after Close, want no file", err)
		}
	}
}

func TestStaleSocketIsRemoved(t *testing.T) {
	dir := shortDir(t)
	crash := func() {
		l := must(net.ListenUnix("unix", &net.UnixAddr{Name: store.Dir(dir).Socket()}))
		l.SetUnlinkOnClose(false)
		check(t, l.Close())
	}
	check(t, store.MarkOwned(dir))
	crash()
	claims := must(store.ClaimForRestore([]string{dir}))
	if _, err := rowlock.Open(t.Context(), rowlock.Config{Dir: dir}); !errors.Is(err, rowlock.ErrLocked) || strings.Contains(err.Error(), "unix:") {
		t.Errorf("got %v, want ErrLocked without an address", err)
	}
	check(t, claims[0].Close())
	crash()
	r := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	defer r.Close()
	must(connectTo(t, dir).Enqueue(t.Context(), nap{}))
}

func TestServerRunsWithoutASocket(t *testing.T) {
	var log bytes.Buffer
	config := rowlock.Config{Dir: filepath.Join(t.TempDir(), strings.Repeat("d", 120)), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	r := must(rowlock.Open(t.Context(), config))
	must(r.Client().Enqueue(t.Context(), nap{}))
	if _, err := rowlock.Open(t.Context(), config); !errors.Is(err, rowlock.ErrLocked) || strings.Contains(err.Error(), "unix:") {
		t.Errorf("got %v, want ErrLocked without an address", err)
	}
	check(t, r.Close())
	if !strings.Contains(log.String(), "the socket cannot be created") {
		t.Errorf("the log does not mention the socket:\n%s", &log)
	}
}

func TestWorkerOnTheSocketKeepsItsTaskAcrossARestart(t *testing.T) {
	config := rowlock.Config{Dir: shortDir(t)}
	r := must(rowlock.Open(t.Context(), config))
	id, running, release := must(r.Client().Enqueue(t.Context(), nap{})).ID, make(chan struct{}, 2), make(chan struct{})
	w := must(worker.New(connectTo(t, config.Dir), worker.Config{}))
	worker.Handle(w, func(context.Context, *worker.Task[nap]) error {
		running <- struct{}{}
		<-release
		return nil
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	<-running
	check(t, r.Close())
	r = must(rowlock.Open(t.Context(), config))
	defer r.Close()
	must(r.Client().Enqueue(t.Context(), client.Raw("later", nil), client.Queue("other"))) // follows the end of the local sessions
	close(release)
	if task := must(r.Client().Wait(t.Context(), id)); task.Attempt != 1 || task.WorkerDeaths != 0 || len(running) > 0 {
		t.Errorf("got %+v after %d more runs, want one run", task, len(running))
	}
	stop()
	check(t, <-done)
}
