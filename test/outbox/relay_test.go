package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	_ "modernc.org/sqlite"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/client/outbox/relay"
	"github.com/rowlock/rowlock/internal/test/postgres"
	"github.com/rowlock/rowlock/worker"
)

type receipt struct {
	Order int64
	Text  string
}

func (receipt) Kind() string { return "receipt" }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type database struct{ driver, source string }

func postgreSQL(t testing.TB) database { return database{"pgx", postgres.Start(t).DSN()} }

func sqlite(t testing.TB) database {
	return database{"sqlite", filepath.Join(t.TempDir(), "app.db") + "?_pragma=journal_mode(WAL)&_pragma=busy_timeout(30000)&_txlock=immediate"}
}

func (d database) table() outbox.AnyTable {
	if d.driver == "sqlite" {
		return outbox.SQLite
	}
	return outbox.Default
}

// open returns a pool with a single connection, which the relay must share with the program.
func (d database) open(t testing.TB) *sql.DB {
	db := must(sql.Open(d.driver, d.source))
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	must(db.Exec(d.table().Schema()))
	return db
}

func (d database) relay(db *sql.DB, c *client.Client) *relay.Relay {
	config := relay.Config{Table: d.table(), PollInterval: 10 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
	return must(relay.New(context.Background(), db, c, config))
}

func eachDatabase(t *testing.T, test func(*testing.T, database, *sql.DB)) {
	t.Run("SQLite", func(t *testing.T) {
		d := sqlite(t)
		test(t, d, d.open(t))
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		d := postgreSQL(t)
		test(t, d, d.open(t))
	})
}

func column(db *sql.DB, query string) (values []string) {
	rows := must(db.Query(query))
	defer rows.Close()
	for rows.Next() {
		var value string
		must(0, rows.Scan(&value))
		values = append(values, value)
	}
	return must(values, rows.Err())
}

// receipts returns the order of each task in the default queue, sorted.
func receipts(t *testing.T, c *client.Client) (orders []string) {
	for task, err := range c.List(t.Context(), client.Query{}) {
		var r receipt
		must(0, json.Unmarshal(must(c.Get(t.Context(), must(task, err).ID)).Payload, &r))
		orders = append(orders, fmt.Sprint(r.Order))
	}
	slices.Sort(orders)
	return orders
}

func open(t *testing.T, config client.Config) *client.Client {
	s := must(rowlock.Open(t.Context(), rowlock.Config{Dir: t.TempDir(), Client: config, Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { s.Close() })
	return s.Client()
}

func drain(t *testing.T, r *relay.Relay, wantEnqueued, wantRejected int) {
	t.Helper()
	if enqueued, rejected, err := r.Drain(t.Context()); enqueued != wantEnqueued || rejected != wantRejected || err != nil {
		t.Fatalf("enqueued %d and rejected %d with error %v, want %d and %d", enqueued, rejected, err, wantEnqueued, wantRejected)
	}
}

func TestRelaysShareATableWithTheProgram(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		c := rowlock.OpenTest(t).Client()
		ctx, stop := context.WithCancel(t.Context())
		var relays sync.WaitGroup
		defer relays.Wait()
		defer stop()
		for _, pool := range []*sql.DB{db, d.open(t)} {
			relays.Go(func() { d.relay(pool, c).Run(ctx) })
		}
		var want []string
		for size := range 50 {
			var tasks []client.NewTask
			for range size {
				order := 1<<60 + int64(len(want)) // too large for a float
				tasks, want = append(tasks, client.NewTask{Args: receipt{order, "<ü>\"\x01'"}}), append(want, fmt.Sprint(order))
			}
			must(0, d.table().EnqueueMany(ctx, db, tasks))
		}
		for end := time.Now().Add(time.Minute); len(column(db, "SELECT id FROM rowlock_outbox")) > 0; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("rows are left")
			}
		}
		stop()
		relays.Wait()
		if got := receipts(t, c); !slices.Equal(got, want) {
			t.Errorf("%d rows became %d tasks, or other tasks", len(want), len(got))
		}
	})
}

func TestStoppingRelayFinishesItsBatch(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		ctx, stop := context.WithCancel(t.Context())
		c := open(t, aroundEnqueue(func(send func() error) error {
			stop()
			return send()
		}))
		must(0, d.table().Enqueue(ctx, db, receipt{}))
		d.relay(db, c).Run(ctx)
		if left := column(db, "SELECT id FROM rowlock_outbox"); len(left) > 0 || len(receipts(t, c)) != 1 {
			t.Errorf("got the rows %v and the tasks %v, want one task", left, receipts(t, c))
		}
	})
}

func TestRowKeepsItsFailureHandler(t *testing.T) {
	d, c := sqlite(t), rowlock.OpenTest(t).Client()
	db, want := d.open(t), receipt{Order: 7}
	must(0, d.table().Enqueue(t.Context(), db, want, client.OnFinalFailure("receipt_failed", "ops")))
	drain(t, d.relay(db, c), 1, 0)

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	w := must(worker.New(c, worker.Config{Queues: map[string]int{"default": 1, "ops": 1}, Logger: slog.New(slog.DiscardHandler)}))
	w.HandleFunc("receipt", func(context.Context, *worker.RawTask) error { return worker.Permanent(errors.New("no printer")) })
	var got *worker.Task[receipt]
	worker.HandleFailure(w, "receipt_failed", func(_ context.Context, t *worker.Task[receipt]) error {
		got = t
		stop()
		return nil
	})
	w.Run(ctx)
	if got == nil || got.Args != want || got.Queue != "ops" || got.Failure.Error != "no printer" {
		t.Errorf("got the failure task %+v, want one in the queue ops with the row's payload and the error", got)
	}
}

func TestRejectedRowsStay(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		c := rowlock.OpenTest(t).Client()
		r, first := d.relay(db, c), must(c.Enqueue(t.Context(), receipt{Order: 1}, client.Unique("k")))
		must(0, d.table().Enqueue(t.Context(), db, receipt{Order: 2}, client.Unique("k")))
		longAgo := map[string]string{"sqlite": "unixepoch() - 86400", "pgx": "now() - interval '1 day'"}[d.driver]
		must(db.Exec(`INSERT INTO rowlock_outbox (task, sent_at) VALUES ('{"color": 1}', NULL), ('{"queue": "default", "payload": {}}', ` + longAgo + ")"))
		drain(t, r, 0, 3)
		drain(t, r, 0, 0)
		if got := column(db, "SELECT error FROM rowlock_outbox WHERE retry_at IS NULL ORDER BY position"); len(got) != 2 || !strings.Contains(got[1], "is unknown") {
			t.Errorf("got %q for the rows that wait for an operator, want the conflict and the unknown outcome", got)
		}
		must(db.Exec("UPDATE rowlock_outbox SET retry_at = " + longAgo + " WHERE retry_at IS NOT NULL"))
		drain(t, r, 0, 1)
		must(c.Cancel(t.Context(), first.ID))
		must(db.Exec("UPDATE rowlock_outbox SET error = NULL"))
		drain(t, r, 2, 1)
	})
}

// TestRejectionKeepsTheIDThatAnotherRelayUsed lets a second relay enqueue a row and die while the first one's request is being denied. It
// also needs the only connection, so it fails if a relay holds that during a request.
func TestRejectionKeepsTheIDThatAnotherRelayUsed(t *testing.T) {
	d := sqlite(t)
	db, requests := d.open(t), 0
	var r *relay.Relay
	second, die := context.WithCancel(t.Context())
	defer die()
	c := open(t, aroundEnqueue(func(send func() error) error {
		switch requests++; requests {
		case 1:
			r.Drain(second)
			return status.Error(codes.PermissionDenied, "denied")
		case 2:
			defer die()
		}
		return send()
	}))
	r = d.relay(db, c)
	must(0, outbox.SQLite.Enqueue(t.Context(), db, receipt{}))
	drain(t, r, 0, 1)
	must(db.Exec("UPDATE rowlock_outbox SET retry_at = 0"))
	drain(t, r, 1, 0)
	if got := receipts(t, c); len(got) != 1 || requests != 3 {
		t.Errorf("%d requests for one row created the tasks %v", requests, got)
	}
}

func TestIdleRelayDoesNotWriteToSQLite(t *testing.T) {
	d := sqlite(t)
	db := d.open(t)
	must(db.Exec("PRAGMA query_only = true"))
	drain(t, d.relay(db, rowlock.OpenTest(t).Client()), 0, 0)
}

func TestNewRefusesWhatCannotWork(t *testing.T) {
	db, c := sqlite(t).open(t), rowlock.OpenTest(t).Client()
	for want, config := range map[string]relay.Config{
		"outbox.SQLite for SQLite":           {},
		`CREATE TABLE IF NOT EXISTS "other"`: {Table: outbox.SQLiteTable("other")},
		"PollInterval":                       {Table: outbox.SQLite, PollInterval: -1},
		"Timeout":                            {Table: outbox.SQLite, Timeout: 30},
	} {
		if _, err := relay.New(t.Context(), db, c, config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
