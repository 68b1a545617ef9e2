package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
)

// programVariable makes the test binary run program, with these lines: the stage, the driver, the data source and the data directory.
const programVariable = "ROWLOCK_TEST_OUTBOX_PROGRAM"

func TestMain(m *testing.M) {
	registerTally()
	if args := strings.Split(os.Getenv(programVariable), "\n"); len(args) == 4 {
		program(must(strconv.ParseInt(args[0], 10, 64)), database{args[1], args[2]}, args[3])
		return
	}
	m.Run()
}

// program commits two orders, rolls one back, and relays their tasks. It kills itself at the given stage. A stage is the moment before a
// statement or a commit, or before or after an enqueue request.
func program(stage int64, d database, dir string) {
	var stages atomic.Int64
	pass := func(name string) {
		if stages.Add(1) == stage {
			fmt.Println(name)
			syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
	}
	ctx, db := context.Background(), sql.OpenDB(staged{must(sql.Open(d.driver, d.source)).Driver(), d.source, pass})
	s := must(rowlock.Open(ctx, rowlock.Config{Dir: dir, Client: aroundEnqueue(func(send func() error) error {
		pass("before a request")
		defer pass("after a request")
		return send()
	})}))
	for id := range 3 {
		tx := must(db.Begin())
		must(tx.Exec(fmt.Sprintf("INSERT INTO orders VALUES (%d)", id)))
		must(0, d.table().Enqueue(ctx, tx, receipt{Order: int64(id)}))
		if id == 1 {
			must(0, tx.Rollback())
		} else {
			must(0, tx.Commit())
		}
	}
	must(db.Exec(`INSERT INTO rowlock_outbox (task) VALUES ('{"color": 1}')`))
	_, _, err := d.relay(db, s.Client()).Drain(ctx)
	must(0, err)
	pass("after the relay")
}

// aroundEnqueue returns the configuration of a client whose enqueue requests pass through f.
func aroundEnqueue(f func(send func() error) error) client.Config {
	return client.Config{DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
			send := func() error { return next(ctx, method, request, reply, cc, o...) }
			if strings.HasSuffix(method, "/Enqueue") {
				return f(send)
			}
			return send()
		})}}
}

// staged is a driver that calls pass before each statement and commit. Its connections have only the required methods, so database/sql
// prepares every statement.
type staged struct {
	inner  driver.Driver
	source string
	pass   func(string)
}

func (s staged) Driver() driver.Driver { return s.inner }

func (s staged) Connect(context.Context) (driver.Conn, error) {
	c, err := s.inner.Open(s.source)
	return stagedConn{c, s.pass}, err
}

type stagedConn struct {
	driver.Conn
	pass func(string)
}

func (c stagedConn) Prepare(query string) (driver.Stmt, error) {
	c.pass("before " + strings.Fields(query)[0])
	return c.Conn.Prepare(query)
}

func (c stagedConn) Begin() (driver.Tx, error) {
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(context.Background(), driver.TxOptions{})
	return stagedTx{tx, c.pass}, err
}

type stagedTx struct {
	driver.Tx
	pass func(string)
}

func (t stagedTx) Commit() error {
	t.pass("before COMMIT")
	return t.Tx.Commit()
}

func TestKilledAtEveryStage(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		must(db.Exec("CREATE TABLE orders (id integer)"))
		var killed []string
		for stage := 1; ; stage++ {
			dir := t.TempDir()
			cmd := exec.Command(os.Args[0])
			cmd.Env, cmd.Stderr = append(os.Environ(), fmt.Sprintf("%s=%d\n%s\n%s\n%s", programVariable, stage, d.driver, d.source, dir)), os.Stderr
			output, err := cmd.Output()
			if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.Exited()) {
				t.Fatalf("stage %d: %v", stage, err)
			}
			name := strings.TrimSpace(string(output))
			restart(t, fmt.Sprintf("stage %d, %s", stage, name), d, db, dir)
			if killed = append(killed, name); err == nil {
				break
			}
		}
		for _, want := range []string{"before INSERT", "before COMMIT", "before UPDATE", "before a request", "after a request", "before DELETE"} {
			if !slices.Contains(killed, want) {
				t.Errorf("the program was never killed %s: %q", want, killed)
			}
		}
	})
}

// restart relays what a killed program has left, compares the tasks with the orders, and empties the tables.
func restart(t *testing.T, stage string, d database, db *sql.DB, dir string) {
	s := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	defer s.Close()
	must(db.Exec("UPDATE rowlock_outbox SET tries = tries")) // waits until PostgreSQL has ended the killed program's transaction
	if _, _, err := d.relay(db, s.Client()).Drain(t.Context()); err != nil {
		t.Fatalf("%s: %v", stage, err)
	}
	orders, left := column(db, "SELECT id FROM orders ORDER BY id"), column(db, "SELECT task FROM rowlock_outbox WHERE error IS NULL")
	if tasks := receipts(t, s.Client()); !slices.Equal(tasks, orders) || slices.Contains(tasks, "1") || len(left) > 0 {
		t.Errorf("%s: got tasks for %v and the rows %v, want one task for each of the orders %v", stage, tasks, left, orders)
	}
	must(db.Exec("DELETE FROM orders"))
	must(db.Exec("DELETE FROM rowlock_outbox"))
}
