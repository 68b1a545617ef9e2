package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox/relay"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// shop is an empty outbox table and a server.
type shop struct {
	*testing.T
	database
	db *sql.DB
	c  *client.Client
	// around, if set, replaces each enqueue request.
	around atomic.Pointer[func(req *rowlockv1.EnqueueRequest, send func() error) error]
}

func newShop(t *testing.T, d database, db *sql.DB) *shop {
	s := &shop{T: t, database: d, db: db}
	must(db.Exec("DELETE FROM rowlock_outbox"))
	s.c = open(t, client.Config{RetryFor: -1, DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
			send := func() error { return next(ctx, method, request, reply, cc, o...) }
			if req, ok := request.(*rowlockv1.EnqueueRequest); ok && s.around.Load() != nil {
				return (*s.around.Load())(req, send)
			}
			return send()
		})}})
	return s
}

func (s *shop) intercept(f func(*rowlockv1.EnqueueRequest, func() error) error) { s.around.Store(&f) }

func (s *shop) newRelay() *relay.Relay { return s.relay(s.db, s.c) }

// booking returns the nth ordered task of an account.
func booking(account string, n int, options ...client.Option) client.NewTask {
	return client.NewTask{Args: receipt{int64(n), account}, Options: append(options, client.Ordered(account))}
}

func (s *shop) commit(tasks ...client.NewTask) {
	must(0, s.table().EnqueueMany(s.Context(), s.db, tasks))
}

// limit sets the capacity of the default queue, in bytes of payloads. Zero is unlimited.
func (s *shop) limit(bytes uint64) {
	must(s.c.Queues().Set(s.Context(), "default", client.QueueSettings{MaxBytes: bytes}, "max_bytes"))
}

// pass moves the times in the table into the past.
func (s *shop) pass(d time.Duration) {
	by := fmt.Sprintf(map[string]string{"sqlite": "%d", "pgx": "interval '%d seconds'"}[s.driver], d/time.Second)
	must(s.db.Exec("UPDATE rowlock_outbox SET sent_at = sent_at - " + by + ", retry_at = retry_at - " + by))
}

// receipts returns the arguments of the live tasks, in the order in which the tasks were created.
func (s *shop) receipts() []receipt {
	var tasks []*client.TaskInfo
	for task, err := range s.c.List(s.Context(), client.Query{PageSize: 1000}) {
		tasks = append(tasks, must(task, err))
	}
	slices.SortFunc(tasks, func(a, b *client.TaskInfo) int { return strings.Compare(a.ID, b.ID) })
	all := make([]receipt, len(tasks))
	for i, task := range tasks {
		must(0, json.Unmarshal(task.Payload, &all[i]))
	}
	return all
}

// want compares the numbers of each account's tasks, in the order in which the tasks were created.
func (s *shop) want(want map[string][]int64) {
	s.Helper()
	got := map[string][]int64{}
	for _, r := range s.receipts() {
		got[r.Text] = append(got[r.Text], r.Order)
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		s.Fatalf("got the tasks %v, want %v", got, want)
	}
}

// await waits until the query returns want, and does something in the meantime.
func (s *shop) await(query, want string, meanwhile func()) {
	s.Helper()
	for end := time.Now().Add(time.Minute); column(s.db, query)[0] != want; time.Sleep(10 * time.Millisecond) {
		if meanwhile(); time.Now().After(end) {
			s.Fatalf("%s: got %v, want %s", query, column(s.db, query), want)
		}
	}
}

// run runs a relay until the test ends.
func (s *shop) run(db *sql.DB) { s.start(s.relay(db, s.c)) }

// start runs a relay until stop is called or the test ends.
func (s *shop) start(r *relay.Relay) (stop func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(s.Context())
	running.Go(func() { r.Run(ctx) })
	s.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func TestOrder(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		for name, test := range map[string]func(*shop){
			"two relays keep it despite rejections and lost responses": twoRelaysKeepOrder,
			"a debounced task has the last edit":                       debouncedTaskHasLastEdit,
			"only a temporary rejection holds back a key":              onlyTemporaryRejectionHoldsKey,
			"a late request of a frozen relay makes no second task":    lateRequestMakesNoSecondTask,
			"rows that were rejected for days are sent":                rowsRejectedForDaysAreSent,
			"a row that may have a task does not wait for days":        rowInDoubtIsNotRenewedByLaterHolder,
			"waiting rows are read once":                               waitingRowsAreReadOnce,
			"a position that appears late is not overtaken":            latePositionIsNotOvertaken,
			"a long key does not delay the others":                     longKeyDoesNotDelayOthers,
		} {
			t.Run(name, func(t *testing.T) { test(newShop(t, d, db)) })
		}
	})
}

func twoRelaysKeepOrder(s *shop) {
	var requests atomic.Int64
	s.intercept(func(_ *rowlockv1.EnqueueRequest, send func() error) error {
		switch n := requests.Add(1); {
		case n%11 == 0:
			return status.Error(codes.PermissionDenied, "denied")
		case n%17 == 0:
			send()
			return status.Error(codes.Unavailable, "the response was lost")
		}
		return send()
	})
	s.run(s.db)
	s.run(s.open(s.T))
	random, want := rand.New(rand.NewPCG(1, 2)), map[string][]int64{}
	for n := range 100 {
		var tasks []client.NewTask
		for i := range 3 {
			account := fmt.Sprint(random.IntN(6))
			tasks = append(tasks, booking(account, 3*n+i, client.Unique(fmt.Sprint(3*n+i))))
			want[account] = append(want[account], int64(3*n+i))
		}
		s.commit(tasks...)
	}
	s.await("SELECT count(*) FROM rowlock_outbox", "0", func() {
		for _, id := range column(s.db, "SELECT id FROM rowlock_outbox WHERE error IS NOT NULL") {
			must(s.db.Exec("UPDATE rowlock_outbox SET error = NULL WHERE id = '" + id + "'")) // one row at a time cannot deadlock
		}
	})
	s.want(want)
}

func debouncedTaskHasLastEdit(s *shop) {
	var tasks []client.NewTask
	want := map[string][]int64{}
	for n := range 60 {
		key := fmt.Sprint(n / 3)
		tasks = append(tasks, client.NewTask{Args: receipt{int64(n), key}, Options: []client.Option{client.Debounce(key, time.Hour, 0)}})
		want[key] = []int64{int64(n)}
	}
	s.commit(tasks...)
	drain(s.T, s.newRelay(), 60, 0)
	s.want(want)
}

func onlyTemporaryRejectionHoldsKey(s *shop) {
	s.limit(1000)
	s.commit(booking("unknown", 1))
	must(s.db.Exec("UPDATE rowlock_outbox SET sent_at = " + map[string]string{"sqlite": "0", "pgx": "'epoch'"}[s.driver]))
	must(s.db.Exec(fmt.Sprintf(`INSERT INTO rowlock_outbox (task) VALUES
		('{"queue": "default", "singleton_key": "invalid", "ordered": true, "sticky_key": "x"}'),
		('{"queue": "default", "singletonKey": "full", "payload": {"Order": 1, "Text": "full", "Padding": "%2000s"}}')`, "")))
	s.commit(booking("duplicate", 1, client.Unique("k")), booking("duplicate", 2, client.Unique("k")), booking("duplicate", 3),
		booking("orphan", 1, client.DependsOn("00000000000ZZ")), booking("orphan", 2), booking("unknown", 2), booking("invalid", 2),
		booking("full", 2, client.Unique("both")), client.NewTask{Args: receipt{1, "behind"}, Options: []client.Option{client.Unique("both")}},
		client.NewTask{Args: receipt{1, "elsewhere"}, Options: []client.Option{client.Queue("other"), client.Singleton("full")}})
	drain(s.T, s.newRelay(), 6, 5)
	s.commit(booking("full", 3), booking("invalid", 3), booking("orphan", 3))
	must(s.db.Exec("UPDATE rowlock_outbox SET retry_at = " + map[string]string{"sqlite": "1 << 40", "pgx": "'infinity'"}[s.driver] +
		" WHERE retry_at IS NOT NULL")) // prevents retries, however long the test takes
	drain(s.T, s.newRelay(), 2, 0)
	want := map[string][]int64{"duplicate": {1, 3}, "orphan": {2, 3}, "unknown": {2}, "invalid": {2, 3}, "elsewhere": {1}}
	s.want(want)

	s.limit(0)
	must(s.db.Exec("UPDATE rowlock_outbox SET error = NULL WHERE error LIKE '%max_bytes%'"))
	drain(s.T, s.newRelay(), 3, 1) // the row behind both keys is a duplicate
	want["full"] = []int64{1, 2, 3}
	s.want(want)
}

// interrupt runs a relay that dies during its first request, and returns that request, which was not sent.
func (s *shop) interrupt() (held *rowlockv1.EnqueueRequest) {
	ctx, die := context.WithCancel(s.Context())
	defer die()
	s.intercept(func(req *rowlockv1.EnqueueRequest, _ func() error) error {
		held = req
		die()
		return context.Canceled
	})
	s.newRelay().Drain(ctx)
	s.around.Store(nil)
	s.pass(time.Minute) // also waits until PostgreSQL has ended the relay's transaction
	return held
}

func lateRequestMakesNoSecondTask(s *shop) {
	s.limit(1)
	s.commit(booking("a", 1), booking("a", 2))
	late := s.interrupt()
	drain(s.T, s.newRelay(), 0, 1)
	s.limit(0)
	tasks := rowlockv1.NewTaskServiceClient(s.c.Conn())
	must(tasks.Enqueue(s.Context(), late))
	s.pass(time.Hour)
	drain(s.T, s.newRelay(), 2, 0)
	must(tasks.Enqueue(s.Context(), late))
	s.want(map[string][]int64{"a": {1, 2}})
}

func rowsRejectedForDaysAreSent(s *shop) {
	s.limit(1)
	s.commit(booking("a", 1), booking("a", 2))
	drain(s.T, s.newRelay(), 0, 1)
	s.pass(72 * time.Hour) // without a relay
	s.limit(0)
	drain(s.T, s.newRelay(), 2, 0)

	s.limit(1)
	s.commit(booking("a", 3), booking("a", 4))
	s.interrupt()
	for range 4 {
		drain(s.T, s.newRelay(), 0, 1)
		s.pass(20 * time.Hour)
	}
	s.limit(0)
	drain(s.T, s.newRelay(), 2, 0)

	s.commit(booking("a", 5), booking("a", 6))
	s.intercept(func(*rowlockv1.EnqueueRequest, func() error) error {
		return status.Error(codes.Unauthenticated, "expired")
	})
	if _, _, err := s.newRelay().Drain(s.Context()); err == nil {
		s.Fatal("got no error, want that of the token")
	}
	s.around.Store(nil)
	s.pass(72 * time.Hour)
	drain(s.T, s.newRelay(), 2, 0)
	s.want(map[string][]int64{"a": {1, 2, 3, 4, 5, 6}})
}

// rowInDoubtIsNotRenewedByLaterHolder sends a row before an operator revives an earlier one, whose rejections then prove nothing about it.
func rowInDoubtIsNotRenewedByLaterHolder(s *shop) {
	s.commit(booking("a", 1))
	must(s.db.Exec("UPDATE rowlock_outbox SET error = 'a duplicate'"))
	s.commit(booking("a", 2))
	s.interrupt()
	s.limit(1)
	must(s.db.Exec("UPDATE rowlock_outbox SET error = NULL"))
	for _, rejected := range []int{1, 1, 2} {
		drain(s.T, s.newRelay(), 0, rejected)
		s.pass(20 * time.Hour)
	}
	if got := column(s.db, "SELECT error FROM rowlock_outbox WHERE retry_at IS NULL"); len(got) != 1 || !strings.Contains(got[0], "is unknown") {
		s.Errorf("got %q, want an unknown outcome", got)
	}
}

// hold inserts a row of the account that is rejected and never due.
func (s *shop) hold(account string, position int) {
	must(s.db.Exec(fmt.Sprintf(`INSERT INTO rowlock_outbox (position, task, error, retry_at)
		VALUES (%d, '{"queue": "default", "singleton_key": %q}', 'full', %s)`,
		position, account, map[string]string{"sqlite": "1 << 40", "pgx": "'infinity'"}[s.driver])))
}

func waitingRowsAreReadOnce(s *shop) {
	const waiting = 3000
	s.hold("a", -1)
	s.commit(slices.Repeat([]client.NewTask{booking("a", 1)}, waiting)...)
	var read atomic.Int64
	db := sql.OpenDB(counted{s.db.Driver(), s.source, &read})
	s.Cleanup(func() { db.Close() })
	s.run(db)
	for n := range 5 {
		s.commit(booking("a", 2), booking("b", n))
		s.await("SELECT count(*) FROM rowlock_outbox", fmt.Sprint(waiting+2+n), func() {})
	}
	s.want(map[string][]int64{"b": {0, 1, 2, 3, 4}})
	if got := read.Load(); got < waiting || got > 3*waiting/2 {
		s.Errorf("the relay read %d tasks, want about %d", got, waiting)
	}
	if got := column(s.db, "SELECT count(sent_at) FROM rowlock_outbox")[0]; got != "0" {
		s.Errorf("%s waiting rows were claimed, want none", got)
	}
}

// latePositionIsNotOvertaken inserts a row below the positions that a relay has read.
func latePositionIsNotOvertaken(s *shop) {
	s.hold("a", -1)
	s.commit(append(slices.Repeat([]client.NewTask{booking("a", 1)}, 600), booking("b", 1))...)
	s.run(s.db)
	s.await("SELECT count(*) FROM rowlock_outbox", "601", func() {})
	s.hold("b", -2)
	s.commit(booking("b", 2), booking("c", 1))
	s.await("SELECT count(*) FROM rowlock_outbox", "603", func() {})
	s.want(map[string][]int64{"b": {1}, "c": {1}})
	must(s.db.Exec("DELETE FROM rowlock_outbox WHERE position = -2"))
	s.await("SELECT count(*) FROM rowlock_outbox", "601", func() {})
	s.want(map[string][]int64{"b": {1, 2}, "c": {1}})
}

func longKeyDoesNotDelayOthers(s *shop) {
	s.commit(append(slices.Repeat([]client.NewTask{booking("a", 1)}, 1200), booking("b", 1))...)
	ctx, stop := context.WithCancel(s.Context())
	defer stop()
	var before atomic.Int64
	s.intercept(func(req *rowlockv1.EnqueueRequest, send func() error) error {
		if slices.ContainsFunc(req.GetTasks(), func(t *rowlockv1.NewTask) bool { return t.GetSingletonKey() == "b" }) {
			stop()
		} else if ctx.Err() == nil {
			before.Add(1)
		}
		return send()
	})
	s.newRelay().Drain(ctx)
	if ctx.Err() == nil || before.Load() > 64 {
		s.Errorf("%d rows of the long key were sent first, want at most 64", before.Load())
	}
}

// counted is a driver that counts the tasks that queries return.
type counted struct {
	inner  driver.Driver
	source string
	tasks  *atomic.Int64
}

func (c counted) Driver() driver.Driver { return c.inner }

func (c counted) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.inner.Open(c.source)
	return countedConn{stagedConn{conn, func(string) {}}, c.tasks}, err
}

type countedConn struct {
	stagedConn
	tasks *atomic.Int64
}

func (c countedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
	return countedRows{rows, c.tasks}, err
}

type countedRows struct {
	driver.Rows
	tasks *atomic.Int64
}

func (r countedRows) Next(values []driver.Value) error {
	err := r.Rows.Next(values)
	if err == nil && strings.Contains(fmt.Sprint(values), `"queue"`) {
		r.tasks.Add(1)
	}
	return err
}

// BenchmarkRelay measures the rows per second of one relay. Run it with -benchtime 20000x.
func BenchmarkRelay(b *testing.B) {
	for _, load := range []struct {
		name          string
		keys, waiting int
	}{{"no keys", 0, 0}, {"1000 keys", 1000, 0}, {"one key", 1, 0}, {"1000 keys behind 100000 waiting rows", 1000, 100_000}} {
		for name, start := range map[string]func(testing.TB) database{"SQLite": sqlite, "PostgreSQL": postgreSQL} {
			b.Run(name+"/"+load.name, func(b *testing.B) {
				d := start(b)
				db := d.open(b)
				server := must(rowlock.Open(b.Context(), rowlock.Config{Dir: b.TempDir(), Logger: slog.New(slog.DiscardHandler)}))
				defer server.Close()
				if load.waiting > 0 && b.N > 1 {
					(&shop{database: d, db: db}).hold("waiting", -1)
					must(0, d.table().EnqueueMany(b.Context(), db, slices.Repeat([]client.NewTask{booking("waiting", 1)}, load.waiting)))
				}
				tasks := make([]client.NewTask, b.N)
				for n := range tasks {
					if tasks[n] = (client.NewTask{Args: receipt{Order: int64(n)}}); load.keys > 0 {
						tasks[n] = booking(fmt.Sprint(n%load.keys), n)
					}
				}
				must(0, d.table().EnqueueMany(b.Context(), db, tasks))
				b.ResetTimer()
				enqueued, _, err := d.relay(db, server.Client()).Drain(b.Context())
				b.StopTimer()
				b.ReportMetric(float64(must(enqueued, err))/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}
