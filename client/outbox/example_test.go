package outbox_test

// ExampleEnqueue needs PostgreSQL, so test/outbox runs it, through a symbolic link to this file.

import (
	"context"
	"database/sql"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox"
)

// #region insert

type SendReceipt struct {
	Order int `json:"order"`
}

func (SendReceipt) Kind() string { return "receipt" }

// #endregion

// The task exists only if the order is committed. The program must also import the driver github.com/jackc/pgx/v5/stdlib.
func ExampleEnqueue() {
	ctx := context.Background()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		panic(err)
	}
	defer db.Close()

	// #region insert
	tx, err := db.BeginTx(ctx, nil) // db is a *sql.DB
	if err != nil {
		panic(err)
	}
	defer tx.Rollback() // does nothing after Commit
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id) VALUES (4711)"); err != nil {
		panic(err)
	}
	if err := outbox.Enqueue(ctx, tx, SendReceipt{Order: 4711}, client.Queue("mail")); err != nil {
		panic(err)
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	// #endregion
}

// With a library other than database/sql, such as native pgx, call tx.Exec(ctx, query, argument).
func ExampleTable_Statement() {
	query, argument, err := outbox.Default.Statement(client.NewTask{Args: SendReceipt{Order: 4711}})
	if err != nil {
		panic(err)
	}
	fmt.Println(query)
	fmt.Println(argument)
	// Output:
	// INSERT INTO "rowlock_outbox" (task) SELECT jsonb_array_elements($1::text::jsonb)
	// [{"kind":"receipt","payload":{"order":4711},"queue":"default"}]
}
