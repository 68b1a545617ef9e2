package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const (
	orderQueue = "orders"
	// The quota holds eight orders, so the producer often finds it full.
	orderBytes, orderQuota = 4 << 10, 32 << 10
	// orderGrace outlasts any run, so a cancelled order always has time to compensate.
	orderGrace = 12 * time.Hour
)

// orderLoad runs a saga with the steps of the Go SDK, in a quota that is often full, and cancels some orders gracefully.
type orderLoad struct {
	*run
	client   *client.Client
	stop     context.CancelFunc // stops the producer
	producer sync.WaitGroup
	leases   atomic.Int64
	accepted map[string]bool // by task ID: whether a cancellation was sent. It may be read once the producer is done.

	mu    sync.Mutex                   // guards steps
	steps map[[2]string]recordedResult // by task ID and name
}

// recordedResult is a result that a step has returned to its handler, and must therefore be durable.
type recordedResult struct {
	value uint64 // the token under which the step's function ran
	seen  uint64 // the first token under which the handler got the value
}

func (s *single) startOrders() (*orderLoad, error) {
	l := &orderLoad{run: s.run, accepted: map[string]bool{}, steps: map[[2]string]recordedResult{}}
	var (
		producing context.Context
		err       error
	)
	if l.client, err = s.newClient(0, s.cluster.Dial); err != nil {
		return nil, err
	}
	producing, l.stop = context.WithCancel(s.load.ctx)
	l.producer.Go(func() { l.produce(producing) })
	s.load.wait.Go(l.producer.Wait)
	return l, s.startWorker(s.load.ctx, &s.load.wait, l.client, worker.Config{Name: orderQueue, Queues: map[string]int{orderQueue: 1}},
		map[string]worker.HandlerFunc{"order": l.handle, "ship": func(context.Context, *worker.RawTask) error { l.leases.Add(1); return nil }})
}

func (l *orderLoad) produce(ctx context.Context) {
	for pause(ctx, queryPause) {
		if _, err := l.client.Quotas().Set(ctx, orderQueue, client.QuotaLimits{PayloadBytes: orderQuota}); err == nil {
			break
		}
	}
	order, last := client.Raw("order", []byte(strings.Repeat("x", orderBytes))), ""
	for l.rest(ctx, 100*time.Millisecond) {
		if last != "" && rand.IntN(3) == 0 {
			l.accepted[last] = true
			_, _ = l.client.CancelGracefully(ctx, orderGrace, last) // the order may have finished, and a fault may hide the outcome
		}
		receipt, err := l.client.Enqueue(ctx, order, client.Queue(orderQueue), client.MaxWorkerDeaths(100), client.MaxAttempts(100),
			client.Backoff(client.BackoffPolicy{Initial: l.scaled(100 * time.Millisecond), Maximum: l.scaled(time.Second)}))
		switch {
		case err == nil:
			last, l.accepted[receipt.ID] = receipt.ID, false
		case errors.Is(err, client.ErrQuotaExceeded):
			l.tally.add("orders refused by a full quota")
		}
	}
}

// handle reserves, waits, charges, and ships in a child. If it is cancelled, it releases the reservation.
func (l *orderLoad) handle(ctx context.Context, t *worker.RawTask) error {
	l.leases.Add(1)
	err := l.step(ctx, t, "reserve")
	if err == nil {
		err = steps.Sleep(ctx, "think", time.Second*l.factor)
	}
	if err == nil {
		err = l.step(ctx, t, "charge")
	}
	var shipment *steps.Future[struct{}]
	if err == nil {
		shipment, err = steps.Spawn[struct{}](ctx, "ship", client.Raw("ship", nil), client.Queue(orderQueue), client.MaxWorkerDeaths(100))
	}
	if err == nil {
		_, err = shipment.Result(ctx)
	}
	if errors.Is(err, steps.ErrTaskCancelled) {
		return cmp.Or(l.step(ctx, t, "release"), err)
	}
	return err
}

// step runs a step that sometimes fails. Once it has returned a value, it must neither run again nor return another.
func (l *orderLoad) step(ctx context.Context, t *worker.RawTask, name string) error {
	value, err := steps.Run(ctx, name, func(ctx context.Context) (uint64, error) {
		if first, ok := l.recorded(t.ID, name); ok && first.seen <= t.Token {
			l.violation(fmt.Errorf("task %s: step %s was recorded under token %d, and ran again under %d", t.ID, name, first.seen, t.Token))
		}
		if !pause(ctx, rand.N(l.scaled(100*time.Millisecond))) || rand.IntN(5) == 0 {
			return 0, errors.New("not this time")
		}
		return t.Token, nil
	})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if first, ok := l.steps[[2]string{t.ID, name}]; !ok {
		l.steps[[2]string{t.ID, name}] = recordedResult{value, t.Token}
	} else if first.value != value {
		l.violation(fmt.Errorf("task %s: step %s returned %d, and then %d", t.ID, name, first.value, value))
	}
	return nil
}

func (l *orderLoad) recorded(id, step string) (recordedResult, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	result, ok := l.steps[[2]string{id, step}]
	return result, ok
}

// finish waits until every order has finished, and checks each order and the quota.
func (l *orderLoad) finish() error {
	l.stop()
	l.producer.Wait()
	if len(l.accepted) == 0 {
		if !l.meets(needsFullLevel) {
			return nil
		}
		return errors.New("no order was accepted")
	}
	if err := l.drain(orderQueue, &l.leases); err != nil {
		return err
	}
	for id, cancelled := range l.accepted {
		t, err := l.lookUp(id)
		if err := cmp.Or(err, l.check(id, t.GetState(), cancelled)); err != nil {
			return err
		}
		l.tally.add("orders " + t.GetState().String())
	}
	quota, err := l.client.Quotas().Get(l.ctx, orderQueue)
	if err == nil && quota.Use.PayloadBytes != 0 {
		err = fmt.Errorf("all orders have finished, and their quota still counts %d bytes of payloads", quota.Use.PayloadBytes)
	}
	return err
}

// check checks that an order was either charged and completed, or cancelled on request and left no reservation.
func (l *orderLoad) check(id string, state rowlockv1.Task_State, cancelled bool) error {
	_, reserved := l.recorded(id, "reserve")
	_, charged := l.recorded(id, "charge")
	_, released := l.recorded(id, "release")
	if state == rowlockv1.Task_completed && charged && !released || state == rowlockv1.Task_cancelled && cancelled && (released || !reserved) {
		return nil
	}
	return fmt.Errorf("order %s is %s; cancellation sent: %t, reserved: %t, charged: %t, released: %t", id, state, cancelled, reserved, charged, released)
}
