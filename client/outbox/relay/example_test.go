package relay_test

// This module has no SQLite driver, so test/outbox/relay runs the example and checks its output, through a symbolic link to this file.

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/client/outbox/relay"
	"github.com/rowlock/rowlock/worker"
)

type SendReceipt struct {
	Order int `json:"order"`
}

func (SendReceipt) Kind() string { return "receipt" }

// A row in SQLite becomes a task of an embedded server. The program must also import the driver modernc.org/sqlite.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	server, err := rowlock.Open(ctx, rowlock.Config{Dir: filepath.Join(dir, "jobs")})
	if err != nil {
		panic(err)
	}
	defer server.Close()
	c := server.Client()

	db, err := sql.Open("sqlite", filepath.Join(dir, "shop.db")+"?_pragma=busy_timeout(5000)&_txlock=immediate")
	if err != nil {
		panic(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, outbox.SQLite.Schema()); err != nil {
		panic(err)
	}
	// A real program passes its transaction instead of db.
	if err := outbox.SQLite.Enqueue(ctx, db, SendReceipt{Order: 4711}); err != nil {
		panic(err)
	}

	// #region run
	r, err := relay.New(ctx, db, c, relay.Config{Table: outbox.SQLite})
	if err != nil {
		panic(err)
	}
	relayCtx, stopRelay := context.WithCancel(ctx)
	var relaying sync.WaitGroup
	relaying.Go(func() { r.Run(relayCtx) })
	defer relaying.Wait() // before the client and the database are closed
	defer stopRelay()     // runs first, so that Wait returns
	// #endregion

	w, err := worker.New(c, worker.Config{})
	if err != nil {
		panic(err)
	}
	worker.Handle(w, func(_ context.Context, t *worker.Task[SendReceipt]) error {
		fmt.Println("receipt for order", t.Args.Order)
		cancel() // end the example after one task
		return nil
	})
	if err := w.Run(ctx); err != nil {
		panic(err)
	}
}
