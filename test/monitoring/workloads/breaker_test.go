//go:build system

package workloads

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/test/sim"
)

func TestClientAndDoctorSeeTheBreakerOfAKey(t *testing.T) {
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		q := &queue{t: t, ctx: t.Context(), name: "q", app: c.Program("app")}
		queues := q.app.Queues()
		_, err := queues.Set(q.ctx, q.name, client.QueueSettings{Breaker: "on"})
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("an unknown mode: got %v, want ErrInvalid", err)
		}
		q.set(client.QueueSettings{Breaker: client.BreakerKey})
		q.work(1, failFirst(1000))
		q.enqueue(5, client.FairKey("acme"))
		time.Sleep(10 * time.Second) // fixed wait: in fake time

		info, err := queues.Get(q.ctx, q.name)
		if err != nil || info.Settings.Breaker != client.BreakerKey || info.OpenBreakers == nil {
			t.Fatalf("got %+v (%v), want the setting and an open breaker", info, err)
		}
		page, err := queues.Keys(q.ctx, q.name, client.KeyQuery{Only: "breaker"})
		if err != nil || len(page.Keys) != 1 {
			t.Fatalf("got %+v (%v), want one key", page, err)
		}
		for _, breaker := range []client.Breaker{info.OpenBreakers.First[0], *page.Keys[0].Breaker} {
			if breaker.Target.FairKey != "acme" || breaker.LastError != errDown.Error() {
				t.Errorf("got %+v, want the key and its error", breaker)
			}
		}

		want := doctor.Finding{
			Grade: doctor.Good, Check: "queue", Subject: "all",
			Found: "1 circuit breaker open without a warning: rowlock queue list --all",
		}
		if got := examine(q.ctx, c, q.app); !slices.Contains(got, want) {
			t.Errorf("got %+v, want %+v among them", got, want)
		}

		info, err = queues.Set(q.ctx, q.name, client.QueueSettings{Breaker: client.BreakerOff})
		if err != nil || info.Settings.Breaker != "" || info.OpenBreakers != nil {
			t.Errorf("got %+v (%v), want neither the setting nor a breaker", info, err)
		}
	})
}
