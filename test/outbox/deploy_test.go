package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
)

// applicationVariable makes TestDeploysLoseNoRequestAndNoOrder run the application, with these lines: the data source and the data directory.
const applicationVariable = "ROWLOCK_TEST_APPLICATION"

type shipment struct{ Order int64 }

func (shipment) Kind() string { return "shipment" }

// runApplication is a web application with a worker and a relay. It prints its address when it is ready, and stops gracefully on SIGTERM.
func runApplication(d database, dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	db, s := must(sql.Open(d.driver, d.source)), must(rowlock.Open(ctx, rowlock.Config{Dir: dir, Join: true}))
	db.SetMaxOpenConns(1)
	w := must(worker.New(s.Client(), worker.Config{}))
	worker.Handle(w, func(_ context.Context, t *worker.Task[shipment]) error {
		_, err := db.Exec("INSERT INTO runs (order_id) VALUES (?)", t.Args.Order)
		return err
	})
	mux := http.NewServeMux()
	mux.Handle("/jobs/", s.Dashboard("/jobs/"))
	mux.HandleFunc("/order/{account}", func(w http.ResponseWriter, r *http.Request) {
		if err := placeOrder(r.Context(), d, db, r.PathValue("account")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("/visit/{id}", func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.Client().Enqueue(r.Context(), client.Raw("visit", []byte(r.PathValue("id"))), client.Queue("visits")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	web, listener, relay := &http.Server{Handler: mux}, must(net.Listen("tcp", "127.0.0.1:0")), d.relay(db, s.Client())
	var parts sync.WaitGroup
	parts.Go(func() { relay.Run(ctx) })
	parts.Go(func() { must(0, w.Run(ctx)) })
	parts.Go(func() { web.Serve(listener) })
	fmt.Println(listener.Addr())
	select {
	case <-ctx.Done():
	case <-s.Done():
		return s.Close()
	}
	err := web.Shutdown(context.Background())
	parts.Wait()
	return errors.Join(err, s.Close())
}

func placeOrder(ctx context.Context, d database, db *sql.DB, account string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var id int64
	if err := tx.QueryRow("INSERT INTO orders (account) VALUES (?) RETURNING id", account).Scan(&id); err != nil {
		return err
	}
	if err := d.table().Enqueue(ctx, tx, shipment{id}, client.Ordered(account), client.MaxWorkerDeaths(20)); err != nil {
		return err
	}
	return tx.Commit()
}

// instance is a process of the application.
type instance struct {
	*process.Process
	url      string
	requests sync.WaitGroup
	killed   atomic.Bool
}

// balancer sends requests to the processes that are ready.
type balancer struct {
	mu        sync.Mutex  // guards instances
	instances []*instance // oldest first
}

func (b *balancer) add(s *instance) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.instances = append(b.instances, s)
}

func (b *balancer) removeOldest() *instance {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.instances[0]
	b.instances = b.instances[1:]
	return s
}

// get makes the nth request, and reports whether it succeeded. It returns an error unless the request succeeded or its process was killed.
func (b *balancer) get(n int64, path string) (bool, error) {
	b.mu.Lock()
	s := b.instances[n%int64(len(b.instances))]
	s.requests.Add(1)
	b.mu.Unlock()
	defer s.requests.Done()
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(s.url + path)
	if err == nil {
		var body []byte
		body, err = io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
		}
	}
	if err != nil && s.killed.Load() {
		return false, nil
	}
	return err == nil, err
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func startInstance(t *testing.T, d database, dir string) *instance {
	p := must(process.Start(must(os.Executable()), process.Options{
		Args: []string{"-test.run=^" + t.Name() + "$"}, Env: []string{applicationVariable + "=" + d.source + "\n" + dir},
	}))
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("process %d:\n%s%s", p.PID(), p.Stdout, p.Stderr)
		}
	})
	eventually(t, "a process is ready", func() bool { return strings.Contains(p.Stdout.String(), "\n") })
	return &instance{Process: p, url: "http://" + strings.TrimSpace(p.Stdout.String())}
}

// TestDeploysLoseNoRequestAndNoOrder replaces the older of two processes again and again under load, and kills it every third time.
func TestDeploysLoseNoRequestAndNoOrder(t *testing.T) {
	if source, dir, ok := strings.Cut(os.Getenv(applicationVariable), "\n"); ok {
		must(0, runApplication(database{"sqlite", source}, dir))
		return
	}
	deploys := 20
	if testing.Short() {
		deploys = 3 // only the first host is killed, so no session has to expire
	}
	d, dir := sqlite(t), must(os.MkdirTemp("", "r")) //nolint:usetesting // the path of a socket must be short
	t.Cleanup(func() { os.RemoveAll(dir) })
	db := d.open(t)
	must(db.Exec("CREATE TABLE orders (id INTEGER PRIMARY KEY, account TEXT); CREATE TABLE runs (id INTEGER PRIMARY KEY, order_id INTEGER)"))
	var b balancer
	b.add(startInstance(t, d, dir))
	b.add(startInstance(t, d, dir))

	var sent atomic.Int64
	var visits sync.Map
	var callers sync.WaitGroup
	calling, stop := context.WithCancel(t.Context())
	defer callers.Wait()
	defer stop()
	for range 4 {
		callers.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); calling.Err() == nil; <-pace {
				n := sent.Add(1)
				path := [5]string{fmt.Sprint("/visit/", n), "/jobs/v1/queues"}[n%5]
				if path == "" {
					path = fmt.Sprint("/order/", n/15%4) // several quick orders for each account
				}
				ok, err := b.get(n, path)
				if err != nil {
					t.Errorf("a request to a live process failed: %v", err)
				} else if ok && n%5 == 0 {
					visits.Store(fmt.Sprint(n), true)
				}
			}
		})
	}
	awaitRequests := func() {
		before := sent.Load()
		eventually(t, "more requests are served", func() bool { return sent.Load() > before+40 })
	}
	for deploy := range deploys {
		b.add(startInstance(t, d, dir))
		awaitRequests()
		old := b.removeOldest()
		if deploy%3 == 0 {
			old.killed.Store(true)
			must(0, old.Kill())
			continue
		}
		old.requests.Wait()
		must(0, old.Signal(syscall.SIGTERM))
		if code := must(old.Wait(t.Context())); code != 0 {
			t.Fatalf("deploy %d: got the exit code %d, want 0", deploy, code)
		}
	}
	awaitRequests()
	stop()
	callers.Wait()

	s := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir, Join: true}))
	defer s.Close()
	checkOrders(t, db, s.Client())
	seen := map[string]bool{}
	for task, err := range s.Client().List(t.Context(), client.Query{Queue: "visits"}) {
		id := string(must(task, err).Payload)
		if seen[id] {
			t.Errorf("the visit %s has two tasks", id)
		}
		seen[id] = true
		visits.Delete(id)
	}
	for id := range visits.Range {
		t.Errorf("the acknowledged visit %s has no task", id)
	}
	t.Logf("%d deploys, %d requests, %s orders", deploys, sent.Load(), column(db, "SELECT count(*) FROM orders")[0])
}

// checkOrders checks that every committed order has exactly one task, and that the tasks of each account ran in order.
func checkOrders(t *testing.T, db *sql.DB, c *client.Client) {
	eventually(t, "all tasks have run", func() bool {
		if len(column(db, "SELECT id FROM rowlock_outbox")) > 0 {
			return false
		}
		live, _, err := c.Page(t.Context(), client.Query{Kind: "shipment", PageSize: 1000})
		return len(must(live, err)) == 0
	})
	var got []string
	for task, err := range c.List(t.Context(), client.Query{Kind: "shipment", States: []client.State{client.Completed}}) {
		var s shipment
		must(0, json.Unmarshal(must(c.Get(t.Context(), must(task, err).ID)).Payload, &s))
		got = append(got, fmt.Sprint(s.Order))
	}
	slices.Sort(got)
	if want := column(db, "SELECT id FROM orders ORDER BY CAST(id AS TEXT)"); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("got tasks for the orders %v, want %v", got, want)
	}
	const late = `SELECT order_id FROM (SELECT order_id, lag(order_id) OVER (PARTITION BY account ORDER BY runs.id) AS previous
		FROM runs JOIN orders ON orders.id = order_id) WHERE order_id < previous` // a task that was killed may run twice in a row
	if orders := column(db, late); len(orders) > 0 {
		t.Errorf("the orders %v ran after a later order of their account", orders)
	}
}
