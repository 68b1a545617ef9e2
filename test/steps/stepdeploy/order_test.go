//go:build system

package stepdeploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// work runs the Go worker. Like testdata/order.sh, it reads VERSION, STOPS and LEDGERS from its environment. A task's kind lists the
// changes of the new version, and its payload is the point at which it stops.
func work(queues string) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	config := worker.Config{Queues: map[string]int{}}
	if config.Concurrency, err = strconv.Atoi(os.Getenv("ROWLOCK_CONCURRENCY")); err != nil {
		return err
	}
	for queue := range strings.SplitSeq(queues, ",") {
		config.Queues[queue] = 1
	}
	w, err := worker.New(c, config)
	if err != nil {
		return err
	}
	w.HandleFunc(worker.AnyKind, func(ctx context.Context, t *worker.RawTask) error {
		o := &order{ledger: filepath.Join(os.Getenv("LEDGERS"), t.ID)}
		if os.Getenv("VERSION") == "new" {
			o.changes = t.Kind
		}
		if os.Getenv("STOPS") != "" {
			o.stop = string(t.Payload)
		}
		return o.handle(ctx)
	})
	return w.Run(context.Background())
}

// order is one attempt of an order.
type order struct{ ledger, changes, stop string }

type receipt struct{ ID string }

func (o *order) handle(ctx context.Context) error {
	if err := steps.Exec(ctx, "reserve", o.action("reserve", "")); err != nil {
		return err
	}
	o.at("after reserve")
	if err := o.screen(ctx); err != nil {
		return err
	}
	id, err := o.pay(ctx)
	if err != nil {
		return err
	}
	o.at("after charge")
	if err := steps.Sleep(ctx, "cooling-off", 72*time.Hour); err != nil {
		return err
	}
	if err := o.prepare(ctx); err != nil {
		return err
	}
	o.at("after pack")
	if _, err := steps.Wait[string](ctx, "pickup", 0); err != nil {
		return err
	}
	if err := steps.Exec(ctx, "ship", o.action("ship", "")); err != nil {
		return err
	}
	o.at("after ship")
	if err := steps.Exec(ctx, "notify", o.action("notify", id)); err != nil {
		return err
	}
	o.at("after notify")
	return nil
}

func (o *order) screen(ctx context.Context) error {
	if !strings.Contains(o.changes, "add") {
		return nil
	}
	checkFraud := o.action("fraud-check", "")
	// #region add
	patched, err := steps.Patched(ctx, "fraud-check")
	if err == nil && patched {
		err = steps.Exec(ctx, "fraud-check", checkFraud)
	}
	// #endregion
	return err
}

func (o *order) prepare(ctx context.Context) error {
	pack := o.action("pack", "")
	if !strings.Contains(o.changes, "remove") {
		return steps.Exec(ctx, "pack", pack)
	}
	patched, err := steps.Patched(ctx, "no-pack")
	if err == nil && !patched {
		err = steps.Exec(ctx, "pack", pack)
	}
	return err
}

func (o *order) pay(ctx context.Context) (string, error) {
	switch {
	case strings.Contains(o.changes, "rename"):
		return o.payRenamed(ctx)
	case strings.Contains(o.changes, "retype"):
		r, err := o.payRetyped(ctx)
		return r.ID, err
	}
	return steps.Run(ctx, "charge", o.charge("charge"))
}

func (o *order) payRenamed(ctx context.Context) (string, error) {
	charge, payment := o.charge("charge"), o.charge("payment")
	// #region rename
	patched, err := steps.Patched(ctx, "payment")
	if err != nil {
		return "", err
	}
	if patched {
		return steps.Run(ctx, "payment", payment, steps.KeyName("charge"))
	}
	return steps.Run(ctx, "charge", charge)
	// #endregion
}

func (o *order) payRetyped(ctx context.Context) (receipt, error) {
	charge := o.charge("charge")
	chargeWithReceipt := func(ctx context.Context) (receipt, error) {
		id, err := o.charge("charge-v2")(ctx)
		return receipt{id}, err
	}
	patched, err := steps.Patched(ctx, "receipt")
	if err != nil {
		return receipt{}, err
	}
	if patched {
		return steps.Run(ctx, "charge-v2", chargeWithReceipt, steps.KeyName("charge"))
	}
	id, err := steps.Run(ctx, "charge", charge)
	return receipt{ID: id}, err
}

func (o *order) charge(name string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) { return "ch_1", o.effect(ctx, name, "charge", "") }
}

func (o *order) action(name, argument string) func(context.Context) error {
	return func(ctx context.Context) error { return o.effect(ctx, name, name, argument) }
}

func (o *order) effect(ctx context.Context, name, role, argument string) error {
	o.at("before " + role)
	err := o.note(name, steps.IdempotencyKey(ctx, name), argument)
	o.at("inside " + role)
	return err
}

// at blocks until the worker is killed, if the order stops at this point.
func (o *order) at(point string) {
	if point == o.stop && o.note(stopped) == nil {
		select {}
	}
}

func (o *order) note(words ...any) error {
	f, err := os.OpenFile(o.ledger, os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, words...)
	return errors.Join(err, f.Close())
}
