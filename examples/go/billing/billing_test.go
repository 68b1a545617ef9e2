//go:build sdks

package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

var tools = flag.String("tools", "../../../.bin", "the directory in which .ci/sdk-setup has installed Python")

// The shop has the customers 1 to customers. Each owes as many cents as its number.
const (
	customers = 300
	pageSize  = 100
	rightSum  = customers * (customers + 1) / 2
)

// night is one language's run of the example, with the shop that it calls.
type night struct {
	name    string // of the queue and the schedule
	command []string
	env     []string
	worker  *process.Process
	batch   string

	mu       sync.Mutex      // guards the fields below
	stall    map[string]bool // stages whose requests get no response
	stalled  map[string]bool // stages in which a request is waiting
	rejects  bool            // whether the shop rejects the last customer's invoice
	invoices map[int]int     // requests by customer
	ledgers  []int           // the totals that the shop has accepted
}

func (n *night) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	parts := strings.Split(r.URL.Path, "/")
	resource := parts[1]
	number, _ := strconv.Atoi(parts[len(parts)-1])
	stage := resource
	if resource != "ledgers" {
		stage = fmt.Sprint(resource, "/", number)
	}

	n.mu.Lock()
	if n.stall[stage] {
		n.stalled[stage] = true
		n.mu.Unlock()
		<-r.Context().Done()
		return
	}
	defer n.mu.Unlock()

	var answer any = number
	switch {
	case resource == "customers":
		page := []int{}
		for customer := (number-1)*pageSize + 1; customer <= min(number*pageSize, customers); customer++ {
			page = append(page, customer)
		}
		answer = page
	case resource == "ledgers":
		n.ledgers = append(n.ledgers, number)
	case n.rejects && number == customers:
		w.WriteHeader(http.StatusUnprocessableEntity)
	default:
		n.invoices[number]++
	}
	_ = json.NewEncoder(w).Encode(answer) // the worker may have been killed
}

func (n *night) start(t *testing.T) {
	worker := must(process.Start(n.command[0], process.Options{Args: n.command[1:], Env: n.env}))(t)
	n.worker = worker
	t.Cleanup(func() {
		if err := worker.Kill(); err != nil || t.Failed() {
			t.Logf("log of %s: %v\n%s", n.name, err, worker.Stderr)
		}
	})
}

// await waits until cond, which may read the guarded fields, is true.
func (n *night) await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	cluster.Eventually(t, n.name+": "+what, func(context.Context) (bool, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		return cond(), nil
	})
}

// killAt kills the worker while it waits for the shop in a stage, and starts another.
func (n *night) killAt(t *testing.T, stage string) {
	t.Helper()
	n.await(t, "a request for "+stage, func() bool { return n.stalled[stage] })
	must(0, n.worker.Kill())(t)
	n.mu.Lock()
	n.stall[stage] = false
	n.mu.Unlock()
	n.start(t)
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func execute(t *testing.T, program string, args ...string) {
	t.Helper()
	if code, stdout, stderr, err := process.Run(t.Context(), program, process.Options{Args: args}); code != 0 || err != nil {
		t.Fatalf("%s %q: exit code %d, %v\n%s%s", program, args, code, err, stdout, stderr)
	}
}

// startNights starts the example's worker in each language.
func startNights(t *testing.T, members *cluster.Cluster) (nights []*night) {
	dir := t.TempDir()
	sdks := must(filepath.Abs("../../../sdk"))(t)

	var urls []string
	for _, member := range members.Members {
		urls = append(urls, "http://"+member.HTTP)
	}
	for language, command := range map[string][]string{
		"go":         {must(process.BuildTool(t.Context(), dir, "./examples/go/billing"))(t)},
		"python":     {*tools + "/python/bin/python", sdks + "/python/examples/billing.py"},
		"typescript": {"node", sdks + "/typescript/examples/billing/worker.ts"},
	} {
		n := &night{
			name: "billing-" + language, command: command, rejects: true, invoices: map[int]int{}, stalled: map[string]bool{},
			stall: map[string]bool{"customers/2": true, "invoices/150": true, "ledgers": true},
		}
		shop := httptest.NewServer(n)
		t.Cleanup(shop.Close)
		n.env = []string{
			"SHOP_URL=" + shop.URL, "ROWLOCK_ADDR=" + members.AddrList(), "ROWLOCK_URL=" + strings.Join(urls, ","),
			"PYTHONPATH=" + sdks + "/python",
		}
		n.start(t)
		nights = append(nights, n)
	}
	return nights
}

// receiveAlerts sets an alert for the queues' warnings. It returns a function that lists the notifications so far.
func receiveAlerts(t *testing.T, members *cluster.Cluster) func() []string {
	var mu sync.Mutex
	var received []string
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		received = append(received, string(body))
	}))
	t.Cleanup(hook.Close)

	file := filepath.Join(t.TempDir(), "hook.url")
	must(0, os.WriteFile(file, []byte(hook.URL), 0o600))(t)
	execute(t, members.Binary, "alert", "put", "all", "--queue-warnings", "--url-file", file, "--addr", members.AddrList())
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(received)
	}
}

// TestNightEndsRight runs the example in all three SDKs. Each worker is killed while it fills the batch, while it invoices and while it
// closes the ledger. The leader is killed once, and the shop rejects one invoice.
func TestNightEndsRight(t *testing.T) {
	members := cluster.ForTest(t, must(process.Build(t.Context(), t.TempDir()))(t), 3, "--session-ttl", "3s")
	must(0, members.Start(t.Context()))(t)
	must(members.AwaitVoters(t.Context(), members.Addrs()[0], 3))(t)
	c := must(client.New(client.Config{Addrs: members.Addrs()}))(t)
	defer c.Close()
	alerts := receiveAlerts(t, members)
	nights := startNights(t, members)

	for _, n := range nights {
		// On a busy machine, a session can also expire without a kill.
		execute(t, members.Binary, "queue", "set", n.name, "--max-worker-deaths", "20", "--addr", members.AddrList())
		cluster.Eventually(t, n.name+" is scheduled", func(ctx context.Context) (ok bool, err error) {
			n.batch, err = c.Schedules().Trigger(ctx, n.name)
			return err == nil, err
		})
	}
	for _, n := range nights {
		// The second attempt meets invoices that have finished.
		n.await(t, "the first page is invoiced", func() bool { return len(n.invoices) == pageSize })
		n.killAt(t, "customers/2")
	}

	for _, n := range nights {
		n.await(t, "the second page is being invoiced", func() bool { return n.stalled["invoices/150"] })
	}
	leader := must(members.Leader(t.Context(), members.Addrs()[0]))(t)
	must(0, members.Node(leader).Kill())(t)
	for _, n := range nights {
		n.killAt(t, "invoices/150")
	}

	for _, n := range nights {
		var batch *client.BatchInfo
		cluster.Eventually(t, n.name+": the batch fails", func(ctx context.Context) (ok bool, err error) {
			batch, err = c.Batches().Get(ctx, n.batch)
			return err == nil && batch.Outcome == client.BatchFailed, err
		})
		cluster.Eventually(t, n.name+": an alert names the cause", func(context.Context) (bool, error) {
			namesCause := func(alert string) bool {
				return strings.Contains(alert, batch.ID) && strings.Contains(alert, batch.FailedTaskID) && strings.Contains(alert, "on_success")
			}
			return slices.ContainsFunc(alerts(), namesCause), fmt.Errorf("the alerts are %q", alerts())
		})
		n.mu.Lock()
		if n.stalled["ledgers"] {
			t.Errorf("%s closed the ledger without the last invoice", n.name)
		}
		n.rejects = false
		n.mu.Unlock()
		execute(t, members.Binary, "dlq", "retry", batch.FailedTaskID, "--addr", members.AddrList())
	}

	for _, n := range nights {
		n.killAt(t, "ledgers")
	}
	for _, n := range nights {
		var totals []int
		n.await(t, "the ledger is closed", func() bool {
			totals = slices.Clone(n.ledgers)
			return len(totals) > 0
		})
		batch := must(c.Batches().Get(t.Context(), n.batch))(t)
		if totals[0] != rightSum || batch.Outcome != client.BatchSucceeded || batch.Total != customers+1 {
			t.Errorf("%s: got the totals %v and %+v, want %d from %d tasks", n.name, totals, batch, rightSum, customers+1)
		}
	}
}
