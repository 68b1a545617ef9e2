package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

func TestSyncSchedules(t *testing.T) {
	c := connect()
	defer c.Close()
	ctx, s, prune := t.Context(), c.Schedules(), client.SyncOptions{Prune: "sync-shop-"}
	yearly := func(name string, options ...client.ScheduleOption) client.DeclaredSchedule {
		return client.DeclaredSchedule{Name: "sync-" + name, Expression: "@yearly", Args: Report{}, Options: options}
	}
	sync := func(o client.SyncOptions, wantDeleted int, declared ...client.DeclaredSchedule) {
		t.Helper()
		if deleted, err := s.Sync(client.WithRequestID(ctx, "sync"), declared, o); err != nil || len(deleted) != wantDeleted {
			t.Fatalf("deleted %v with error %v, want %d schedules", deleted, err, wantDeleted)
		}
	}
	stored := func(want ...string) {
		t.Helper()
		var names []string
		for info, err := range s.List(ctx, "sync-") {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, strings.TrimPrefix(info.Name, "sync-"))
		}
		if !slices.Equal(names, want) {
			t.Fatalf("got the schedules %v, want %v", names, want)
		}
	}
	graph := client.NewGraph("nightly")
	graph.Add("report", Report{})
	sync(prune, 0, yearly("shop-a"), client.DeclaredSchedule{Name: "sync-shop-b", Expression: "@yearly", Workflow: graph})
	sync(client.SyncOptions{}, 0, yearly("other"))
	sync(client.SyncOptions{Prune: prune.Prune, DryRun: true}, 2, yearly("shop-new"))
	for name, invalid := range map[string]client.DeclaredSchedule{
		"sync-shop-new":     yearly("shop-new"),
		"sync-shop-zone":    yearly("shop-zone", client.InZone("Nowhere")),
		"sync-shop-preview": yearly("shop-preview", client.PreviewOnly()),
		"sync-shop-empty":   {Name: "sync-shop-empty", Expression: "@yearly"},
	} {
		_, err := s.Sync(ctx, []client.DeclaredSchedule{yearly("shop-new"), invalid}, prune)
		if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want ErrInvalid for %s", err, name)
		}
	}
	stored("other", "shop-a", "shop-b")

	if err := s.Pause(ctx, "sync-shop-a"); err != nil {
		t.Fatal(err)
	}
	sync(prune, 1, yearly("shop-a", client.KeepTicks(7)))
	if got, err := s.Get(ctx, "sync-shop-a"); err != nil || !got.Paused || got.HistoryTicks != 7 {
		t.Errorf("got %+v and %v, want a changed schedule that is still paused", got, err)
	}
	stored("other", "shop-a")

	var pages []client.DeclaredSchedule
	for i := range 101 {
		pages = append(pages, yearly(fmt.Sprint("shop-", i)))
	}
	sync(prune, 1, pages...)
	sync(prune, len(pages))
	sync(client.SyncOptions{Prune: "sync-"}, 1)
}

func TestSyncSkipsAnEndedSchedule(t *testing.T) {
	var log bytes.Buffer
	c, err := server.Connect(client.Config{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, s := t.Context(), c.Schedules()
	declared := []client.DeclaredSchedule{
		{Name: "ended-campaign", Expression: "@daily", Args: Report{}, Options: []client.ScheduleOption{client.EndingAt(time.Now().AddDate(-1, 0, 0))}},
		{Name: "ended-backup", Expression: "@yearly", Args: Report{}},
	}
	for i, dryRun := range []bool{true, false} {
		if _, err := s.Sync(ctx, declared, client.SyncOptions{DryRun: dryRun}); err != nil || strings.Count(log.String(), "ended-campaign") != i+1 {
			t.Fatalf("dry run %v: got %v and the log %q, want one more warning", dryRun, err, &log)
		}
	}
	if _, err := s.Put(ctx, "ended-campaign", "@daily", Report{}, declared[0].Options...); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a put returned %v, want ErrInvalid", err)
	}
	deleted, err := s.Sync(ctx, nil, client.SyncOptions{Prune: "ended-"})
	if err != nil || !slices.Equal(deleted, []string{"ended-backup"}) {
		t.Errorf("got the schedules %v and %v, want only ended-backup", deleted, err)
	}
}

func TestScheduleWarningsAreLogged(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var log bytes.Buffer
	c, err := server.Connect(client.Config{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	check(c, err)
	defer c.Close()
	logged := func(step, want string) {
		t.Helper()
		if strings.Count(log.String(), want) != 1 {
			t.Errorf("%s: got the log %q, want %q once", step, &log, want)
		}
		log.Reset()
	}
	ctx, s := t.Context(), c.Schedules()
	check(s.Put(ctx, "moved", "@yearly", Report{}, client.TaskOptions(client.Queue("moved-from"))))
	defer s.Delete(ctx, "moved")
	check(s.Trigger(ctx, "moved"))
	options := []client.ScheduleOption{client.TaskOptions(client.Queue("moved-to"))}
	declared := []client.DeclaredSchedule{{Name: "moved", Expression: "@yearly", Args: Report{}, Options: options}}
	for _, dryRun := range []bool{true, false} {
		check(s.Sync(ctx, declared, client.SyncOptions{DryRun: dryRun}))
		logged(fmt.Sprint("Sync with DryRun ", dryRun), "--queue moved-to")
	}
	check(s.Put(ctx, "moved", "@yearly", Report{}, options...))
	logged("Put", "--queue moved-to")
	check(nil, c.Queues().Pause(ctx, "moved-to")) // creates the queue
	check(nil, c.Queues().Delete(ctx, "moved-to"))
	logged("Delete", "1 schedule (moved)")
}
