package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	modernc "modernc.org/sqlite"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox/relay"
)

// sweepRate is how many rows per second a relay may read whatever it does.
const sweepRate = 600

// tallies holds a counter for each meter of a SQLite table, by the name of its test.
var tallies sync.Map

func registerTally() {
	modernc.MustRegisterScalarFunction("tally", 2, func(_ *modernc.FunctionContext, args []driver.Value) (driver.Value, error) {
		counter, _ := tallies.Load(args[0])
		return counter.(*atomic.Int64).Add(1), nil
	})
}

// meter returns a pool, and a function that closes it and returns how many rows of the table the database has visited for it. In
// PostgreSQL, that includes the rows of the shop's own statements.
func (s *shop) meter() (db *sql.DB, reads func() int64) {
	if s.driver == "sqlite" {
		var counter atomic.Int64
		tallies.Store(s.Name(), &counter)
		db = sql.OpenDB(tallied{s.db.Driver(), s.source, s.Name()})
		return db, func() int64 {
			db.Close()
			return counter.Load()
		}
	}
	total := func() int64 { // a session reports its statistics when it ends
		s.db.SetMaxIdleConns(0)
		s.db.SetMaxIdleConns(1)
		s.await("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'", "1", func() {})
		return must(strconv.ParseInt(column(s.db, "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables")[0], 10, 64))
	}
	before, db := total(), must(sql.Open(s.driver, s.source))
	return db, func() int64 {
		db.Close()
		return total() - before
	}
}

// tallied is a driver for SQLite that makes each WHERE clause count the rows on which it is evaluated.
type tallied struct {
	inner        driver.Driver
	source, name string
}

func (t tallied) Driver() driver.Driver { return t.inner }

func (t tallied) Connect(context.Context) (driver.Conn, error) {
	conn, err := t.inner.Open(t.source)
	return talliedConn{conn, t.name}, err
}

type talliedConn struct {
	driver.Conn
	name string
}

func (c talliedConn) Prepare(query string) (driver.Stmt, error) {
	if strings.Contains(query, " AS bounds ") { // min and max read one row each
		return c.Conn.Prepare(query)
	}
	return c.Conn.Prepare(strings.ReplaceAll(query, "WHERE ", "WHERE tally('"+c.name+"', position) AND "))
}

// polling returns a relay with the given poll interval. Zero is the default.
func (s *shop) polling(db *sql.DB, every time.Duration) *relay.Relay {
	return must(relay.New(s.Context(), db, s.c, relay.Config{Table: s.table(), PollInterval: every, Logger: slog.New(slog.DiscardHandler)}))
}

// TestBacklogDrainsThroughABoundedQueue checks the order of the tasks, and that the rows read per row have a fixed bound.
func TestBacklogDrainsThroughABoundedQueue(t *testing.T) {
	t.Parallel()
	rows, capacity := 200_000, 10_000
	if testing.Short() {
		rows, capacity = 1500, 750
	}
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		for _, keys := range []int{1, 4, 200} {
			t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) { drainBacklog(newShop(t, d, db), rows, keys, capacity) })
		}
	})
}

func drainBacklog(s *shop, rows, keys, capacity int) {
	s.capacity("default", capacity)
	s.commit(bookings(rows, keys)...)
	db, reads := s.meter()
	r, begin := s.polling(db, 0), time.Now()
	stop := s.start(r)
	s.consume(rows, keys, capacity, func(int) {})
	s.eventually("the table is empty", func() bool { return r.Stats().OldestSeen.IsZero() })
	stop()

	read, swept := reads(), int64(sweepRate*time.Since(begin).Seconds())
	s.Logf("%.1f rows read per row, in %s", float64(read)/float64(rows), time.Since(begin).Round(time.Second))
	if limit := 16*int64(rows) + swept; read < int64(rows) || read > limit {
		s.Errorf("%d rows were read for %d rows, want at most %d", read, rows, limit)
	}
}

// consume empties the queue whenever it is full, until it has had the tasks of bookings(rows, keys), and checks their order. A worker
// would take far longer, because it runs the tasks of a key one at a time.
func (s *shop) consume(rows, keys, capacity int, emptied func(taken int)) {
	s.Helper()
	next := make([]int64, keys)
	for taken := 0; taken < rows; taken += capacity {
		for have := taken; have < min(taken+capacity, rows); {
			before := have
			s.eventually("more tasks arrive", func() bool {
				have = int(must(s.c.Queues().Get(s.Context(), "default")).EnqueuedTotal)
				return have > before
			})
		}
		tasks := s.receipts()
		if len(tasks) != min(capacity, rows-taken) {
			s.Fatalf("after %d tasks, the queue has %d", taken, len(tasks))
		}
		for _, r := range tasks {
			key := r.Order % int64(keys)
			if r.Order/int64(keys) != next[key] {
				s.Fatalf("task %d is number %d of its key", r.Order, next[key])
			}
			next[key]++
		}
		must(s.c.Queues().Purge(s.Context(), "default"))
		emptied(taken + len(tasks))
	}
}

// TestIdleRelayDoesNotRereadTheTable has a table full of parked rows, and of rows behind a rejected one.
func TestIdleRelayDoesNotRereadTheTable(t *testing.T) {
	t.Parallel()
	const rows, polls = 5000, 30
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		s := newShop(t, d, db)
		s.commit(bookings(rows, 1)...)
		must(db.Exec("UPDATE rowlock_outbox SET error = 'a duplicate'"))
		s.hold("0", -1)
		s.commit(bookings(rows, 1)...)
		metered, reads := s.meter()
		r, begin := s.relay(metered, s.c), time.Now()
		stop := s.start(r)
		s.awaitPolls(r, polls)
		stop()
		const perPoll = 5 // and a poll takes at least 10 ms
		if read, limit := reads(), 3*rows+int64((sweepRate+100*perPoll)*time.Since(begin).Seconds()); read < 2*rows || read > limit {
			t.Errorf("%d rows were read in %d polls, want at most %d", read, polls, limit)
		}
	})
}

// bookings returns ordered tasks that cycle through the accounts.
func bookings(n, accounts int, options ...client.Option) []client.NewTask {
	tasks := make([]client.NewTask, n)
	for i := range tasks {
		tasks[i] = booking(strconv.Itoa(i%accounts), i, options...)
	}
	return tasks
}
