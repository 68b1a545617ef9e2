// Billing is a worker for a nightly fan-out. It invoices each customer of a shop, and then closes the
// ledger with the total. The total is right whichever process dies on the way. If an invoice fails,
// the ledger stays open and the batch raises an alert, until the dead letter is retried.
//
// SHOP_URL is the shop's API, whose PUT requests can be repeated.
//
//	rowlock schedule trigger billing-go
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const queue = "billing-go"

type (
	addInvoices struct{}
	invoice     struct{ Customer int }
	closeLedger struct{}
)

func (addInvoices) Kind() string { return "add_invoices" }
func (invoice) Kind() string     { return "invoice" }
func (closeLedger) Kind() string { return "close_ledger" }

type billing struct{ *client.Client }

// addInvoices fills its own batch. The keys keep a second attempt from adding a customer again.
func (b billing) addInvoices(ctx context.Context, t *worker.Task[addInvoices]) error {
	for page := 1; ; page++ {
		customers, err := shop[[]int](ctx, http.MethodGet, fmt.Sprint("/customers/", page))
		if err != nil || len(customers) == 0 {
			return err
		}

		var tasks []client.NewTask
		for _, customer := range customers {
			tasks = append(tasks, client.NewTask{Args: invoice{customer}, Options: []client.Option{
				client.Queue(queue),
				client.InBatch(t.BatchID),
				client.Unique(fmt.Sprintf("%s/%d", t.BatchID, customer)),
				client.UniqueMode(client.Return),
				client.UniqueFor(14 * 24 * time.Hour),
			}})
		}
		if _, err := b.EnqueueMany(ctx, tasks); err != nil {
			return err
		}
	}
}

func (billing) invoice(ctx context.Context, t *worker.Task[invoice]) error {
	cents, err := shop[int](ctx, http.MethodPut, fmt.Sprintf("/invoices/%s/%d", t.BatchID, t.Args.Customer))
	if err != nil {
		return err
	}
	return t.SetResult(cents)
}

func (b billing) closeLedger(ctx context.Context, t *worker.Task[closeLedger]) error {
	batch, err := b.Batches().Get(ctx, t.CallbackOf)
	if err != nil {
		return err
	}

	var found uint64
	total := 0
	for task, err := range b.List(ctx, client.Query{BatchID: batch.ID, States: []client.State{client.Completed}}) {
		if err != nil {
			return err
		}
		found++
		if task.Kind != (invoice{}).Kind() {
			continue
		}
		var cents int
		if err := json.Unmarshal(task.Result, &cents); err != nil {
			return err
		}
		total += cents
	}
	if found != batch.Completed {
		return worker.Permanent(fmt.Errorf("found %d of %d results", found, batch.Completed))
	}

	_, err = shop[int](ctx, http.MethodPut, fmt.Sprintf("/ledgers/%s/%d", batch.ID, total))
	return err
}

// shop makes a request to the shop's API. A retry cannot help one that the shop has rejected.
func shop[T any](ctx context.Context, method, path string) (value T, err error) {
	request, err := http.NewRequestWithContext(ctx, method, os.Getenv("SHOP_URL")+path, nil)
	if err != nil {
		return value, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return value, err
	}
	defer response.Body.Close()

	switch response.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(response.Body).Decode(&value)
	case http.StatusUnprocessableEntity:
		err = worker.Permanent(fmt.Errorf("the shop rejected %s", path))
	default:
		err = fmt.Errorf("%s: %s", path, response.Status)
	}
	return value, err
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()

	inQueue := []client.Option{client.Queue(queue)}
	nightly := client.NewBatch{Name: "invoices", OnSuccess: &client.NewTask{Args: closeLedger{}, Options: inQueue}}
	first := []client.NewTask{{Args: addInvoices{}, Options: inQueue}}
	if _, err := c.Schedules().PutBatch(ctx, queue, "0 2 * * *", nightly, first, client.InZone("Europe/Berlin")); err != nil {
		return err
	}

	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	b := billing{c}
	worker.Handle(w, b.addInvoices)
	worker.Handle(w, b.invoice)
	worker.Handle(w, b.closeLedger)
	return w.Run(ctx)
}
