package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestUpdateKeepsTheOtherFields(t *testing.T) {
	ctx := t.Context()
	c := connect()
	defer c.Close()
	_, err := rowlockv1.NewScheduleServiceClient(c.Conn()).PutSchedule(ctx, &rowlockv1.PutScheduleRequest{
		Name:     "update-a",
		Spec:     &rowlockv1.ScheduleSpec{Expression: "0 6 * * *\nexcept *-12-25", JitterSeconds: 60},
		Task:     &rowlockv1.NewTask{Queue: "updates", Kind: "old", MaxAttempts: 2, Labels: map[string]string{"team": "a", "rowlock.types": "x"}},
		Misfire:  &rowlockv1.Misfire{Policy: rowlockv1.Misfire_catch_up, CatchUpTicks: 3},
		Paused:   true,
		Declared: &rowlockv1.Declaration{Owner: "shop"},
	})
	if err != nil {
		t.Fatal(err)
	}

	got, err := c.Schedules().Update(ctx, "update-a", client.ScheduleChanges{
		Expression: "0 7 * * *",
		Args:       Report{For: "finance"},
		Options:    []client.ScheduleOption{client.InZone("Asia/Tokyo"), client.OnMisfire(client.MisfireSkip)},
	})
	if err != nil {
		t.Fatal(err)
	}
	changed := got.Expression == "0 7 * * *\nexcept *-12-25" && got.TimeZone == "Asia/Tokyo" && got.Misfire == client.MisfireSkip &&
		got.Kind == "report" && string(got.Payload) == `{"for":"finance"}`
	kept := got.Jitter == time.Minute && got.Queue == "updates" && got.Task.GetMaxAttempts() == 2 && got.Paused && got.Owner == "shop"
	if !changed || !kept || fmt.Sprint(got.Task.GetLabels()) != "map[team:a]" {
		t.Errorf("got %+v", got)
	}

	if _, err := c.Schedules().Update(ctx, "update-missing", client.ScheduleChanges{Expression: "@daily"}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a missing schedule: got %v, want ErrNotFound", err)
	}
}

func TestConcurrentUpdatesLoseNothing(t *testing.T) {
	ctx := t.Context()
	c := connect()
	defer c.Close()
	if _, err := c.Schedules().Put(ctx, "update-b", "@yearly", Report{}); err != nil {
		t.Fatal(err)
	}

	const writers = 8
	var group sync.WaitGroup
	for i := range writers {
		group.Go(func() {
			label := client.TaskOptions(client.Label(fmt.Sprint("writer", i), "done"))
			if _, err := c.Schedules().Update(ctx, "update-b", client.ScheduleChanges{Options: []client.ScheduleOption{label}}); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if got, err := c.Schedules().Get(ctx, "update-b"); err != nil || len(got.Task.GetLabels()) != writers {
		t.Errorf("got %+v and %v, want %d labels", got, err, writers)
	}
}

func TestIfMatchRefusesAnOutdatedWrite(t *testing.T) {
	c := connect()
	defer c.Close()
	only := func(_ any, err error) error { return err }
	create := client.IfMatch(t.Context(), client.NoETag)
	schedule, scheduleErr := c.Schedules().Put(create, "update-c", "@yearly", Report{})
	queue, queueErr := c.Queues().Set(create, "update-c", client.QueueSettings{MaxRunning: 1})
	quota, quotaErr := c.Quotas().Set(create, "update-c", client.QuotaLimits{Queues: 1})
	if err := errors.Join(scheduleErr, queueErr, quotaErr); err != nil {
		t.Fatal(err)
	}

	// The first write with each ETag succeeds, and makes it outdated for the others.
	for etag, writes := range map[string][]func(context.Context) error{
		schedule.ETag: {
			func(ctx context.Context) error {
				return only(c.Schedules().Update(ctx, "update-c", client.ScheduleChanges{Expression: "@monthly"}))
			},
			func(ctx context.Context) error {
				return only(c.Schedules().Update(ctx, "update-c", client.ScheduleChanges{Expression: "@weekly"}))
			},
			func(ctx context.Context) error { return only(c.Schedules().Put(ctx, "update-c", "@weekly", Report{})) },
			func(ctx context.Context) error { return c.Schedules().Delete(ctx, "update-c") },
		},
		queue.ETag: {
			func(ctx context.Context) error {
				return only(c.Queues().Set(ctx, "update-c", client.QueueSettings{MaxRunning: 2}))
			},
			func(ctx context.Context) error {
				return only(c.Queues().Set(ctx, "update-c", client.QueueSettings{MaxRunning: 3}))
			},
			func(ctx context.Context) error { return c.Queues().Delete(ctx, "update-c") },
		},
		quota.ETag: {
			func(ctx context.Context) error {
				return only(c.Quotas().Set(ctx, "update-c", client.QuotaLimits{Queues: 2}))
			},
			func(ctx context.Context) error {
				return only(c.Quotas().Set(ctx, "update-c", client.QuotaLimits{Queues: 3}))
			},
			func(ctx context.Context) error { return c.Quotas().Delete(ctx, "update-c") },
		},
	} {
		for i, write := range writes {
			if err := write(client.IfMatch(t.Context(), "")); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("write %d with an empty ETag: got %v, want ErrInvalid", i, err)
			}
			if err := write(client.IfMatch(t.Context(), etag)); (i == 0 && err != nil) || (i > 0 && !errors.Is(err, client.ErrChanged)) {
				t.Errorf("write %d with the ETag %s: %v", i, etag, err)
			}
		}
	}
}

// prefixCodec marks what it has encoded, and fails to decode if it is broken.
type prefixCodec struct{ broken bool }

func (prefixCodec) Encode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return append([]byte("encoded:"), data...), nil
}

func (c prefixCodec) Decode(_ context.Context, _ string, data []byte) ([]byte, error) {
	if c.broken {
		return nil, errors.New("the key service is down")
	}
	return bytes.TrimPrefix(data, []byte("encoded:")), nil
}

func TestUpdateEncodesAPayloadOnce(t *testing.T) {
	ctx := t.Context()
	for i, codec := range []prefixCodec{{}, {broken: true}} {
		c, err := server.Connect(client.Config{Codec: codec})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		name := fmt.Sprint("update-codec-", i)
		if _, err := c.Schedules().Put(ctx, name, "@yearly", client.Raw("job", []byte("1"))); err != nil {
			t.Fatal(err)
		}

		_, err = c.Schedules().Update(ctx, name, client.ScheduleChanges{Expression: "@monthly"})
		if (err != nil) != codec.broken {
			t.Errorf("%+v: got %v", codec, err)
		}
		if got, err := c.Schedules().Get(client.AsStored(ctx), name); err != nil || string(got.Payload) != "encoded:1" {
			t.Errorf("%+v: got %+v and %v, want the payload encoded:1", codec, got, err)
		}
	}
}

func TestUpdateAppliesTheMiddlewareToNewArgs(t *testing.T) {
	byReader := addOption(func(_ context.Context, task client.NewTask) client.Option {
		return client.FairKey(task.Args.(Report).For)
	})
	c, name := connectForSchedule(t, client.Config{Middleware: []client.Middleware{byReader}})
	if _, err := c.Schedules().Put(t.Context(), name, "@yearly", Report{For: "sales"}, client.TaskOptions(client.MaxAttempts(2))); err != nil {
		t.Fatal(err)
	}
	got, err := c.Schedules().Update(t.Context(), name, client.ScheduleChanges{Args: Report{For: "finance"}})
	if err != nil || got.Task.GetFairKey() != "finance" || got.Task.GetMaxAttempts() != 2 {
		t.Errorf("got %+v, error %v", got, err)
	}
}
