package queues

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region nightly

type AddInvoices struct{}
type BillCustomer struct{ Customer int }
type CloseLedger struct{}

func (AddInvoices) Kind() string  { return "add_invoices" }
func (BillCustomer) Kind() string { return "invoice" }
func (CloseLedger) Kind() string  { return "close_ledger" }

func scheduleBilling(ctx context.Context, c *client.Client) error {
	nightly := client.NewBatch{Name: "invoices", OnSuccess: &client.NewTask{Args: CloseLedger{}}}
	_, err := c.Schedules().PutBatch(ctx, "billing", "0 2 * * *", nightly, []client.NewTask{{Args: AddInvoices{}}})
	return err
}

// addInvoices is called by the handler of AddInvoices, with its context and t.BatchID.
func addInvoices(ctx context.Context, c *client.Client, batch string, customers []int) error {
	var tasks []client.NewTask
	for _, customer := range customers {
		tasks = append(tasks, client.NewTask{Args: BillCustomer{customer}, Options: []client.Option{
			client.InBatch(batch), client.Unique(fmt.Sprintf("%s/%d", batch, customer)),
			client.UniqueMode(client.Return), client.UniqueFor(14 * 24 * time.Hour),
		}})
	}
	_, err := c.EnqueueMany(ctx, tasks)
	return err
}

// #endregion

func TestScheduledBatchSurvivesARetry(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	ended := make(chan string, 1)
	w := fixture.Worker(t, c)
	worker.Handle(w, func(ctx context.Context, t *worker.Task[AddInvoices]) error {
		if t.Attempt == 1 {
			return errors.Join(addInvoices(ctx, c, t.BatchID, []int{1, 2}), errors.New("the database closed the connection"))
		}
		return addInvoices(ctx, c, t.BatchID, []int{1, 2, 3})
	})
	worker.Handle(w, func(context.Context, *worker.Task[BillCustomer]) error { return nil })
	worker.Handle(w, func(_ context.Context, t *worker.Task[CloseLedger]) error {
		ended <- t.CallbackOf
		return nil
	})
	fixture.Run(t, w)
	fixture.Check(t, scheduleBilling(ctx, c))
	_, err := c.Schedules().Trigger(ctx, "billing")
	fixture.Check(t, err)

	batch, err := c.Batches().Wait(ctx, <-ended)
	fixture.Check(t, err)
	fixture.Equal(t, "outcome", batch.Outcome, client.BatchSucceeded)
	fixture.Equal(t, "completed tasks", batch.Completed, 4)
}
