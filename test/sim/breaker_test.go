package sim_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// mailer is a durable handler whose second step calls a provider that is down at first.
type mailer struct {
	recovered atomic.Bool
	rendered  atomic.Int64
	refused   atomic.Int64
	sent      atomic.Int64
}

func (m *mailer) handle(ctx context.Context, _ *worker.RawTask) error {
	if err := steps.Exec(ctx, "render", m.render); err != nil {
		return err
	}
	backoff := client.BackoffPolicy{Delays: []time.Duration{2 * time.Second}}
	return steps.Exec(ctx, "send", m.send, steps.MaxAttempts(100), steps.Backoff(backoff))
}

func (m *mailer) render(context.Context) error {
	m.rendered.Add(1)
	return nil
}

func (m *mailer) send(context.Context) error {
	if !m.recovered.Load() {
		m.refused.Add(1)
		return errors.New("the provider is down")
	}
	m.sent.Add(1)
	return nil
}

func openBreakers(t *testing.T, p *sim.Program) []client.Breaker {
	t.Helper()
	queue, err := p.Queues().Get(t.Context(), client.DefaultQueue)
	if err != nil {
		t.Fatal(err)
	}
	if queue.OpenBreakers == nil {
		return nil
	}
	return queue.OpenBreakers.First
}

func TestBreakerOfDurableStepsSurvivesAFailover(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		const tasks = 20
		producer := c.Program("producer")
		settings := client.QueueSettings{Breaker: client.BreakerKind}
		if _, err := producer.Queues().Set(t.Context(), client.DefaultQueue, settings); err != nil {
			t.Fatal(err)
		}
		var mail mailer
		c.Program("first").Work(worker.Config{Concurrency: 2}, "mail", mail.handle)
		c.Program("second").Work(worker.Config{Concurrency: 2}, "mail", mail.handle)
		for range tasks {
			if _, err := producer.Enqueue(t.Context(), client.Raw("mail", nil)); err != nil {
				t.Fatal(err)
			}
		}

		time.Sleep(20 * time.Second)
		before := openBreakers(t, producer)
		if len(before) != 1 || before[0].LastError != "the provider is down" {
			t.Fatalf("the open breakers are %+v, want one with the step's error", before)
		}

		// The interval grows from 2 to 4 s. Without the breaker, there would be 200 calls.
		mail.refused.Store(0)
		c.Leader().Kill()
		time.Sleep(20 * time.Second)
		if probes := mail.refused.Load(); probes < 3 || probes > 10 {
			t.Errorf("%d calls in the 20 s after the failover, want 3 to 10", probes)
		}
		after := openBreakers(t, producer)
		if len(after) != 1 || !after[0].OpenedAt.Equal(before[0].OpenedAt) {
			t.Errorf("the new leader has the breakers %+v, want %+v", after, before)
		}

		mail.recovered.Store(true)
		time.Sleep(7 * time.Second) // an interval and a backoff
		if mail.rendered.Load() != tasks || mail.sent.Load() != tasks {
			t.Errorf("rendered %d and sent %d, want %d", mail.rendered.Load(), mail.sent.Load(), tasks)
		}
		if open := openBreakers(t, producer); open != nil {
			t.Errorf("%+v is open after the recovery", open)
		}
	})
}
