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

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/client/outbox/relay"
)

type SendReceipt struct {
	Order int `json:"order"`
}

func (SendReceipt) Kind() string { return "receipt" }

// A row in SQLite becomes a task. The program must also import the driver modernc.org/sqlite.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	var server clienttest.Shared
	defer server.Stop()
	c, err := server.Connect(client.Config{}) // a real program calls client.FromEnv
	if err != nil {
		panic(err)
	}
	defer c.Close()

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

	for range time.Tick(10 * time.Millisecond) { // until the task arrives
		tasks, _, err := c.Page(ctx, client.Query{Kind: "receipt"})
		if err != nil {
			panic(err)
		}
		if len(tasks) > 0 {
			fmt.Println(tasks[0].Kind, string(tasks[0].Payload))
			return
		}
	}
}
