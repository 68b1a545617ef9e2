package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/postgres"
	"github.com/rowlock/rowlock/worker"
)

// #region insert

type Click struct {
	ID   int64  `json:"id"`
	Page string `json:"page"`
}

func (Click) Kind() string { return "click" }

func (Click) EnqueueOptions() []client.Option {
	return []client.Option{client.Queue("clicks"), client.Timeout(5 * time.Minute)}
}

func clickWorker(c *client.Client, db *sql.DB) (*worker.Worker, error) {
	insert := worker.CombineExec(worker.CombineConfig[Click]{Size: 500}, func(ctx context.Context, clicks []Click) error {
		var ids []int64
		var pages []string
		for _, click := range clicks {
			ids = append(ids, click.ID)
			pages = append(pages, click.Page)
		}
		_, err := db.ExecContext(ctx, // db uses the driver pgx
			"INSERT INTO clicks (id, page) SELECT * FROM unnest($1::bigint[], $2::text[]) ON CONFLICT (id) DO NOTHING", ids, pages)
		return err
	})

	w, err := worker.New(c, worker.Config{Queues: map[string]int{"clicks": 1}, Concurrency: 1000})
	if err != nil {
		return nil, err
	}
	worker.Handle(w, func(ctx context.Context, t *worker.Task[Click]) error {
		return insert(ctx, t.Args)
	})
	return w, nil
}

// #endregion

func TestGuideInsertsClicksInBulk(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	database := postgres.Start(t)
	database.Run("CREATE TABLE clicks (id bigint PRIMARY KEY, page text NOT NULL)")
	db, err := sql.Open("pgx", database.DSN())
	check(err)
	defer db.Close()

	c := rowlock.OpenTest(t).Client()
	var tasks []client.NewTask
	for i := range int64(200) { // each click arrives twice
		tasks = append(tasks, client.NewTask{Args: Click{i / 2, fmt.Sprint("/it's/", i/2)}})
	}
	receipts, err := c.EnqueueMany(t.Context(), tasks)
	check(err)

	w, err := clickWorker(c, db)
	check(err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	for _, receipt := range receipts {
		_, err := c.Wait(ctx, receipt.ID)
		check(err)
	}
	stop()
	check(<-ended)

	// The rows of one statement have the same xmin.
	if got := database.Query("SELECT count(*), count(DISTINCT xmin::text) < 50 FROM clicks WHERE page = '/it''s/' || id"); got != "100|t" {
		t.Errorf("got %q, want 100 rows from few statements", got)
	}
}
