//go:build system

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/postgres"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestOutbox kills the relay and the server while an outbox table is drained. Each valid committed row must become exactly one task, and
// each invalid row must remain with its error.
func TestOutbox(t *testing.T) {
	db := postgres.Start(t)
	dir := t.TempDir()
	n := serve(t, dir, nil)
	code, _, stderr := rowlock(t, n, "outbox", "--dsn", db.DSN(), "--once")
	_, table, ok := strings.Cut(stderr, "create it with ")
	if code != 3 || !ok {
		t.Fatalf("without a table: exit code %d, %s", code, stderr)
	}
	db.Run(table)
	const rows = 4000
	db.Run(`INSERT INTO rowlock_outbox (task) SELECT jsonb_build_object('queue', 'mail', 'unique_key', 'u' || i, 'payload', i) FROM generate_series(1, ` + strconv.Itoa(rows) + `) i;
		INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail", "color": 1}'), ('{"kind": "x"}'), ('{"queue": "mail", "unique_key": "u1"}')`)
	db.Run(`INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail", "kind": "never"}'); ROLLBACK`)
	drain := func() *process.Process {
		p, err := process.Start(binary, process.Options{Args: []string{"outbox", "--dsn", db.DSN(), "--poll", "50ms"}, Env: []string{"ROWLOCK_ADDR=" + n.API}})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	c := connect(t, n)
	pending := func(atLeast uint64) {
		t.Helper()
		cluster.Eventually(t, "tasks arrive", func(ctx context.Context) (bool, error) {
			q, err := c.Queues().Get(ctx, "mail")
			return err == nil && q.Pending >= atLeast, err
		})
	}
	for _, seen := range []uint64{1, 700, 1500} {
		p := drain()
		pending(seen)
		kill(t, p)
	}
	p := drain()
	defer kill(t, p)
	pending(2200)
	kill(t, n.Process)
	n = serve(t, dir, n)
	pending(rows)
	cluster.Eventually(t, "only what is refused is left", func(context.Context) (bool, error) {
		left := db.Query("SELECT count(*) || ':' || string_agg(error, ', ') FROM rowlock_outbox")
		return strings.HasPrefix(left, "3:") && strings.Contains(left, `unknown field "color"`) && strings.Contains(left, "a queue is required"), errors.New(left)
	})
	if q, err := c.Queues().Get(limited(t), "mail"); err != nil || q.Pending != rows {
		t.Errorf("%d tasks of %d rows, %v", q.Pending, rows, err)
	}
}

// TestOutboxConnectsToTheWritableServer lists a read-only server first, as after a failover.
func TestOutboxConnectsToTheWritableServer(t *testing.T) {
	t.Parallel()
	standby := postgres.Start(t)
	primary := postgres.Start(t)
	standby.Run(outbox.Default.Schema())
	standby.Run("ALTER DATABASE postgres SET default_transaction_read_only = on")
	primary.Run(outbox.Default.Schema())
	primary.Run(`INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail"}')`)
	n := serve(t, t.TempDir(), nil)

	host, _, _ := strings.Cut(standby.DSN(), " ")
	both := strings.Replace(primary.DSN(), "host=", host+",", 1)
	if out := must(t, n, "outbox", "--dsn", both, "--once", "-o", "json"); !strings.Contains(out, `"enqueued": 1`) {
		t.Errorf("with both servers: %s", out)
	}
	if code, _, stderr := rowlock(t, n, "outbox", "--dsn", standby.DSN(), "--once"); code == 0 || !strings.Contains(stderr, "read only") {
		t.Errorf("with only the standby: exit code %d, %s", code, stderr)
	}
	// An import only reads.
	must(t, n, "import", "postgres", "--dsn", standby.DSN(), "--queue", "mail", "--query", "SELECT 'a' AS unique_key")
}

// TestOutboxAcrossReleases lets one relay send rows without deleting them, and another repeat them. The relays, the member that
// they call and its leader are of this version or the last release, and the leader is killed in between.
func TestOutboxAcrossReleases(t *testing.T) {
	released, _ := buildRelease(t, 0)
	db := postgres.Start(t)
	db.Run(outbox.Default.Schema())
	db.Run(`CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''the rows are kept''; END'`)
	c := newCluster(t, 3) // a transfer of leadership must fit in an election timeout, so the fast profile is too tight
	versions := []string{released, binary, binary}
	c.Customize = func(i int, cmd *cluster.Command) { cmd.Path = versions[i] }
	c.start(0, 1, 2)
	c.voters(0, 3)
	relay := func(program string, member int) (code int, stderr string) {
		options := process.Options{Args: []string{"outbox", "--dsn", db.DSN(), "--once"}, Env: []string{"ROWLOCK_ADDR=" + c.Members[member].API}}
		code, _, stderr, err := process.Run(limited(t), program, options)
		if err != nil {
			t.Fatal(err)
		}
		return code, stderr
	}

	const rows, keys = 200, 20
	for i, step := range []struct {
		first, second  string
		called, leader int
	}{
		{first: binary, second: released, called: 1, leader: 1},
		{first: released, second: binary, called: 1, leader: 1},
		{first: binary, second: binary, called: 0, leader: 1},
		{first: binary, second: binary, called: 1, leader: 0},
		{first: binary, second: released, called: 0, leader: 0},
	} {
		queue := fmt.Sprint("q", i)
		if c.leader(0) != step.leader {
			c.at(0, "cluster", "transfer-leader", c.Members[step.leader].ID)
		}
		db.Run(fmt.Sprintf(`INSERT INTO rowlock_outbox (task)
			SELECT jsonb_build_object('queue', '%s', 'kind', 'k' || i %% 3, 'payload', i, 'singleton_key', 'k' || i %% %d, 'ordered', true)
			FROM generate_series(0, %d) i;
			CREATE TRIGGER keep BEFORE DELETE ON rowlock_outbox EXECUTE FUNCTION keep()`, queue, keys, rows-1))
		if _, stderr := relay(step.first, step.called); !strings.Contains(stderr, "the rows are kept") {
			t.Fatalf("step %d: got %q, want the trigger's error", i, stderr)
		}
		db.Run("DROP TRIGGER keep ON rowlock_outbox")
		kill(t, c.Node(step.leader).Process)
		c.start(step.leader)
		c.voters(0, 3)
		if code, stderr := relay(step.second, step.called); code != 0 {
			t.Fatalf("step %d: exit code %d, %s", i, code, stderr)
		}

		var next [keys]int
		for task, err := range c.connect().List(limited(t), client.Query{Queue: queue}) {
			if err != nil {
				t.Fatal(err)
			}
			n, _ := strconv.Atoi(string(task.Payload))
			if n/keys != next[n%keys] {
				t.Fatalf("step %d: row %d became task %d of its key", i, n, next[n%keys])
			}
			next[n%keys]++
		}
		if fewest := slices.Min(next[:]); fewest != rows/keys {
			t.Fatalf("step %d: a key has %d tasks, want %d", i, fewest, rows/keys)
		}
	}
}

// TestOutboxStalls checks that a relay keeps its row locks while it waits for the cluster, loses them when it freezes, and times out on a
// database that hangs.
func TestOutboxStalls(t *testing.T) {
	db := postgres.Start(t)
	db.Run(outbox.Default.Schema())
	n := serve(t, t.TempDir(), nil)
	relay := func() *process.Process {
		args := []string{"outbox", "--dsn", db.DSN(), "--poll", "50ms", "--db-timeout", "1s"}
		p, err := process.Start(binary, process.Options{Args: args, Env: []string{"ROWLOCK_ADDR=" + n.API}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { kill(t, p) })
		return p
	}
	signal := func(p *process.Process, s syscall.Signal) {
		if err := p.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	await := func(what, query string) {
		t.Helper()
		cluster.Eventually(t, what, func(context.Context) (bool, error) { return db.Query(query) == "t", nil })
	}
	signal(n.Process, syscall.SIGSTOP)
	db.Run(`INSERT INTO rowlock_outbox (task) SELECT '{"queue": "mail"}' FROM generate_series(1, 200)`)
	frozen := relay()
	await("the locks are renewed", `SELECT count(*) > 0 FROM pg_stat_activity
		WHERE application_name = 'rowlock outbox' AND now() - xact_start > interval '1.3s'`)
	signal(frozen, syscall.SIGSTOP)
	signal(n.Process, syscall.SIGCONT)
	relay()
	await("the other relay takes over", "SELECT count(*) = 0 FROM rowlock_outbox")
	if q, err := connect(t, n).Queues().Get(limited(t), "mail"); err != nil || q.Pending != 200 {
		t.Errorf("%d tasks of 200 rows, %v", q.Pending, err)
	}

	db.Run(`CREATE TABLE slow (LIKE rowlock_outbox INCLUDING ALL);
		INSERT INTO slow (task) VALUES ('{"queue": "mail"}');
		CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
		CREATE TRIGGER hang BEFORE UPDATE ON slow EXECUTE FUNCTION hang()`)
	for _, args := range [][]string{
		{"outbox", "--table", "slow", "--once", "--db-timeout", "1s"},
		{"import", "postgres", "--query", "SELECT pg_sleep(600)", "--db-timeout", "100ms"},
	} {
		if code, _, stderr := rowlock(t, n, append(args, "--dsn", db.DSN())...); code == 0 || !strings.Contains(stderr, "(--db-timeout)") {
			t.Errorf("%s: exit code %d, %s", args[0], code, stderr)
		}
	}
}

// TestOutboxUnknownOutcome covers rows whose first enqueue has an unknown outcome. The relay resends a recent row with the same request ID. If the
// servers may have forgotten that ID, it waits for an operator to clear the row's error.
func TestOutboxUnknownOutcome(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	n := serve(t, t.TempDir(), nil)
	db.Run(outbox.Default.Schema())
	db.Run(`INSERT INTO rowlock_outbox (task, sent_at) VALUES ('{"queue": "mail", "kind": "lately"}', now() - interval '22 hours'), ('{"queue": "mail", "kind": "long ago"}', now() - interval '1 day')`)
	drained := func(enqueued, refused int) {
		t.Helper()
		out := must(t, n, "outbox", "--dsn", db.DSN(), "--once", "-o", "json")
		if want := fmt.Sprintf(`{"enqueued":%d,"refused":%d}`, enqueued, refused); strings.Join(strings.Fields(out), "") != want {
			t.Errorf("got output %s, want %s", out, want)
		}
	}
	drained(1, 1)
	if left := db.Query("SELECT task->>'kind', error FROM rowlock_outbox"); !strings.HasPrefix(left, "long ago|the outcome of the enqueue at ") {
		t.Errorf("left is %q", left)
	}
	db.Run("UPDATE rowlock_outbox SET error = NULL")
	drained(1, 0)

	// A refused row is evaluated again after its error is cleared.
	db.Run(`INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail", "unique_key": "k"}'), ('{"queue": "mail", "unique_key": "k"}')`)
	drained(1, 1)
	tasks, _, err := connect(t, n).Page(limited(t), client.Query{Queue: "mail", Where: `unique_key == "k"`})
	if err != nil || len(tasks) != 1 {
		t.Fatalf("%d tasks, %v", len(tasks), err)
	}
	must(t, n, "task", "cancel", tasks[0].ID)
	db.Run("UPDATE rowlock_outbox SET error = NULL")
	drained(1, 0)
}

// TestOutboxRefusals covers rows that the token may not enqueue or whose queue is full. They must not block other rows, must be retried
// with backoff, and must each become one task once they are allowed.
func TestOutboxRefusals(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	dir := t.TempDir()
	admin, some := filepath.Join(dir, "admin"), filepath.Join(dir, "some")
	if code, _, stderr, err := process.Run(limited(t), binary, process.Options{Args: []string{"token", "new", "--out", admin}}); err != nil || code != 0 {
		t.Fatal(code, err, stderr)
	}
	n := serve(t, filepath.Join(dir, "data"), nil, "--bootstrap-token-file", admin)
	must(t, n, "token", "create", "shop", "--role", "enqueuer", "--queues", "mail,small", "--out", some, "--token-file", admin)
	must(t, n, "queue", "set", "small", "--max-tasks", "1", "--token-file", admin)
	db.Run(`CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0`)
	shop := strings.Replace(db.DSN(), "dbname=postgres", "dbname=latin", 1)
	query := func(sql string) string { return db.QueryIn("latin", sql) }
	query(outbox.Default.Schema())
	drained := func(token string, enqueued, refused int) {
		t.Helper()
		out := must(t, n, "outbox", "--dsn", shop, "--once", "-o", "json", "--token-file", token)
		if want := fmt.Sprintf(`{"enqueued":%d,"refused":%d}`, enqueued, refused); strings.Join(strings.Fields(out), "") != want {
			t.Errorf("got output %s, want %s", out, want)
		}
	}
	// The whole first batch is denied. One row has non-ASCII text, and one error has a character that LATIN1 cannot encode.
	query(`INSERT INTO rowlock_outbox (task) SELECT '{"queue": "bills"}' FROM generate_series(1, 600);
		INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "small"}'), ('{"queue": "small"}'), ('{"queue": "mail", "kind": "Gr\u00f6\u00dfe"}'), ('{"queue": "mail", "backoff_initial": 1}')`)
	drained(some, 2, 602)
	const pause = "SELECT extract(epoch FROM max(retry_at) - now())::int FROM rowlock_outbox WHERE task->>'queue' = 'bills'"
	before, _ := strconv.Atoi(query(pause))
	query("UPDATE rowlock_outbox SET retry_at = retry_at + interval '1 hour'") // prevents retries, however long the next steps take
	drained(some, 0, 0)
	if left := query(`SELECT task->>'queue', count(*), min(error), min(tries) FROM rowlock_outbox WHERE retry_at > now() GROUP BY 1 ORDER BY 1`); !strings.HasPrefix(left, "bills|600|shop may not enqueue") ||
		!strings.Contains(left, `mail|1|unknown field "backoff_initial": use "backoff": {"initial_seconds": ?}|1`) || !strings.Contains(left, `small|1|queue "small" is full`) {
		t.Errorf("left is %s", left)
	}
	query("UPDATE rowlock_outbox SET tries = 5, retry_at = now()")
	drained(some, 0, 602)
	if after, _ := strconv.Atoi(query(pause)); before > 10 || after < 200 {
		t.Errorf("the pause is %d s at first and %d s after six tries", before, after)
	}
	query("UPDATE rowlock_outbox SET retry_at = retry_at + interval '1 hour'") // the row of the full queue is due after a second

	// The response to a row's first request was lost, and the token is no longer allowed to repeat that request.
	id := query(`INSERT INTO rowlock_outbox (task, sent_at) VALUES ('{"queue": "bills", "kind": "lost"}', now()) RETURNING id`)
	must(t, n, "enqueue", "bills", "--kind", "lost", "--request-id", "outbox/"+id, "--token-file", admin)
	drained(some, 0, 1)
	query("UPDATE rowlock_outbox SET retry_at = now() WHERE retry_at IS NOT NULL; DELETE FROM rowlock_outbox WHERE task->>'queue' <> 'bills'")
	drained(admin, 601, 0)
	if out := must(t, n, "queue", "get", "bills", "-o", "json", "--token-file", admin); !strings.Contains(out, `"pending": 601`) {
		t.Errorf("601 rows became %s", out)
	}
}

// TestOutboxRetriesDoNotStarveNewRows checks that any number of retried rows does not starve new rows, and that --once sends no row twice.
func TestOutboxRetriesDoNotStarveNewRows(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	n := serve(t, t.TempDir(), nil)
	db.Run(outbox.Default.Schema())
	db.Run(`INSERT INTO rowlock_outbox (task, error, retry_at) SELECT '{"queue": "mail"}', 'it was refused', now() FROM generate_series(1, 1100);
		INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail", "kind": "new"}')`)
	must(t, n, "outbox", "--dsn", db.DSN(), "--once")
	c := connect(t, n)
	tasks, _, err := c.Page(limited(t), client.Query{Queue: "mail", Where: `kind == "new"`})
	if err != nil || len(tasks) != 1 {
		t.Fatalf("%d tasks, %v", len(tasks), err)
	}
	first, _, err := c.Page(limited(t), client.Query{Queue: "mail", PageSize: 501})
	if err != nil || !slices.ContainsFunc(first, func(task *client.TaskInfo) bool { return task.ID == tasks[0].ID }) {
		t.Errorf("it isn't among the first %d tasks, %v", len(first), err)
	}

	// The trigger makes retries due immediately, as if a pass over the refused rows took longer than their backoff.
	db.Run(`CREATE FUNCTION soon() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.retry_at = clock_timestamp(); RETURN NEW; END';
		CREATE TRIGGER soon BEFORE UPDATE ON rowlock_outbox FOR EACH ROW WHEN (NEW.error IS NOT NULL) EXECUTE FUNCTION soon();
		INSERT INTO rowlock_outbox (task) SELECT '{}' FROM generate_series(1, 3)`)
	if out := must(t, n, "outbox", "--dsn", db.DSN(), "--once", "-o", "json"); !strings.Contains(out, `"refused": 3`) {
		t.Errorf("got output %s", out)
	}
}

// TestOutboxMetrics scrapes a relay before and after its table exists, and checks what the guide says about the memory of request IDs.
func TestOutboxMetrics(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	n := serve(t, t.TempDir(), nil)
	if code, _, stderr := rowlock(t, n, "outbox", "--dsn", db.DSN(), "--metrics-addr", n.HTTP); code == 0 || !strings.Contains(stderr, "--metrics-addr") {
		t.Errorf("with an address in use: exit code %d, %s", code, stderr)
	}
	p, err := process.Start(binary, process.Options{
		Args: []string{"outbox", "--dsn", db.DSN(), "--addr", n.API, "--poll", "50ms", "--metrics-addr", "127.0.0.1:0"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(t, p)
	relay := &process.Node{}
	cluster.Eventually(t, "the relay misses its table", func(context.Context) (bool, error) {
		return strings.Contains(p.Stderr.String(), "has no table"), nil
	})
	relay.HTTP = regexp.MustCompile(`http=(\S+)`).FindStringSubmatch(p.Stderr.String())[1]
	value := func(n *process.Node, series string) float64 { // NaN if the series is absent
		_, rest, _ := strings.Cut(metrics(t, n), "\n"+series+" ")
		text, _, _ := strings.Cut(rest, "\n")
		v, _ := strconv.ParseFloat(cmp.Or(text, "NaN"), 64)
		return v
	}
	gauge := func(name string) float64 { return value(relay, "rowlock_outbox_"+name+`{table="rowlock_outbox"}`) }
	if gauge("last_read_timestamp_seconds") != 0 || !math.IsNaN(gauge("oldest_row_seconds")) {
		t.Errorf("a table that was never read has the metrics %s", metrics(t, relay))
	}

	const rows = 1000
	must(t, n, "queue", "set", "mail", "--max-tasks", strconv.Itoa(rows))
	db.Run(outbox.Default.Schema() + fmt.Sprintf(`INSERT INTO rowlock_outbox (task)
		SELECT '{"queue": "mail", "singleton_key": "k"}' FROM generate_series(1, %d)`, rows+3))
	cluster.Eventually(t, "the metrics show the rows that do not fit", func(context.Context) (bool, error) {
		return gauge("waiting_rows") == 2 && gauge("rejected_rows") == 1 && gauge("oldest_row_seconds") > 0 && gauge("last_read_timestamp_seconds") > 0, nil
	})
	cluster.Eventually(t, "each request ID takes about 170 bytes", func(context.Context) (bool, error) {
		size := value(n, `rowlock_memory_backlog_bytes{part="finished"}`) / rows
		return size > 155 && size < 185, fmt.Errorf("%.0f bytes", size)
	})
	db.Run("DELETE FROM rowlock_outbox")
	cluster.Eventually(t, "the metrics show an empty table", func(context.Context) (bool, error) {
		return gauge("waiting_rows")+gauge("rejected_rows")+gauge("oldest_row_seconds") == 0, nil
	})
}

// TestImportPostgres imports a table of tasks twice, with a new row in between. Each row must become exactly one task with its payload
// unchanged.
func TestImportPostgres(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)
	db.Run(`CREATE TABLE tasks (id bigint PRIMARY KEY, queue text, kind text, payload jsonb, priority int, run_at timestamptz, state text);
		INSERT INTO tasks SELECT i, 'mail', 'welcome', jsonb_build_object('n', 9007199254740993 + i, 'html', '<b>'), i % 10, NULL, 'pending' FROM generate_series(1, 6000) i;
		INSERT INTO tasks VALUES (6001, NULL, 'later', 'null', 5, now() + interval '1 day', 'pending'), (6002, 'mail', 'old', '1', 5, NULL, 'done')`)
	const query = "SELECT 'tasks-' || id AS unique_key, queue, kind, payload, priority, run_at FROM tasks WHERE state = 'pending' ORDER BY id; -- of today"
	imported := func(more ...string) string {
		return must(t, n, append([]string{"import", "postgres", "--dsn", db.DSN(), "--query", query, "--queue", "rest", "-o", "json"}, more...)...)
	}
	if out := imported("--dry-run"); !strings.Contains(out, `"rows": 6001`) || !strings.Contains(out, `"enqueued": 0`) {
		t.Errorf("a dry run says %s", out)
	}
	if out := imported(); !strings.Contains(out, `"enqueued": 6001`) {
		t.Errorf("at first: %s", out)
	}
	first, _, err := c.Page(limited(t), client.Query{Queue: "mail", PageSize: 1})
	if err != nil || len(first) != 1 || first[0].UniqueKey != "tasks-1" {
		t.Fatalf("the first task is %+v, %v", first, err)
	}
	if text := strings.Join(strings.Fields(must(t, n, "task", "get", first[0].ID, "-o", "json")), ""); !strings.Contains(text, `"payload":{"n":9007199254740994,"html":"<b>"}`) {
		t.Errorf("the first task is %s", text)
	}
	must(t, n, "task", "cancel", first[0].ID)
	db.Run("INSERT INTO tasks VALUES (7000, 'mail', 'new', '1', 5, NULL, 'pending')")
	if out := imported(); !strings.Contains(out, `"enqueued": 1,`) || !strings.Contains(out, `"existing": 6001`) {
		t.Errorf("once more: %s", out)
	}
	for query, want := range map[string]string{
		"SELECT 'a' AS queue":                               "unique_key is required",
		"SELECT 'a' AS unique_key, 1 AS color":              `unknown field "color"`,
		"SELECT 'a' AS unique_key FROM nowhere":             `relation "nowhere" does not exist`,
		"DELETE FROM tasks RETURNING id":                    "the database rejected the query",
		"SELECT 'a' AS unique_key, now()::timestamp run_at": "no time zone",
	} {
		code, _, stderr, err := process.Run(limited(t), binary, process.Options{
			Args: []string{"import", "postgres", "--dsn", db.DSN(), "--query", query, "--queue", "q"}, Env: []string{"ROWLOCK_ADDR=" + n.API},
		})
		if err != nil || code != 4 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, %v, %s, want %q", query, code, err, stderr, want)
		}
	}
}

func TestURLsOfORMsSelectTheSchema(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	n := serve(t, t.TempDir(), nil)
	db.Run(`CREATE SCHEMA "My Shop"; ` + outbox.Default.Schema() + outbox.Table("My Shop.rowlock_outbox").Schema() + `
		INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail"}');
		INSERT INTO "My Shop".rowlock_outbox (task) SELECT '{"queue": "mail"}' FROM generate_series(1, 2)`)
	location := "://app@/postgres?" + strings.Fields(db.DSN())[0]
	prisma := "postgresql" + location + "&schema=My%20Shop&connection_limit=5"
	const query = "SELECT id::text AS unique_key, 'imported' AS queue FROM rowlock_outbox"
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"import", "postgres", "--query", query, "--dsn", "postgresql+asyncpg" + location + "&ssl=disable"}, `"enqueued": 1`},
		{[]string{"import", "postgres", "--query", query, "--dsn", prisma}, `"enqueued": 2`},
		{[]string{"outbox", "--once", "--dsn", prisma, "--table", "public.rowlock_outbox"}, `"enqueued": 1`},
		{[]string{"outbox", "--once", "--dsn", "postgresql+psycopg2" + location}, `"enqueued": 0`},
		{[]string{"outbox", "--once", "--dsn", prisma}, `"enqueued": 2`},
	} {
		if got := must(t, n, append(step.args, "-o", "json")...); !strings.Contains(got, step.want) {
			t.Errorf("%q: got %s, want %s", step.args, got, step.want)
		}
	}
	if code, _, stderr := rowlock(t, n, "outbox", "--once", "--dsn", "postgresql"+location+"&schema=a.b"); code != 2 {
		t.Errorf("a schema with a dot: got exit code %d and %s, want 2", code, stderr)
	}
}
