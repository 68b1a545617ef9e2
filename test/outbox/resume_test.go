package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox/relay"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func (s *shop) eventually(what string, condition func() bool) {
	s.Helper()
	eventually(s.T, what, condition)
}

// awaitPolls waits until the relay has read the table n more times.
func (s *shop) awaitPolls(r *relay.Relay, n int) {
	s.Helper()
	for range n {
		before := r.Stats().LastRead
		s.eventually("the relay polls", func() bool { return r.Stats().LastRead.After(before) })
	}
}

func (s *shop) awaitRows(n int) {
	s.Helper()
	s.await("SELECT count(*) FROM rowlock_outbox", fmt.Sprint(n), func() {})
}

// capacity sets the maximum number of tasks in a queue. Zero is unlimited.
func (s *shop) capacity(queue string, tasks int) {
	must(s.c.Queues().Set(s.Context(), queue, client.QueueSettings{MaxTasks: uint64(tasks)}, "max_tasks"))
}

func TestResume(t *testing.T) {
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		for name, test := range map[string]func(*shop){
			"a full queue is probed while others pass":   fullQueueIsProbed,
			"rows that need no room pass a full queue":   rowsThatNeedNoRoomPass,
			"redirected rows keep their order":           redirectedRowsKeepOrder,
			"an oversized row holds back only its key":   oversizedRowHoldsOnlyItsKey,
			"oversized rows do not slow their queue":     oversizedRowsDoNotSlowTheirQueue,
			"the backoff of version 0.7.0 is cut short":  oldBackoffIsCutShort,
			"probes renew the rows of a killed relay":    probesRenewRowsOfKilledRelay,
			"relays that die part-way keep the order":    dyingRelaysKeepOrder,
			"pg_locks is not required":                   pgLocksIsNotRequired,
			"cleared errors are found, in order":         clearedErrorsAreFound,
			"reused positions are not overtaken":         reusedPositionsAreNotOvertaken,
			"late commits are not overtaken":             lateCommitsAreNotOvertaken,
			"a row with an unexpected position is found": unexpectedPositionIsFound,
			"duplicates that return are not parked":      returnedDuplicatesAreNotParked,
			"the statistics follow the table":            statsFollowTheTable,
		} {
			t.Run(name, func(t *testing.T) { test(newShop(t, d, db)) })
		}
	})
}

func fullQueueIsProbed(s *shop) {
	var sent atomic.Int64
	s.intercept(func(req *rowlockv1.EnqueueRequest, send func() error) error {
		sent.Add(int64(len(req.GetTasks())))
		return send()
	})
	s.limit(1)
	s.commit(bookings(600, 100)...)
	r, begin := s.newRelay(), time.Now()
	s.start(r)
	s.eventually("the queue is probed twice", func() bool { return sent.Load() >= 102 })
	s.commit(booking("other", 1, client.Queue("other")))
	s.awaitRows(600)
	if got, limit := sent.Load(), 101+int64(time.Since(begin).Seconds()); got > limit {
		s.Errorf("%d rows were sent, want at most %d: one for each key, and then one a second", got, limit)
	}
	if got := column(s.db, "SELECT count(*) FROM rowlock_outbox WHERE error LIKE '%max_bytes%' AND tries = 1"); got[0] != "100" {
		s.Errorf("%s rows have the error and no backoff, want the first of each key", got[0])
	}
	s.limit(0)
	s.awaitRows(0)
	want := map[string][]int64{"other": {1}}
	for n := range int64(600) {
		want[fmt.Sprint(n%100)] = append(want[fmt.Sprint(n%100)], n)
	}
	s.want(want)
}

func rowsThatNeedNoRoomPass(s *shop) {
	const rows = 700
	s.capacity("default", 1)
	must(s.c.Enqueue(s.Context(), receipt{1, "reminder"}, client.Unique("reminder"), client.UniqueMode(client.Replace)))
	s.commit(slices.Repeat([]client.NewTask{{Args: receipt{}}}, rows)...)
	s.commit(booking("urgent", 1))
	s.run(s.db)
	s.await("SELECT count(error) FROM rowlock_outbox", fmt.Sprint(rows+1), func() {})
	s.redirect("urgent")
	s.commit(client.NewTask{Args: receipt{2, "reminder"}, Options: []client.Option{client.Unique("reminder"), client.UniqueMode(client.Replace)}})
	s.awaitRows(rows)
	s.want(map[string][]int64{"urgent": {1}, "reminder": {2}})
}

// redirect points an account's rows at another queue, and clears their errors.
func (s *shop) redirect(account string) {
	edit := map[string]string{"sqlite": `json_set(task, '$.queue', 'other')`, "pgx": `jsonb_set(task, '{queue}', '"other"')`}[s.driver]
	must(s.db.Exec("UPDATE rowlock_outbox SET task = "+edit+", error = NULL WHERE task ->> 'singleton_key' = $1", account))
}

// Only the first row has an error to clear, so the relay still knows the others by their old key. The new queue has room only for those.
func redirectedRowsKeepOrder(s *shop) {
	large := strings.Repeat("x", 3000)
	s.limit(1)
	must(s.c.Queues().Set(s.Context(), "other", client.QueueSettings{MaxBytes: 2000}, "max_bytes"))
	s.commit(client.NewTask{Args: receipt{1, large}, Options: []client.Option{client.Ordered("a")}}, booking("a", 2), booking("a", 3))
	r := s.newRelay()
	s.start(r)
	s.await("SELECT count(error) FROM rowlock_outbox", "1", func() {})
	s.awaitPolls(r, 2)
	s.redirect("a")
	s.await(`SELECT count(*) FROM rowlock_outbox WHERE error LIKE 'queue "other"%'`, "1", func() {})
	s.awaitPolls(r, 3)
	s.want(nil)
	must(s.c.Queues().Set(s.Context(), "other", client.QueueSettings{}, "max_bytes"))
	s.awaitRows(0)
	s.want(map[string][]int64{large: {1}, "a": {2, 3}})
}

func oversizedRowHoldsOnlyItsKey(s *shop) {
	s.limit(2000)
	large := strings.Repeat("x", 3000)
	s.commit(client.NewTask{Args: receipt{1, large}, Options: []client.Option{client.Ordered("a")}}, booking("a", 2))
	s.run(s.db)
	s.await("SELECT count(error) FROM rowlock_outbox", "1", func() {})
	s.commit(booking("b", 1), booking("b", 2), booking("c", 1), booking("a", 3))
	s.awaitRows(3)
	s.want(map[string][]int64{"b": {1, 2}, "c": {1}})
	s.limit(0)
	s.awaitRows(0)
	s.want(map[string][]int64{large: {1}, "a": {2, 3}, "b": {1, 2}, "c": {1}})
}

// If the oversized rows shared the probes with the others, the last row would wait for a probe of each of them.
func oversizedRowsDoNotSlowTheirQueue(s *shop) {
	const keys = 200
	var requests atomic.Int64
	s.intercept(func(_ *rowlockv1.EnqueueRequest, send func() error) error {
		requests.Add(1)
		return send()
	})
	oversized := func(from, to int) (tasks []client.NewTask) {
		for key := from; key < to; key++ {
			tasks = append(tasks, client.NewTask{Args: receipt{1, strings.Repeat("x", 3000)}, Options: []client.Option{client.Ordered(fmt.Sprint(key))}})
		}
		return tasks
	}
	s.limit(2000)
	s.commit(oversized(0, 1)...)
	s.run(s.db)
	s.eventually("the first row is probed", func() bool { return requests.Load() >= 2 })
	s.commit(append(oversized(1, keys), booking("small", 1))...)
	s.awaitRows(keys)
	s.want(map[string][]int64{"small": {1}})
	s.await("SELECT count(*) FROM rowlock_outbox WHERE error LIKE '%can never fit%'", fmt.Sprint(keys), func() {})
	s.limit(0)
	s.awaitRows(0)
}

// oldBackoffIsCutShort also pins the server's messages, which released relays match, and checks that this relay recognizes each.
func oldBackoffIsCutShort(s *shop) {
	ctx, queues := s.Context(), s.c.Queues()
	s.limit(1)
	s.capacity("full", 1)
	must(s.c.Enqueue(ctx, receipt{0, "full"}, client.Queue("full")))
	must(s.c.Enqueue(ctx, receipt{0, "draining"}, client.Queue("draining")))
	must(0, queues.Drain(ctx, "draining"))
	quotas := rowlockv1.NewQuotaServiceClient(s.c.Conn())
	must(quotas.SetQuota(ctx, &rowlockv1.SetQuotaRequest{Pattern: "team", Limits: &rowlockv1.QuotaLimits{PayloadBytes: 1}}))
	s.commit(booking("default", 1), booking("full", 1, client.Queue("full")), booking("draining", 1, client.Queue("draining")),
		booking("team", 1, client.Queue("team")))
	drain(s.T, s.newRelay(), 0, 4)
	for _, wording := range []string{
		`queue "default" has too little free capacity: % bytes can never fit: %`,
		`queue "full" is full: %`,
		`queue "draining" is being drained: %`,
		`quota "team" has % of at most %`,
	} {
		if len(column(s.db, "SELECT error FROM rowlock_outbox WHERE error LIKE '"+wording+"'")) != 1 {
			s.Fatalf("none of the errors %q is like %q", column(s.db, "SELECT error FROM rowlock_outbox"), wording)
		}
	}
	s.pass(3 * time.Second)
	drain(s.T, s.newRelay(), 0, 4) // each is due without a backoff
	s.pass(-time.Hour)
	drain(s.T, s.newRelay(), 0, 0)

	s.limit(0)
	s.capacity("full", 0)
	must(0, queues.Resume(ctx, "draining"))
	must(quotas.DeleteQuota(ctx, &rowlockv1.DeleteQuotaRequest{Pattern: "team"}))
	s.run(s.db)
	s.awaitRows(0)
}

func probesRenewRowsOfKilledRelay(s *shop) {
	s.limit(1)
	s.commit(booking("a", 1), booking("a", 2), booking("a", 3))
	s.interrupt()
	s.run(s.db)
	recent := "SELECT count(*) FROM rowlock_outbox WHERE sent_at > " +
		map[string]string{"sqlite": "unixepoch() - 30", "pgx": "now() - interval '30 seconds'"}[s.driver]
	for range 2 {
		s.await(recent, "3", func() {})
		s.pass(20 * time.Hour)
	}
	s.limit(0)
	s.awaitRows(0)
	s.want(map[string][]int64{"a": {1, 2, 3}})
}

func dyingRelaysKeepOrder(s *shop) {
	const rows, keys, capacity = 400, 4, 200
	s.capacity("default", capacity)
	s.commit(bookings(rows, keys)...)
	for _, last := range []int64{1, 18, 38} { // the request that is applied when the relay dies
		ctx, die := context.WithCancel(s.Context())
		var requests atomic.Int64
		s.intercept(func(_ *rowlockv1.EnqueueRequest, send func() error) error {
			err := send()
			if requests.Add(1) == last {
				die()
			}
			return err
		})
		if _, _, err := s.newRelay().Drain(ctx); err == nil {
			s.Fatalf("the relay outlived request %d", last)
		}
		die()
		s.pass(time.Minute)
	}
	s.around.Store(nil)
	s.run(s.db)
	s.consume(rows, keys, capacity, func(int) {})
	s.awaitRows(0)
}

func pgLocksIsNotRequired(s *shop) {
	if s.driver == "sqlite" {
		return
	}
	must(s.db.Exec("CREATE ROLE relay LOGIN; GRANT ALL ON rowlock_outbox TO relay; REVOKE ALL ON pg_locks FROM PUBLIC"))
	db := must(sql.Open(s.driver, s.source+" user=relay"))
	defer db.Close()
	s.commit(booking("a", 1))
	drain(s.T, s.relay(db, s.c), 1, 0)
}

func clearedErrorsAreFound(s *shop) {
	s.commit(bookings(1200, 1)...)
	must(s.db.Exec("UPDATE rowlock_outbox SET error = 'the outcome is unknown'"))
	r := s.newRelay()
	s.start(r)
	s.awaitPolls(r, 10) // so that the cycle is past the first row
	must(s.db.Exec("UPDATE rowlock_outbox SET error = NULL WHERE (position - (SELECT min(position) FROM rowlock_outbox)) % 20 = 0"))
	s.awaitRows(1140)
	var want []int64
	for n := int64(0); n < 1200; n += 20 {
		want = append(want, n)
	}
	s.want(map[string][]int64{"0": want})
}

// reusedPositionsAreNotOvertaken replaces the rows that a relay knows, as another relay and a program do together in SQLite.
func reusedPositionsAreNotOvertaken(s *shop) {
	if s.driver == "pgx" {
		must(s.db.Exec("SELECT setval('rowlock_outbox_position_seq', 1)"))
	}
	s.hold("a", 1)
	s.commit(booking("a", 1), booking("a", 2), booking("a", 3))
	r := s.newRelay()
	s.start(r)
	s.eventually("the relay has read the rows", func() bool { return r.Stats().Waiting == 3 })
	tx := must(s.db.Begin())
	must(tx.Exec("DELETE FROM rowlock_outbox WHERE position > 1"))
	if s.driver == "pgx" {
		must(tx.Exec("ALTER SEQUENCE rowlock_outbox_position_seq RESTART 2"))
	}
	must(0, s.table().EnqueueMany(s.Context(), tx, bookings(4, 1)))
	must(0, tx.Commit())
	s.awaitRows(1)
	s.want(map[string][]int64{"0": {0, 1, 2, 3}})
}

// lateCommitsAreNotOvertaken commits positions between rows that the relay has known for longer than it takes to list the writers twice.
func lateCommitsAreNotOvertaken(s *shop) {
	if s.driver == "sqlite" {
		return // it has one writer at a time
	}
	s.hold("waiting", -1)
	s.commit(slices.Repeat([]client.NewTask{booking("waiting", 1)}, 3000)...) // too many for the sweep to find the late rows
	slow, aborted := must(s.open(s.T).Begin()), must(s.open(s.T).Begin())
	must(0, s.table().EnqueueMany(s.Context(), aborted, bookings(3, 1)))
	must(0, s.table().EnqueueMany(s.Context(), slow, bookings(600, 1)))
	s.commit(booking("waiting", 2), booking("b", 1))
	r := s.newRelay()
	s.start(r)
	s.awaitRows(3002)
	must(0, aborted.Rollback())
	s.awaitPolls(r, 120)
	must(0, s.table().EnqueueMany(s.Context(), slow, []client.NewTask{booking("0", 600)}))
	must(0, slow.Commit())
	s.commit(booking("0", 601))
	s.awaitRows(3002)
	var want []int64
	for n := range int64(602) {
		want = append(want, n)
	}
	s.want(map[string][]int64{"0": want, "b": {1}})
}

func unexpectedPositionIsFound(s *shop) {
	s.hold("a", -5)
	s.hold("a", -1)
	r := s.newRelay()
	s.start(r)
	s.awaitPolls(r, 3)
	must(s.db.Exec(`INSERT INTO rowlock_outbox (position, task) VALUES (-3, '{"queue": "default", "payload": {"Order": 1, "Text": "b"}}')`))
	s.awaitRows(2)
	s.want(map[string][]int64{"b": {1}})
}

func returnedDuplicatesAreNotParked(s *shop) {
	const row = `INSERT INTO rowlock_outbox (task)
VALUES ('{"queue": "mail", "unique_key": "receipt:4711", "unique_mode": "return", "unique_window_seconds": 3600}');`
	if guide := string(must(os.ReadFile("../../docs/guides/outbox.md"))); !strings.Contains(guide, row) {
		s.Errorf("the guide lacks %s", row)
	}
	must(s.db.Exec(row + row))
	drain(s.T, s.newRelay(), 2, 0)
	if got := must(s.c.Queues().Get(s.Context(), "mail")).Pending; got != 1 {
		s.Errorf("got %d tasks, want 1", got)
	}
}

func statsFollowTheTable(s *shop) {
	s.hold("a", -1)
	s.commit(booking("a", 1), booking("a", 2))
	must(s.db.Exec(`INSERT INTO rowlock_outbox (task, error) VALUES ('{}', 'a duplicate')`))
	r := s.newRelay()
	await := func(waiting, rejected int) {
		s.Helper()
		s.eventually("the figures are right", func() bool { return r.Stats().Waiting == waiting && r.Stats().Rejected == rejected })
	}
	if got := r.Stats(); got.Table != "rowlock_outbox" || !got.LastRead.IsZero() {
		s.Errorf("got %+v before the first read", got)
	}
	stop := s.start(r)
	await(2, 2)
	first := r.Stats().OldestSeen
	s.commit(booking("a", 3))
	must(s.db.Exec("UPDATE rowlock_outbox SET tries = 7 WHERE error IS NOT NULL"))
	await(3, 2)
	s.awaitPolls(r, 3)
	if got := r.Stats().OldestSeen; first.IsZero() || !got.Equal(first) {
		s.Errorf("the oldest row was seen at %v, and after a change at %v", first, got)
	}
	must(s.db.Exec("DELETE FROM rowlock_outbox WHERE error = 'full'"))
	await(0, 1)
	must(s.db.Exec("DELETE FROM rowlock_outbox"))
	await(0, 0)
	if got := r.Stats().OldestSeen; !got.IsZero() {
		s.Errorf("the oldest row of an empty table was seen at %v", got)
	}
	stop()

	s.commit(slices.Repeat([]client.NewTask{{Args: receipt{}}}, 3000)...) // the relay reads only a batch ahead
	s.intercept(func(*rowlockv1.EnqueueRequest, func() error) error { return context.Canceled })
	r.Drain(s.Context())
	await(3000, 0)
}
